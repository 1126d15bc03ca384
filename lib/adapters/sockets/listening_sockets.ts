/**
 * Finds the listening sockets of an Envoy process and counts its accepted connections, using only /proc.
 *
 * @module
 */

import type { AdminAddress } from "../../core/model/epoch.ts";
import {
  type InetRow,
  parseListeningUnixRows,
  parseUnconnectedUdpRows,
  readProcTable,
  readTcpListeners,
  type UnixRow,
} from "./socket_tables.ts";
import { type Descriptor, readDescriptorLink } from "../system/descriptor_link.ts";

interface Tables {
  readonly tcp: readonly InetRow[];
  readonly udp: readonly InetRow[];
  readonly unix: readonly UnixRow[];
}

/**
 * Recently read socket tables by network namespace, shared by all services. A read takes several milliseconds, and a
 * hundred services may each need the tables every second while their Envoys are starved of CPU.
 */
const tableCache = new Map<string, { readonly atMs: number; readonly tables: Promise<Tables> }>();
const TABLE_CACHE_MS = 1_000;

/**
 * Returns the descriptor of one socket on which an Envoy listens, other than its private admin. Returns "none" if it has
 * none, and undefined if /proc is unavailable or the process belongs to another user.
 */
export async function findTrafficListener(
  pid: number,
  admin: AdminAddress,
  procDir = "/proc",
): Promise<Descriptor | "none" | undefined> {
  const findIn = ({ tcp, udp, unix }: Tables) =>
    findHeldSocket(`${procDir}/${pid}/fd`, [
      ...tcp,
      ...udp,
      ...unix.filter(({ path }) => admin.kind !== "unix" || path !== admin.path),
    ]);
  try {
    const namespace = readDescriptorLink(`${procDir}/${pid}/ns/net`);
    const known = tableCache.get(namespace);
    if (known !== undefined && performance.now() - known.atMs < TABLE_CACHE_MS) {
      const found = findIn(await known.tables);
      // A listener that the cached tables lack may have been opened since.
      if (found !== undefined) return found;
    }
    const tables = readSocketTables(`${procDir}/${pid}/net`);
    if (namespace !== "") tableCache.set(namespace, { atMs: performance.now(), tables });
    return findIn(await tables) ?? "none";
  } catch {
    return undefined;
  }
}

/**
 * Reads the socket tables sequentially. Deno starts a thread for each concurrent read, and each thread retains memory.
 */
async function readSocketTables(net: string): Promise<Tables> {
  return {
    tcp: [...await readTcpListeners(net, "tcp") ?? [], ...await readTcpListeners(net, "tcp6") ?? []],
    udp: [await readProcTable(`${net}/udp`), await readProcTable(`${net}/udp6`)].flatMap(parseUnconnectedUdpRows),
    unix: parseListeningUnixRows(await readProcTable(`${net}/unix`)),
  };
}

function findHeldSocket(fdDir: string, sockets: readonly { readonly inode: string }[]): Descriptor | undefined {
  const targets = new Set(sockets.map(({ inode }) => `socket:[${inode}]`));
  for (const { name } of Deno.readDirSync(fdDir)) {
    const path = `${fdDir}/${name}`;
    const target = readDescriptorLink(path);
    if (targets.has(target)) return { path, target };
  }
  return undefined;
}

/**
 * Returns a cheap test of whether a process still has these sockets of ours open. It is false if /proc does not show that.
 */
export function trackSharedSockets(pid: number, fds: readonly number[]): () => boolean {
  try {
    const held = fds.map((fd) =>
      findHeldSocket(`/proc/${pid}/fd`, [{ inode: readDescriptorLink(`/proc/self/fd/${fd}`).replace(/\D/g, "") }])
    );
    return () => held.every((one) => one !== undefined && readDescriptorLink(one.path) === one.target);
  } catch {
    return () => false;
  }
}

/** The downstream connections of an Envoy process, as the kernel shows them. */
export interface AcceptedSockets {
  /** Accepted TCP and unix sockets in any state. Admin connections are excluded, because a scraper keeps one open. */
  readonly count: number;
  /** The TCP sockets, to clients or upstreams, with unsent or unread bytes. Their peers get a reset if Envoy exits. */
  readonly withQueuedBytes: number;
  /** Whether the process has an unconnected UDP socket, which may be a QUIC listener. */
  readonly hasUdpSocket: boolean;
  /**
   * Whether a connection to one of the process's listeners went into TIME_WAIT in the last half second. A remote client
   * that closes first leaves no such trace.
   */
  readonly hasJustClosedOne: boolean;
}

/**
 * Reads the downstream connections that an Envoy holds. Returns undefined if /proc cannot be read.
 *
 * @param listenerPorts The ports of its listeners, if known. They identify the connections of a closed listener whose
 *   port is in the ephemeral range.
 */
export async function readAcceptedSockets(
  pid: number,
  admin: AdminAddress,
  listenerPorts: readonly number[] = [],
  procDir = "/proc",
): Promise<AcceptedSockets | undefined> {
  try {
    const own = listSocketInodes(`${procDir}/${pid}/fd`);
    const read = (name: string) => readProcTable(`${procDir}/${pid}/net/${name}`);
    const readTcp = (name: string) => readProcTable(`${procDir}/${pid}/net/${name}`, OLD_TIME_WAIT_ROWS);
    const [tcp, tcp6, unix] = await Promise.all([readTcp("tcp"), readTcp("tcp6"), read("unix")]);
    // These two tables always have at least a header line, so empty text means that they could not be read.
    if (tcp === "" || unix === "") return undefined;
    const isEphemeralPort = await loadEphemeralPortPredicate(`${procDir}/sys/net/ipv4/ip_local_port_range`);
    const rows = [...parseTcpRows(tcp), ...parseTcpRows(tcp6)];
    const listeners = rows.filter(({ state }) => state === LISTEN);
    const listening = new Set([...listenerPorts, ...listeners.map(({ port }) => port)]);
    const isAdminPort = (port: number) => admin.kind === "tcp" && port === admin.port;
    const accepted = rows.filter(({ state, port, inode }) =>
      own.has(inode) && state !== LISTEN && !isAdminPort(port) && (listening.has(port) || !isEphemeralPort(port))
    );
    const streams = parseAcceptedUnixRows(unix).filter(({ inode, path }) => {
      return own.has(inode) && !(admin.kind === "unix" && path === admin.path);
    });
    const ownPorts = new Set(listeners.flatMap(({ inode, port }) => own.has(inode) && !isAdminPort(port) ? port : []));
    const udp = [await read("udp"), await read("udp6")].flatMap(parseUnconnectedUdpRows);
    return {
      // The kernel can repeat a row if the table changes while it is being read.
      count: new Set([...accepted, ...streams].map(({ inode }) => inode)).size,
      withQueuedBytes: rows.filter(({ inode, state, hasQueuedBytes }) =>
        hasQueuedBytes && state !== LISTEN && own.has(inode)
      ).length,
      hasUdpSocket: udp.some(({ inode }) => own.has(inode)),
      hasJustClosedOne: [tcp, tcp6].some((table) => hasRecentTimeWait(table, ownPorts)),
    };
  } catch {
    return undefined;
  }
}

interface Row {
  readonly state: string;
  readonly port: number;
  readonly inode: string;
  readonly hasQueuedBytes: boolean;
}

const LISTEN = "0A";
/**
 * Matches a /proc/net/tcp row in TIME_WAIT. No process holds such a socket, and under high connection churn they are
 * nearly all of the rows.
 */
const TIME_WAIT_ROW = /^ *\d+: \S+ \S+ 06 /;

/**
 * Matches the TIME_WAIT rows of sockets that closed more than 1.1 s ago. The `03:` field is the rest of the 60 s in
 * 1/100 s, so it starts at 0x1770 and has the prefix 0x17 until then.
 */
const OLD_TIME_WAIT_ROWS = /^ *\d+: \S+ \S+ 06 \S+ 03:0000(?!17).*\n/gm;

/** Captures the local port, the remote port and the remaining time of a TIME_WAIT row. */
const TIME_WAIT_FIELDS = /^ *\d+: \w+:(\w+) \w+:(\w+) 06 \S+ 03:(\w+) /gm;
/** TIME_WAIT lasts 60 s, and /proc shows the rest in 1/100 s. A socket with more than this left closed 500 ms ago. */
const RECENT_TIME_WAIT_TICKS = 5_950;

function hasRecentTimeWait(table: string, ports: ReadonlySet<number>): boolean {
  return table.matchAll(TIME_WAIT_FIELDS).some((match) => {
    const [local = 0, remote = 0, ticks = 0] = match.slice(1).map((hex) => Number.parseInt(hex, 16));
    return ticks > RECENT_TIME_WAIT_TICKS && (ports.has(local) || ports.has(remote));
  });
}

/**
 * Returns the inodes of the sockets in a /proc/PID/fd directory.
 *
 * @throws If the process has exited, or its descriptors are hidden.
 */
export function listSocketInodes(fdDir: string): ReadonlySet<string> {
  const inodes = [...Deno.readDirSync(fdDir)].flatMap(({ name }) =>
    /^socket:\[(\d+)\]$/.exec(readDescriptorLink(`${fdDir}/${name}`))?.[1] ?? []
  );
  return new Set(inodes);
}

function parseTcpRows(table: string): readonly Row[] {
  return table.split("\n").slice(1).flatMap((line) => {
    if (TIME_WAIT_ROW.test(line)) return [];
    const [, local, , state, queues = "", , , , , inode] = line.trim().split(/\s+/);
    if (local === undefined || state === undefined || inode === undefined) return [];
    const port = Number.parseInt(local.slice(local.lastIndexOf(":") + 1), 16);
    return [{ state, inode, port, hasQueuedBytes: /[^0:]/.test(queues) }];
  });
}

/**
 * Returns the accepted connections in /proc/net/unix. An accepted socket shows its listener's path, while a client
 * socket has none.
 */
function parseAcceptedUnixRows(table: string): readonly { readonly inode: string; readonly path: string }[] {
  return table.split("\n").flatMap((line) => {
    const [, inode, path] = /^\S+: \S+ \S+ 00000000 0001 \S+ +(\d+) (.+)$/.exec(line) ?? [];
    return inode === undefined || path === undefined ? [] : [{ inode, path }];
  });
}

/**
 * Returns a predicate for the kernel's ephemeral port range, which is used to recognize upstream connections by their
 * local port. If the range cannot be read, no port matches and every connection counts as downstream.
 */
async function loadEphemeralPortPredicate(path: string): Promise<(port: number) => boolean> {
  const [from = Infinity, to = 0] = (await readProcTable(path)).split(/\s+/).filter((word) => word !== "").map(Number);
  return (port) => port >= from && port <= to;
}
