/**
 * Picks an unused Envoy base id, and removes its shared memory segment after use.
 *
 * @module
 */

import { readHotRestartSockets } from "./hot_restart_sockets.ts";
import { SharedMemory } from "./shared_memory.ts";

/**
 * The range of automatic base ids. It starts above the small ids that people choose, and ends where Envoy's `base id *
 * 10` still fits in 32 bits.
 */
const [FIRST, COUNT] = [100_000, 400_000_000];
const MAX_ATTEMPTS = 32;

/** Overrides for system paths and randomness, for tests. */
export interface BaseIdOptions {
  readonly shmDir?: string;
  readonly procDir?: string;
  /** Returns a number from 0 (inclusive) to 1 (exclusive), like `Math.random`. */
  readonly random?: () => number;
}

/**
 * Returns a base id that has neither hot restart sockets nor a shared memory segment, or undefined after 32 attempts.
 * Ids are random, as with Envoy's --use-dynamic-base-id, so concurrent callers are unlikely to collide.
 */
export async function findFreeBaseId(
  { random = Math.random, ...places }: BaseIdOptions = {},
): Promise<number | undefined> {
  for (let tried = 0; tried < MAX_ATTEMPTS; tried++) {
    const baseId = FIRST + Math.floor(random() * COUNT);
    const sockets = await readHotRestartSockets(baseId, places);
    if (sockets.length > 0) continue;
    if ((await new SharedMemory(baseId, places).inspect()).kind === "absent") return baseId;
  }
  return undefined;
}

/** Number of base ids above the automatic range, up to Envoy's largest. */
const PER_USER_COUNT = 29_000_000;

/**
 * Returns a base id to use instead of 0 if the segment of 0 belongs to another user, whose Envoy may have exited long
 * ago. The id depends only on the uid, so that a second run finds the first.
 */
export async function findSubstituteForBaseIdZero(paths: BaseIdOptions = {}): Promise<number | undefined> {
  const uid = Deno.uid() ?? 0;
  const segment = await new SharedMemory(0, paths).inspect();
  if (segment.kind !== "present" || segment.ours) return undefined;
  if (uid === 0) {
    // Root may replace the segment, but not while another user's epochd needs it for its next hot restart. That Envoy's
    // socket files are in a state directory which no later check knows.
    const sockets = await Deno.readTextFile(`${paths.procDir ?? "/proc"}/net/unix`).catch(() => "");
    if (!/\/e_parent_[012]$/m.test(sockets)) return undefined;
  }
  return FIRST + COUNT + uid % PER_USER_COUNT;
}

/**
 * Removes the shared memory segment of an automatic base id, unless an Envoy still runs on it. Envoy never removes the
 * segment, and no later run will reuse a random id.
 */
export async function removeSharedMemoryIfUnused(baseId: number, paths: BaseIdOptions = {}): Promise<void> {
  if ((await readHotRestartSockets(baseId, paths).catch(() => [undefined])).length > 0) return;
  await Deno.remove(new SharedMemory(baseId, paths).path).catch(() => {});
}
