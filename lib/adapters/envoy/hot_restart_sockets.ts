/**
 * Finds the hot restart sockets of a base id in /proc, and the processes that hold them.
 *
 * @module
 */

import { readDescriptorLink } from "../system/descriptor_link.ts";
import { EpochDirectories, getSocketName, getSocketSuffix, SOCKET_INDEXES } from "../relay/epoch_directories.ts";

/** A unix socket that shows that an Envoy is running on a base id. */
export interface HotRestartSocket {
  /** The number at the end of the socket's name. */
  readonly suffix: string;
  /** The epoch, if the socket is in one of epochd's socket directories. */
  readonly epoch?: number;
  /** The socket's inode. It is 0 if unknown, as for a socket file that was bound under a different path. */
  readonly inode: number;
}

/** Where to look for hot restart sockets. */
export interface SocketSearchOptions {
  readonly procDir?: string;
  /** Without it, only abstract sockets are found. */
  readonly stateDir?: string;
}

const ABSTRACT_SOCKET_NAME = /^@envoy_domain_socket_(?:udp_)?(?:parent|child)_(\d+)@*$/;

/**
 * Parses the abstract hot restart sockets of one base id from /proc/net/unix. Envoy pads the names with NUL bytes,
 * which the kernel prints as `@`.
 */
export function parseHotRestartSockets(procNetUnix: string, baseId: number): HotRestartSocket[] {
  const suffixes = SOCKET_INDEXES.map((index) => getSocketSuffix(baseId, index));
  return procNetUnix.split("\n").filter((line) => line.includes("@envoy_domain_socket_")).flatMap((line) => {
    const [inode, name = ""] = line.trim().split(/\s+/).slice(6);
    const suffix = ABSTRACT_SOCKET_NAME.exec(name)?.[1];
    return suffix !== undefined && suffixes.includes(suffix) ? [{ suffix, inode: Number(inode) }] : [];
  });
}

/**
 * Lists a socket of each Envoy that epochd has started on a base id, and the abstract sockets of any other. The abstract
 * names that only reserve the base id are omitted while the Envoys that hold them are listed.
 *
 * @throws If /proc/net/unix cannot be read.
 */
export async function readHotRestartSockets(
  baseId: number,
  { procDir = "/proc", stateDir }: SocketSearchOptions = {},
): Promise<HotRestartSocket[]> {
  const text = await Deno.readTextFile(`${procDir}/net/unix`);
  const running = stateDir === undefined ? [] : new EpochDirectories(stateDir, baseId).listRunning();
  const lines = running.length === 0 ? [] : text.split("\n");
  const files = running.flatMap(({ number: epoch, directory, isForeign }) => {
    if (directory === undefined || isForeign) return [];
    const name = getSocketName(directory.socketPath, "parent", baseId, epoch);
    const inode = Number(lines.find((line) => line.endsWith(` ${name}`))?.trim().split(/\s+/)[6] ?? 0);
    return [{ suffix: getSocketSuffix(baseId, epoch), epoch, inode }];
  });
  return files.length > 0 && files.length === running.length
    ? files
    : [...files, ...parseHotRestartSockets(text, baseId)];
}

/**
 * Returns the sorted pids of the processes that hold any of these sockets. Processes of other users and PID namespaces
 * are not visible.
 *
 * @param likelyPids Pids to check first. All of /proc, which may have 100,000 descriptors, is scanned only if they do not
 *   hold every socket.
 */
export async function findSocketOwnerPids(
  sockets: readonly { readonly inode: number }[],
  procDir = "/proc",
  likelyPids: Iterable<number> = [],
): Promise<number[]> {
  const left = new Set(sockets.map(({ inode }) => `socket:[${inode}]`));
  const wanted = new Set(left);
  const pids = new Set<number>();
  for (const pid of likelyPids) {
    const held = await findOpenSockets(`${procDir}/${pid}/fd`, wanted);
    if (held.length > 0) pids.add(pid);
    for (const one of held) left.delete(one);
  }
  if (left.size === 0) return [...pids].sort((a, b) => a - b);
  for (const { name } of Deno.readDirSync(procDir)) {
    const isOther = /^\d+$/.test(name) && !pids.has(Number(name));
    if (isOther && (await findOpenSockets(`${procDir}/${name}/fd`, wanted)).length > 0) pids.add(Number(name));
  }
  return [...pids].sort((a, b) => a - b);
}

/** How many descriptor links are read before yielding to the event loop. This many take about 1 ms. */
const DESCRIPTORS_PER_BATCH = 512;

async function findOpenSockets(fdDir: string, wanted: ReadonlySet<string>): Promise<readonly string[]> {
  const held: string[] = [];
  try {
    let count = 0;
    for (const { name } of Deno.readDirSync(fdDir)) {
      const target = readDescriptorLink(`${fdDir}/${name}`);
      if (wanted.has(target)) held.push(target);
      // Stop early: Envoy opens these sockets at startup, so they come before its many connections.
      if (held.length === wanted.size) break;
      if (++count % DESCRIPTORS_PER_BATCH === 0) await new Promise((resolve) => setTimeout(resolve));
    }
  } catch {
    // The process has exited or belongs to another user.
  }
  return held;
}
