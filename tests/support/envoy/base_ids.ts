/**
 * Allocates Envoy base ids for tests, and inspects the shared memory segment and abstract sockets of a base id.
 *
 * @module
 */

const FIRST_BASE_ID = 1_000_000;
// Envoy computes base_id * 10 + epoch % 3 in 32 bits, which limits the usable base ids.
const LAST_BASE_ID = 200_000_000;
const LAST_LARGE_BASE_ID = 429_496_728;
const handedOut = new Set<number>();

/** Returns a random base id that no Envoy uses. Its shared memory segment is removed when the test file finishes. */
export function freeBaseId(): number {
  return allocateBaseId(FIRST_BASE_ID, LAST_BASE_ID);
}

/** Returns a free base id whose socket numbers are 2^31 or more. Envoy sign-extends those in its socket names. */
export function freeLargeBaseId(): number {
  return allocateBaseId(2 ** 31 / 10 + 1, LAST_LARGE_BASE_ID);
}

/** Returns the number in the name of a hot restart socket. Envoy sign-extends it from 32 to 64 bits. */
export function hotRestartSocketNumber(baseId: number, socketIndex: number): bigint {
  return BigInt.asUintN(64, BigInt.asIntN(32, BigInt(baseId * 10 + socketIndex)));
}

function allocateBaseId(first: number, last: number): number {
  while (true) {
    const baseId = Math.floor(first + Math.random() * (last - first));
    if (handedOut.has(baseId) || hasSharedMemory(baseId) || listHotRestartSockets(baseId).length > 0) continue;
    if (handedOut.size === 0) globalThis.addEventListener("unload", () => handedOut.forEach(removeSharedMemory));
    handedOut.add(baseId);
    return baseId;
  }
}

export function sharedMemoryPath(baseId: number): string {
  return `/dev/shm/envoy_shared_memory_${baseId * 10}`;
}

export function hasSharedMemory(baseId: number): boolean {
  try {
    Deno.statSync(sharedMemoryPath(baseId));
    return true;
  } catch {
    return false;
  }
}

export function removeSharedMemory(baseId: number): void {
  try {
    Deno.removeSync(sharedMemoryPath(baseId));
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

/**
 * Lists the abstract sockets of a base id, without their NUL padding, such as `envoy_domain_socket_parent_70`. A plain
 * Envoy has four. The Envoys of one epochd share a single one, which reserves the base id until the last has exited.
 */
export function listHotRestartSockets(baseId: number): string[] {
  const own = /@(envoy_domain_socket_(?:udp_)?(?:parent|child)_(\d+))/;
  const numbers = new Set([0, 1, 2].map((socketIndex) => String(hotRestartSocketNumber(baseId, socketIndex))));
  // Deduplicate, because connections accepted by a fake Envoy are listed under the listener's name too.
  const names = new Set<string>();
  for (const line of Deno.readTextFileSync("/proc/net/unix").split("\n")) {
    const match = own.exec(line);
    if (match?.[1] !== undefined && numbers.has(match[2]!)) names.add(match[1]);
  }
  return [...names].sort();
}

const FLAGS_OFFSET = 96;

/** Reads the flags word of the shared memory segment. Bit 0 is Envoy's INITIALIZING flag. */
export function readSharedMemoryFlags(baseId: number): bigint {
  const bytes = Deno.readFileSync(sharedMemoryPath(baseId));
  return new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(FLAGS_OFFSET, true);
}

/** Sets Envoy's INITIALIZING flag in the shared memory segment, to simulate a child that died during startup. */
export function setInitializingFlag(baseId: number): void {
  using segment = Deno.openSync(sharedMemoryPath(baseId), { write: true });
  segment.seekSync(FLAGS_OFFSET, Deno.SeekMode.Start);
  segment.writeSync(Uint8Array.of(1));
}
