/**
 * Helpers for running external programs from the build tools.
 *
 * @module
 */

import { join } from "node:path";
import { projectDir, toolsDir } from "./toolchain.ts";

/**
 * Runs a program to completion.
 *
 * @throws With the program's stderr if it exits with a non-zero code.
 */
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
    throw new Error(`${command} ${args.join(" ")} exited with code ${code}:\n${new TextDecoder().decode(stderr)}`);
  }
}

/** Runs a Python setup script and forwards its warnings to stderr. Throws with the script's message if it fails. */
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

/** Runs a program and returns its stdout regardless of the exit code. Returns "" if the program does not exist. */
export async function captureStdout(command: string, args: readonly string[]): Promise<string> {
  try {
    const { stdout } = await new Deno.Command(command, { args: [...args], stdin: "null", stderr: "null" }).output();
    return new TextDecoder().decode(stdout);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}
