/**
 * Measures for how long a process has accepted nothing from the queues of its TCP listeners (ADR 33).
 *
 * @module
 */

import type { Stall } from "../../core/model/health.ts";
import { addRun, pacedDelayMs } from "../../core/model/pacing.ts";
import { listSocketInodes } from "./listening_sockets.ts";
import { queryTcpListeners } from "./sock_diag.ts";
import { formatRowAddress, type InetRow, readProcTable, readTcpListeners } from "./socket_tables.ts";

/** What the kernel shows about the TCP sockets of epochd's network namespace. Each method may throw. */
export interface QueueSource {
  /** Cheap. */
  listListeners(): Promise<readonly InetRow[]>;
  /** Lists the connections that wait to be accepted. Slow with many connections. */
  listWaiting(): Promise<readonly WaitingConnection[]>;
  /** Lists the sockets of the watched process. Slow with many connections. */
  listOwnInodes(): ReadonlySet<string>;
}

/** A connection in an accept queue, with its local address. */
export interface WaitingConnection extends Pick<InetRow, "host" | "port"> {
  readonly peer: string;
}

/** Matches every row except those in ESTABLISHED or CLOSE_WAIT with inode 0, which no process has accepted yet. */
const NOT_WAITING_ROWS = /^(?! *\d+: \S+ \S+ 0[18](?: +\S+){5} +0 ).*\n/gm;

/** Returns the kernel's view of a process. */
export function createQueueSource(pid: number): QueueSource {
  const listListeners = async (table: "tcp" | "tcp6") =>
    queryTcpListeners(table) ?? await readTcpListeners("/proc/self/net", table) ?? [];
  const readWaiting = (table: string) => readProcTable(`/proc/self/net/${table}`, NOT_WAITING_ROWS);
  return {
    listListeners: async () => [...await listListeners("tcp"), ...await listListeners("tcp6")],
    listWaiting: async () =>
      [...(await readWaiting("tcp") + await readWaiting("tcp6")).matchAll(/: (\w+):(\w+) (\S+)/g)]
        .map(([, host = "", port = "", peer = ""]) => ({ host, port: Number.parseInt(port, 16), peer })),
    listOwnInodes: () => listSocketInodes(`/proc/${pid}/fd`),
  };
}

/** The last poll of a listener whose sockets all had a queue that had not shrunk. */
interface Backlog {
  readonly queued: number;
  readonly peers: ReadonlySet<string>;
  /** Whether any poll has shown a waiting connection. Those of a transparent listener have other addresses. */
  readonly wasVisible: boolean;
  /** Whether a comparison with an earlier poll has shown that nothing was accepted. */
  readonly isConfirmed: boolean;
}

/** Watches the accept queues of one process. The slow sources are read only while a queue does not shrink. */
export class AcceptQueues {
  /** The queues that are not empty, by inode. `sinceMs` is the time of the poll since which one has not shrunk. */
  #queues = new Map<string, { readonly length: number; readonly sinceMs: number }>();
  /** By address. */
  #backlogs = new Map<string, Backlog>();
  /** Whether the process holds a listening socket, by inode. */
  #isOwn = new Map<string, boolean>();
  /** The durations of the last listings of the waiting connections, and when the next comparison may begin. */
  #listing: { readonly runsMs?: readonly number[]; readonly dueAtMs: number } = { dueAtMs: 0 };

  constructor(private readonly source: QueueSource) {}

  /** Returns the worst stall. It takes two polls to find any, and three to find that of a whole listener. */
  async poll(nowMs: number): Promise<Stall | undefined> {
    const rows = await this.source.listListeners();
    this.#queues = new Map(
      rows.filter(({ queued }) => queued > 0).map(({ inode, queued }) => {
        const before = this.#queues.get(inode);
        return [inode, { length: queued, sinceMs: before && queued >= before.length ? before.sinceMs : nowMs }];
      }),
    );
    const stuckMs = ({ inode }: InetRow) => nowMs - (this.#queues.get(inode)?.sinceMs ?? nowMs);
    const isStuck = (row: InetRow) => stuckMs(row) > 0;
    const listeners = this.#groupOwnSockets(rows, new Set(rows.filter(isStuck).map(({ port }) => port)));
    this.#backlogs = await this.#compareBacklogs(listeners.filter(([, sockets]) => sockets.every(isStuck)));
    const stalls = listeners.filter(([, sockets]) => sockets.some(isStuck)).map(([address, sockets]): Stall => {
      const stuck = sockets.filter(isStuck);
      if (this.#backlogs.get(address)?.isConfirmed) {
        const detail = `listener ${address} accepts none of its waiting connections`;
        return { kind: "listener", forMs: Math.min(...stuck.map(stuckMs)), detail };
      }
      const detail = `connections wait on ${stuck.length} of ${sockets.length} sockets of listener ${address}`;
      return { kind: "sockets", forMs: Math.max(...stuck.map(stuckMs)), detail };
    }).sort((one, other) => other.forMs - one.forMs);
    return stalls.find(({ kind }) => kind === "listener") ?? stalls[0];
  }

  /** Returns the process's sockets on these ports, by address. */
  #groupOwnSockets(rows: readonly InetRow[], ports: ReadonlySet<number>): readonly [string, InetRow[]][] {
    const candidates = rows.filter(({ port }) => ports.has(port));
    const isStalled = this.#backlogs.values().some(({ isConfirmed }) => isConfirmed);
    // A socket that the process has closed goes on listening if another one shares it, so check again during a stall.
    if (isStalled || candidates.some(({ inode }) => !this.#isOwn.has(inode))) {
      const own = this.source.listOwnInodes();
      this.#isOwn = new Map(rows.map(({ inode }) => [inode, own.has(inode)]));
    }
    return [...Map.groupBy(candidates.filter(({ inode }) => this.#isOwn.get(inode)), formatRowAddress)];
  }

  /** Returns the backlogs of the listeners that have accepted nothing, and forgets the queues of the saturated ones. */
  async #compareBacklogs(listeners: readonly [string, InetRow[]][]): Promise<Map<string, Backlog>> {
    const backlogs = new Map<string, Backlog>();
    if (listeners.length === 0) return backlogs;
    const beganAtMs = performance.now();
    // A saturated Envoy raises a suspicion every few polls.
    if (this.#backlogs.size === 0 && beganAtMs < this.#listing.dueAtMs) {
      for (const { inode } of listeners.flatMap(([, sockets]) => sockets)) this.#queues.delete(inode);
      return backlogs;
    }
    const waiting = Map.groupBy(await this.source.listWaiting(), ({ port }) => port);
    const runsMs = addRun(this.#listing.runsMs, performance.now() - beganAtMs);
    this.#listing = { runsMs, dueAtMs: beganAtMs + pacedDelayMs(runsMs, 0) };
    // Read the lengths again, so that they include every connection that has just been listed.
    const latest = new Map((await this.source.listListeners()).map((row) => [row.inode, row]));
    for (const [address, sockets] of listeners) {
      const { host, port } = sockets[0]!;
      const own = waiting.get(port)?.filter((one) => host === one.host || host === "0".repeat(one.host.length));
      const peers = new Set(own?.map(({ peer }) => peer));
      const before = this.#backlogs.get(address);
      if (before && hasAccepted(before, peers, sumQueues(sockets.flatMap(({ inode }) => latest.get(inode) ?? [])))) {
        for (const { inode } of sockets) this.#queues.delete(inode);
        continue;
      }
      const isConfirmed = before?.wasVisible === true;
      backlogs.set(address, {
        queued: sumQueues(sockets),
        peers,
        wasVisible: isConfirmed || peers.size > 0,
        isConfirmed,
      });
    }
    return backlogs;
  }
}

/**
 * Whether a connection that waited at the previous poll has been accepted. One that its client has reset also leaves
 * the kernel's table, but keeps its place in the queue, which has then grown by all new arrivals.
 */
function hasAccepted(before: Backlog, peers: ReadonlySet<string>, queued: number): boolean {
  return !before.peers.isSubsetOf(peers) && queued < before.queued + peers.difference(before.peers).size;
}

function sumQueues(sockets: readonly InetRow[]): number {
  return sockets.reduce((sum, { queued }) => sum + queued, 0);
}
