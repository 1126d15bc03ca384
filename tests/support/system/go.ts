// Owns: the go command for test programs that are built of published modules. Must not: know a program.

/** With empty caches, Kubernetes takes 7 minutes on two idle cores and more than 20 while other tests run. */
export const GO_BUILD_TIMEOUT_MS: number = 60 * 60_000;

export interface GoOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** Its stdout; throws with the last line of what it says where it fails. */
export async function go(args: readonly string[], { cwd = "/", env = {} }: GoOptions = {}): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command("go", {
    args: [...args],
    cwd,
    // A toolchain of another version would have to be downloaded.
    env: { CGO_ENABLED: "0", GOTOOLCHAIN: "local", ...env },
    stdin: "null",
    signal: AbortSignal.timeout(GO_BUILD_TIMEOUT_MS),
  }).output();
  const decoder = new TextDecoder();
  if (!success) throw new Error(`go ${args.join(" ")}: ${decoder.decode(stderr).trim().split("\n").at(-1)}`);
  return decoder.decode(stdout);
}

/** Why a build is not to be had. */
export async function goObstacle(build: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await build();
    return undefined;
  } catch (error) {
    return error instanceof Deno.errors.NotFound ? "Go is missing" : String(error);
  }
}
