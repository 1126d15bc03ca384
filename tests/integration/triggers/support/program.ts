/**
 * Helpers that run epochd behind a shell script or with reduced privileges, and that run other commands.
 *
 * @module
 */

import { epochdCommand, type Program } from "../../../support/epochd.ts";

export const isRoot = Deno.uid() === 0;

/**
 * Returns a program that starts `epochd run` through a shell `script`, in which `"$@"` is epochd's command line. Other
 * epochd commands bypass the script.
 */
export function wrapEpochdInShellScript(script: string): Program {
  const choose = `case "$*" in *--base-id*) ${script};; *) exec "$@";; esac`;
  return ["sh", "-c", choose, "sh", ...epochdCommand()];
}

/** Returns a program that runs epochd without root's ability to ignore file permissions. */
export function epochdCommandWithoutDacOverride(): Program {
  const program = epochdCommand();
  return isRoot ? ["setpriv", "--bounding-set", "-dac_override,-dac_read_search", "--", ...program] : program;
}

/** Returns true if the command exists and succeeds. Used to detect features such as user namespaces. */
export async function commandSucceeds(command: string, ...args: string[]): Promise<boolean> {
  try {
    return (await new Deno.Command(command, { args, stdin: "null", stdout: "null", stderr: "null" }).output()).success;
  } catch {
    return false;
  }
}

export async function mustRun(command: string, ...args: string[]): Promise<void> {
  const { success, stderr } = await new Deno.Command(command, { args, stdin: "null", stdout: "null", stderr: "piped" })
    .output();
  if (!success) throw new Error(`${command} ${args.join(" ")}: ${new TextDecoder().decode(stderr)}`);
}

const PROBE = decodeURIComponent(new URL("../../../../probe.ts", import.meta.url).pathname);

/** Runs epochd-probe on a ready marker, as kubelet does. Returns its exit code (0 if ready, else 1) and its output. */
export async function probeMarker(
  path: string,
  maxAge = "5s",
): Promise<{ readonly code: number; readonly why: string }> {
  const args = ["run", "-A", "--quiet", PROBE, "--ready-marker", path, "--max-age", maxAge];
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, stdout: "piped", stderr: "piped" })
    .output();
  const text = new TextDecoder();
  return { code, why: text.decode(stdout) + text.decode(stderr) };
}
