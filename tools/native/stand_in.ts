/**
 * Builds lib/native/stand_in/stand_in.c into the static executable epochd-stand-in, using the pinned zig toolchain.
 * The stand-in is a helper process that answers hot restart RPCs in place of a dead Envoy.
 *
 * When run as a script, this module builds the copy that epochd uses when running from source, unless that exists.
 *
 * @module
 */
import { basename, dirname, join } from "node:path";
import { existsSync } from "node:fs";
import { standInBuildCachePath } from "../../lib/native/stand_in/location.ts";
import { compileC, type NativeTarget, nativeTargets, zig } from "./probe.ts";
import { projectDir } from "../toolchain.ts";

const source = join(projectDir, "lib/native/stand_in/stand_in.c");
const flags = ["-std=c11", "-Os", "-Wall", "-Wextra", "-Werror", "-static", "-s", "-mcpu=baseline"];

export async function buildStandInExecutable(output: string, target: NativeTarget = nativeTargets[0]): Promise<void> {
  await compileC(zig, ["cc", "-target", target, ...flags], source, output);
}

/** Compiles the epochd-stand-in helper program with a custom compiler and flags, for sanitizer builds. */
export async function compileStandInWithCustomCompiler(
  compiler: string,
  args: readonly string[],
  output: string,
): Promise<void> {
  await compileC(compiler, args, source, output);
}

/** Returns the path of the epochd-stand-in helper program for running epochd from source. Builds it if missing. */
export async function ensureStandInExecutableBuilt(): Promise<string> {
  const path = standInBuildCachePath();
  if (existsSync(path)) return path;
  await Deno.mkdir(dirname(path), { recursive: true });
  // Build in a temporary directory, because several processes may build this helper program concurrently.
  const work = await Deno.makeTempDir({ dir: dirname(path), prefix: ".work-" });
  try {
    const built = join(work, basename(path));
    await buildStandInExecutable(built, `${Deno.build.arch}-linux-musl`);
    await Deno.rename(built, path);
    return path;
  } finally {
    await Deno.remove(work, { recursive: true });
  }
}

if (import.meta.main) {
  await Deno.stdout.write(new TextEncoder().encode(`${await ensureStandInExecutableBuilt()}\n`));
}
