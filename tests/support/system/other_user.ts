/**
 * Runs Python code as another local user, to simulate an attacker.
 *
 * @module
 */

/** The uid of the user `nobody` on Linux. */
export const OTHER_UID = 65_534;

export interface OtherUser extends AsyncDisposable {
  /** Returns the script's output so far. Once it has exited, the last line gives the exit status. */
  readonly output: () => string;
}

/** Script prelude that drops root after the imports, because other users may be unable to read Python's library. */
const DROP_PRIVILEGES = `import json, os, socket, struct, sys, time
if os.getuid() == 0:
  os.setgroups([])
  os.setresgid(${OTHER_UID}, ${OTHER_UID}, ${OTHER_UID})
  os.setresuid(${OTHER_UID}, ${OTHER_UID}, ${OTHER_UID})
`;

/** Runs a Python script as `nobody` without groups if the tests run as root, and as the current user otherwise. */
export function spawnPythonAsOtherUser(python: string, args: readonly string[]): OtherUser {
  const child = new Deno.Command("python3", {
    args: ["-u", "-c", DROP_PRIVILEGES + python, ...args],
    cwd: "/",
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let output = "";
  const read = Promise.all([child.stdout, child.stderr].map(async (stream) => {
    for await (const text of stream.pipeThrough(new TextDecoderStream())) output += text;
  }));
  const ended = child.status.then(({ code, signal }) => void (output += `\nended with ${signal ?? code}`));
  return {
    output: () => output,
    async [Symbol.asyncDispose]() {
      try {
        child.kill("SIGKILL");
      } catch {
        // The process has already exited.
      }
      await ended;
      await read;
    },
  };
}
