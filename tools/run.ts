/** Programs that tools run to their end. Owns how a failure is told; which program, and in which environment, is the caller's. */

import { join } from "node:path";
import { projectDir, toolsDir } from "./toolchain.ts";

/** Fails with what it wrote to stderr. */
export async function run(command: string, args: readonly string[], options: Deno.CommandOptions = {}): Promise<void> {
  const child = new Deno.Command(command, {
    args: [...args],
    stdin: "null",
    stdout: "null",
    stderr: "piped",
    ...options,
  });
  const { success, code, stderr } = await child.output();
  if (!success) {
    throw new Error(`${command} ${args.join(" ")} ended with ${code}:\n${new TextDecoder().decode(stderr)}`);
  }
}

/** Runs one of the setup scripts and passes its warnings on. Throws with the script's message if it fails. */
export async function runPython(script: string, ...args: readonly string[]): Promise<void> {
  const { success, stderr } = await new Deno.Command(Deno.env.get("PYTHON") || "python3", {
    args: [join(projectDir, script), ...args],
    env: { TOOLS_DIR: toolsDir },
    stdin: "null",
    stdout: "null",
  }).output();
  if (!success) throw new Error(new TextDecoder().decode(stderr).trim());
  Deno.stderr.writeSync(stderr);
}

/** What it wrote to stdout, whatever came of it; nothing where there is no such program. */
export async function outputOf(command: string, args: readonly string[]): Promise<string> {
  try {
    const { stdout } = await new Deno.Command(command, { args: [...args], stdin: "null", stderr: "null" }).output();
    return new TextDecoder().decode(stdout);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}
