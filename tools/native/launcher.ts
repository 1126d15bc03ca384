/**
 * Builds lib/native/launch/launch.c into the static executable epochd-launch, using the pinned zig toolchain.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { buildStaticExecutable, C_FLAGS, type NativeTarget, nativeTargets } from "./probe.ts";
import { projectDir, toolsDir } from "../toolchain.ts";

const source = join(projectDir, "lib/native/launch/launch.c");

export async function buildLauncher(output: string, target: NativeTarget = nativeTargets[0]): Promise<void> {
  await buildStaticExecutable(source, output, target);
}

/**
 * Returns the path of a cached epochd-launch, and builds it if its source has changed. Set EPOCHD_LAUNCHER to this path
 * when running epochd from source.
 */
export async function ensureLauncherBuilt(): Promise<string> {
  const digest = createHash("sha256").update(await Deno.readTextFile(source)).update(C_FLAGS.join(" ")).digest("hex");
  const directory = join(toolsDir, "cache/launcher");
  const path = join(directory, `epochd-launch-${digest.slice(0, 16)}`);
  if (existsSync(path)) return path;
  await Deno.mkdir(directory, { recursive: true });
  const built = `${path}.${crypto.randomUUID().slice(0, 8)}`;
  await buildLauncher(built, `${Deno.build.arch}-linux-musl`);
  await Deno.rename(built, path);
  return path;
}

if (import.meta.main) Deno.stdout.writeSync(new TextEncoder().encode(`${await ensureLauncherBuilt()}\n`));
