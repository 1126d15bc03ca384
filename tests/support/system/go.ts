/**
 * Runs the go command to build test programs from published Go modules.
 *
 * @module
 */

/** With empty caches, building a gateway's controller takes minutes on two idle cores, and far longer on busy ones. */
export const GO_BUILD_TIMEOUT_MS: number = 60 * 60_000;

export interface GoOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Runs `go` and returns its stdout. On failure, throws an error with the last line of its stderr. */
export async function runGo(args: readonly string[], { cwd = "/", env = {} }: GoOptions = {}): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command("go", {
    args: [...args],
    cwd,
    // GOTOOLCHAIN=local stops Go from downloading another toolchain version.
    env: { CGO_ENABLED: "0", GOTOOLCHAIN: "local", ...env },
    stdin: "null",
    signal: AbortSignal.timeout(GO_BUILD_TIMEOUT_MS),
  }).output();
  const decoder = new TextDecoder();
  if (!success) throw new Error(`go ${args.join(" ")}: ${decoder.decode(stderr).trim().split("\n").at(-1)}`);
  return decoder.decode(stdout);
}

/** Runs `build` and returns the reason to skip the tests if it fails, or undefined if it succeeds. */
export async function runGoBuildOrSkipReason(build: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await build();
    return undefined;
  } catch (error) {
    return error instanceof Deno.errors.NotFound ? "Go is missing" : String(error);
  }
}
