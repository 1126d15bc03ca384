/**
 * Translates Envoy's `--config-path` and `--config-yaml` into flags of `epochd run`. If both are given, Envoy merges
 * them.
 *
 * @module
 */

import { join } from "node:path";
import { FileLock } from "../../adapters/files/flock.ts";
import type { FlagValues } from "../../config/fields/flags.ts";
import type { SupervisedArgs } from "./command_line.ts";

/** Registers a cleanup function that runs when `epochd envoy` exits. */
export type OnExit = (cleanUp: () => Promise<void>) => void;

const INLINE_PREFIX = "config-yaml-";
/** Minimum age of an unlocked bootstrap file before it is removed. A newer file's owner may not have locked it yet. */
const LOCKED_WITHIN_MS = 60_000;

/**
 * Returns the flags of `epochd run` that describe the launcher's bootstrap.
 *
 * @param path The bootstrap file, if the launcher names one.
 * @param args The other arguments for Envoy.
 * @param stateDir Must have passed `prepareStateDir`.
 * @throws If a bootstrap from `--config-yaml` cannot be written to the state directory.
 */
export async function buildBootstrapFlags(
  { configYaml }: SupervisedArgs,
  path: string | undefined,
  args: readonly string[],
  stateDir: string,
  onExit: OnExit,
): Promise<FlagValues> {
  if (configYaml === undefined) return { "envoy-arg": args };
  if (path !== undefined) return { "envoy-arg": [...args, "--config-yaml", configYaml] };
  return { "envoy-config": await writeInlineBootstrap(stateDir, configYaml, onExit), "envoy-arg": args };
}

/**
 * Writes an inline bootstrap to a uniquely named file and locks it to mark it as in use. Another `epochd envoy` may
 * share the state directory, and with a common name it would hot restart into this bootstrap.
 */
async function writeInlineBootstrap(stateDir: string, text: string, onExit: OnExit): Promise<string> {
  await removeAbandonedBootstraps(stateDir);
  const path = join(stateDir, `${INLINE_PREFIX}${crypto.randomUUID().slice(0, 8)}.yaml`);
  const lock = new FileLock(path);
  onExit(() => Deno.remove(path).finally(() => lock.release()));
  await Deno.writeTextFile(path, text, { createNew: true, mode: 0o600 });
  await lock.acquire(LOCKED_WITHIN_MS);
  return path;
}

/**
 * Removes the inline bootstrap files left behind by killed `epochd envoy` processes, because they may contain secrets.
 */
async function removeAbandonedBootstraps(stateDir: string): Promise<void> {
  for await (const { name } of Deno.readDir(stateDir)) {
    if (!name.startsWith(INLINE_PREFIX)) continue;
    const lock = new FileLock(join(stateDir, name));
    const writtenAtMs = (await Deno.lstat(lock.path).catch(() => undefined))?.mtime?.getTime() ?? Infinity;
    if (Date.now() - writtenAtMs < LOCKED_WITHIN_MS) continue;
    if (await lock.acquire(0).catch(() => false)) await Deno.remove(lock.path).catch(() => {});
    lock.release();
  }
}
