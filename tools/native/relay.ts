/**
 * Builds lib/native/relay/relay.c into the static executable epochd-relay, using the pinned zig toolchain.
 *
 * When run as a script, this module builds the copy that epochd uses when running from source, unless that exists.
 *
 * @module
 */
import { basename, dirname, join } from "node:path";
import { existsSync } from "node:fs";
import { relayBuildCachePath } from "../../lib/install/relay_location.ts";
import { buildStaticExecutable, compileC, type NativeTarget, nativeTargets } from "./probe.ts";
import { projectDir } from "../toolchain.ts";

const source = join(projectDir, "lib/native/relay/relay.c");

export async function buildRelayExecutable(output: string, target: NativeTarget = nativeTargets[0]): Promise<void> {
  await buildStaticExecutable(source, output, target);
}

/** Compiles the epochd-relay helper program with a custom compiler and flags, for sanitizer builds. */
export async function compileRelayWithCustomCompiler(
  compiler: string,
  args: readonly string[],
  output: string,
): Promise<void> {
  await compileC(compiler, args, source, output);
}

/** Returns the path of the epochd-relay helper program for running epochd from source. Builds it if missing. */
export async function ensureRelayExecutableBuilt(): Promise<string> {
  const path = relayBuildCachePath();
  if (existsSync(path)) return path;
  await Deno.mkdir(dirname(path), { recursive: true });
  // Build in a temporary directory, because several processes may build this helper program concurrently.
  const work = await Deno.makeTempDir({ dir: dirname(path), prefix: ".work-" });
  try {
    const built = join(work, basename(path));
    await buildRelayExecutable(built, `${Deno.build.arch}-linux-musl`);
    await Deno.rename(built, path);
    return path;
  } finally {
    await Deno.remove(work, { recursive: true });
  }
}

if (import.meta.main) {
  await Deno.stdout.write(new TextEncoder().encode(`${await ensureRelayExecutableBuilt()}\n`));
}
