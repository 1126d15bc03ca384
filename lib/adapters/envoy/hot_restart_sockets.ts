/**
 * Computes the names of Envoy's hot restart sockets and finds the ones that exist.
 *
 * The sockets are either abstract, so that any process in the network namespace can send to them, or files, which have
 * an owner and a mode (ADR 20). @module
 */

import { filterBoundSocketFiles } from "../system/unix_socket_names.ts";

type Role = "parent" | "child";

import { readDescriptorLink } from "../processes/descriptor_link.ts";

/** A unix socket that a running Envoy has bound for the hot restart protocol. */
export interface HotRestartSocket {
  readonly role: Role;
  readonly udp: boolean;
  /** The epoch modulo 3. Envoy reuses socket names every three epochs. */
  readonly socketIndex: number;
  /** The socket's inode. It is 0 if unknown, as for a socket file that was bound under a different path. */
  readonly inode: number;
}

/** Where to look for hot restart sockets. */
export interface SocketSearchOptions {
  readonly procDir?: string;
  /** Envoy's `--socket-path`, if its hot restart sockets are files. */
  readonly path?: string;
}

const SOCKET_INDEXES = [0, 1, 2];
const ABSTRACT_SOCKET_NAME = /^@envoy_domain_socket_(udp_)?(parent|child)_(\d+)@*$/;

/**
 * Parses the abstract hot restart sockets of one base id from /proc/net/unix. Envoy pads the names with NUL bytes,
 * which the kernel prints as `@`.
 */
export function parseHotRestartSockets(procNetUnix: string, baseId: number): HotRestartSocket[] {
  const found: HotRestartSocket[] = [];
  for (const line of procNetUnix.split("\n")) {
    if (!line.includes("@envoy_domain_socket_")) continue;
    const fields = line.trim().split(/\s+/);
    const match = ABSTRACT_SOCKET_NAME.exec(fields[7] ?? "");
    if (match === null) continue;
    const socketIndex = SOCKET_INDEXES.find((one) => computeSocketNameSuffix(baseId, one) === match[3]);
    if (socketIndex === undefined) continue;
    found.push({
      role: match[2] === "parent" ? "parent" : "child",
      udp: match[1] !== undefined,
      socketIndex,
      inode: Number(fields[6]),
    });
  }
  return found;
}

/**
 * Computes the number at the end of a socket name. Envoy stores it as a signed 32-bit integer but prints it as unsigned
 * 64-bit, so from 2^31 on it differs from the number in the shared memory segment's name.
 */
function computeSocketNameSuffix(baseId: number, epoch: number): string {
  return String(BigInt.asUintN(64, BigInt.asIntN(32, BigInt(baseId) * 10n + BigInt(epoch % 3))));
}

/** Returns the name of an epoch's abstract hot restart socket, without the leading `@`. */
export function getAbstractSocketName(baseId: number, role: Role, epoch: number): string {
  return `envoy_domain_socket_${role}_${computeSocketNameSuffix(baseId, epoch)}`;
}

/** Returns the `--socket-path` that puts Envoy's hot restart sockets in the state directory. */
export function getSocketPathPrefix(stateDir: string): string {
  return `${stateDir}/envoy`;
}

/** Returns the path of an epoch's hot restart socket file, given Envoy's `--socket-path`. */
export function getSocketFilePath(path: string, baseId: number, role: Role, epoch: number): string {
  return `${path}_${role}_${computeSocketNameSuffix(baseId, epoch)}`;
}

/**
 * Lists the hot restart sockets that running Envoys have bound on a base id. An Envoy with socket files also holds an
 * abstract name as a reservation (see `SocketNames.startWithReservedName`), which is omitted.
 *
 * @throws If /proc/net/unix cannot be read.
 */
export async function readHotRestartSockets(
  baseId: number,
  { procDir = "/proc", path }: SocketSearchOptions = {},
): Promise<HotRestartSocket[]> {
  const text = await Deno.readTextFile(`${procDir}/net/unix`);
  const abstract = parseHotRestartSockets(text, baseId);
  if (path === undefined) return abstract;
  const files = findBoundHotRestartSocketFiles(text, baseId, path);
  const hasFiles = (socketIndex: number) =>
    files.some((file) => file.socketIndex === socketIndex && file.role === "child");
  return [...files, ...abstract.filter(({ socketIndex }) => !hasFiles(socketIndex))];
}

function findBoundHotRestartSocketFiles(procNetUnix: string, baseId: number, path: string): HotRestartSocket[] {
  const all = SOCKET_INDEXES.flatMap((socketIndex) =>
    (["child", "parent"] as const).map((role) => ({
      role,
      socketIndex,
      file: getSocketFilePath(path, baseId, role, socketIndex),
    }))
  );
  const bound = filterBoundSocketFiles(all.map(({ file }) => file));
  const lines = bound.length === 0 ? [] : procNetUnix.split("\n");
  return all.filter(({ file }) => bound.includes(file)).map(({ role, socketIndex, file }) => {
    const line = lines.find((one) => one.endsWith(` ${file}`));
    return { role, udp: false, socketIndex, inode: Number(line?.trim().split(/\s+/)[6] ?? 0) };
  });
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
