/**
 * Holds copies of the serving epoch's static listen sockets, so that connections queue between its crash and the next
 * Envoy (docs/design/adr/0028-kept-sockets.md), and so that their options can be restored after a handoff.
 *
 * A connection to a socket that nobody accepts on hangs. So a copy is closed soon after the serving Envoy has closed its
 * own, and at the latest {@link HOLD_MS} after that Envoy has died.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import * as z from "zod/mini";
import { readTextSync } from "../../base/content.ts";
import type { StaticListener } from "../../core/model/sockets.ts";
import { readOpenFileLimit } from "../../base/open_file_limit.ts";
import { libc } from "../system/libc.ts";
import { type EpochDirectories, type EpochDirectory, hasRelay, isDraining } from "./epoch_directories.ts";
import { requestListenSocket } from "./relay_client.ts";
import { checkInheritable, restoreProperties } from "../sockets/inherited_properties.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import { trackSharedSockets } from "../sockets/listening_sockets.ts";
import { getSocketFile, isSameSocketFile } from "../sockets/socket_files.ts";

/** How long connections may queue without a serving Envoy. After that, a load balancer is better off with a refusal. */
const HOLD_MS = 5_000;
const POLL_MS = 500;
/** The file in a socket directory in which the supervisor of a serving epoch lists what other supervisors may keep. */
const LIST_FILE = "listeners.json";
const LIST_SCHEMA = z.object({
  workers: z.number(),
  listeners: z.array(
    z.object({
      url: z.string(),
      isInbound: z.boolean(),
      options: z.array(z.object({ level: z.int(), name: z.int(), value: z.union([z.number(), z.string()]) })),
      backlog: z.optional(z.number()),
      mode: z.optional(z.number()),
      fixed: z.record(z.string(), z.boolean()),
    }),
  ),
});

/** The static listeners of an epoch. Each of its workers has a socket for each of them. */
export interface ListenerList {
  readonly workers: number;
  readonly listeners: readonly StaticListener[];
}

interface ServingEpoch extends ListenerList {
  readonly directory: EpochDirectory;
}

/** The copies that one supervisor holds, whether it runs the serving epoch or a peer does. */
export class KeptSockets {
  /** By URL, in the order of the workers. */
  readonly #copies = new Map<string, readonly number[]>();
  /** By URL: the listeners of all Envoys that have had the socket since its properties were last restored. */
  readonly #users = new Map<string, readonly StaticListener[]>();
  /** The epoch that the copies are from. `unfetched` lists the URLs whose sockets it has not been asked for yet. */
  #source: ServingEpoch & { readonly unfetched: Set<string>; readonly abort: AbortController } | undefined;
  /** The last epoch that this supervisor has committed. */
  #own: ServingEpoch & { readonly pid: number } | undefined;
  /** Whether that epoch still listens on the copies, so that a poll has nothing to do. Absent until they are fetched. */
  #isOwnListening: (() => boolean) | undefined;
  /** The starting Envoy that has been given the copies. */
  #borrower: { readonly directory: EpochDirectory; isPaused: boolean } | undefined;
  #unservedSinceMs: number | undefined;
  #isRequesting = false;
  #timer: ReturnType<typeof setInterval> | undefined;
  #report: (epoch: number | undefined) => void = () => {};
  #reportedEpoch: number | undefined;

  constructor(private readonly directories: EpochDirectories) {}

  /** Starts or stops keeping sockets. `report` is called when the epoch that they are from changes. */
  setWanted(isWanted: boolean, report: (epoch: number | undefined) => void): void {
    this.#report = report;
    clearInterval(this.#timer);
    this.#timer = isWanted ? setInterval(() => this.#poll(), POLL_MS) : undefined;
    if (isWanted) return this.#poll();
    this.#release();
    // Without the list, the other supervisors release their copies too.
    if (this.#own !== undefined) Deno.remove(join(this.#own.directory.path, LIST_FILE)).catch(() => {});
  }

  has(url: string): boolean {
    return this.#copies.has(url);
  }

  /** Returns a refusal if the serving epoch's sockets cannot get the properties of these listeners. */
  checkInheritable(listeners: readonly StaticListener[]): Refusal | undefined {
    return checkInheritable(this.#source?.listeners ?? [], listeners);
  }

  /**
   * Chooses the copies for a new Envoy. If no epoch accepts connections, it closes those that this Envoy will not take.
   *
   * @param parent Its predecessor, if that still accepts connections.
   */
  lend(directory: EpochDirectory, { workers, listeners }: ListenerList, parent: EpochDirectory | undefined): void {
    this.#addUsers(listeners);
    if (directory.number === 0 || (parent !== undefined && parent.path !== this.#source?.directory.path)) {
      return this.#release();
    }
    if (parent === undefined) this.#keepOnly({ workers, listeners: listeners.filter(isReachable) });
    this.#borrower = { directory, isPaused: false };
  }

  /** Returns the descriptors that the relay of a starting Envoy offers to it. */
  listLent({ path }: EpochDirectory): readonly number[] {
    return this.#borrower?.directory.path === path ? [...this.#copies.values()].flat() : [];
  }

  /** Undoes what an Envoy that was not committed has set on the serving epoch's sockets. */
  restoreAfterFailedStart({ path }: EpochDirectory): void {
    if (this.#borrower !== undefined && this.#borrower.directory.path !== path) return;
    // A paused socket must not listen again.
    if (this.#borrower?.isPaused) return;
    this.#borrower = undefined;
    this.#source?.listeners.forEach((listener) => this.#restore(listener));
  }

  /** Follows an epoch of this supervisor that has just been committed, and lists its listeners for the others. */
  commit(directory: EpochDirectory, list: ListenerList, pid: number): void {
    this.#own = { directory, pid, ...list };
    this.#isOwnListening = undefined;
    // The pause may have come just after Envoy had started to listen.
    if (this.#borrower?.isPaused) this.#listTcpCopies().forEach(resumeListening);
    this.#borrower = undefined;
    list.listeners.forEach((listener) => this.#restore(listener));
    this.#poll();
  }

  #addUsers(listeners: readonly StaticListener[]): void {
    for (const one of listeners) {
      const isNewPath = getSocketFile(one.url) !== undefined && !this.#copies.has(one.url);
      // The relay passes on a socket whose file has only got another spelling.
      const urls = [one.url, ...isNewPath ? this.#copies.keys().filter((url) => isSameSocketFile(one.url, url)) : []];
      const users = [...new Set([...urls.flatMap((url) => this.#users.get(url) ?? []), one])];
      for (const url of urls) this.#users.set(url, users);
    }
  }

  /** Does nothing while a starting Envoy has the socket too, or before the socket has been fetched. */
  #restore(listener: StaticListener): void {
    const { url } = listener;
    const fds = this.#copies.get(url);
    if (fds === undefined || this.#borrower !== undefined) return;
    restoreProperties(fds, listener, this.#users.get(url)?.filter((one) => one !== listener) ?? []);
    this.#users.set(url, [listener]);
  }

  #poll(): void {
    try {
      if (this.#timer !== undefined && !this.#isOwnListening?.()) this.#followServingEpoch();
    } catch {
      // This process is out of file descriptors. The copies stay as they are until the next poll.
    }
  }

  #followServingEpoch(): void {
    this.#isOwnListening = undefined;
    const running = this.directories.listRunning();
    const accepting = running.flatMap(({ directory, drainingForMs }) => drainingForMs === undefined && directory || []);
    const serving = accepting.values().map((directory) => this.#readList(directory)).find((one) => one !== undefined);
    if (serving === undefined) return this.#expire(accepting);
    this.#unservedSinceMs = undefined;
    if (serving.directory.path !== this.#source?.directory.path) this.#follow(serving);
    if (this.#isRequesting) return;
    this.#isRequesting = true;
    // A request fails if the epoch has exited or its relay is being restarted. The next poll handles both.
    this.#fetchOrVerify().catch(() => {}).finally(() => this.#isRequesting = false);
  }

  #readList(directory: EpochDirectory): ServingEpoch | undefined {
    const path = join(directory.path, LIST_FILE);
    const own = this.#own?.directory.path === directory.path ? this.#own : undefined;
    try {
      if (own !== undefined && !existsSync(path)) {
        Deno.writeTextFileSync(path, JSON.stringify({ workers: own.workers, listeners: own.listeners }));
      }
      if (own !== undefined || !existsSync(path)) return own;
      if (directory.path === this.#source?.directory.path) return this.#source;
      return { directory, ...LIST_SCHEMA.parse(JSON.parse(readTextSync(path))) };
    } catch {
      // The disk is full, or the file is still being written.
      return own;
    }
  }

  /** Handles a poll that found no serving epoch. `accepting` are the ones that are starting or stopping. */
  #expire(accepting: readonly EpochDirectory[]): void {
    const isObsolete = accepting.some(({ path, number }) => number === 0 || path === this.#source?.directory.path);
    if (isObsolete) return this.#release();
    this.#unservedSinceMs ??= performance.now();
    if (performance.now() - this.#unservedSinceMs < HOLD_MS - POLL_MS) return;
    const borrower = this.#borrower;
    if (borrower === undefined || !hasRelay(borrower.directory)) return this.#release();
    // Its workers accept connections, and only the commit is missing.
    if (existsSync(join(borrower.directory.path, "live"))) return;
    // The starting Envoy or its relay has the sockets too, so closing the copies would change nothing.
    if (!borrower.isPaused) this.#listTcpCopies().forEach(stopListening);
    borrower.isPaused = true;
  }

  #follow(serving: ServingEpoch): void {
    const { workers, listeners } = serving;
    // Leave most descriptors for everything else. Spawning a relay needs each copy twice.
    const affordable = listeners.filter(({ url }) => !url.startsWith("udp:")).slice(
      0,
      Math.floor(readOpenFileLimit() / 4 / workers),
    );
    for (const url of this.#users.keys()) if (!affordable.some((one) => one.url === url)) this.#users.delete(url);
    this.#addUsers(affordable);
    this.#keepOnly({ workers, listeners: affordable });
    // Fetch even the inherited ones again. An Envoy without `enable_reuse_port` takes only the first worker's socket,
    // and the others would swallow their share of the connections.
    const unfetched = new Set(affordable.map(({ url }) => url));
    this.#source?.abort.abort();
    this.#source = { ...serving, unfetched, abort: new AbortController() };
    this.#isRequesting = false;
    this.#reportSource();
  }

  async #fetchOrVerify(): Promise<void> {
    if (this.#source === undefined) return;
    const { directory, workers, listeners, unfetched, abort: { signal } } = this.#source;
    const fetchSockets = async (url: string, count: number): Promise<readonly number[]> => {
      const fds: number[] = [];
      try {
        for (let fd; fds.length < count; fds.push(fd)) {
          if ((fd = await requestListenSocket(directory, url, fds.length, signal)) === undefined) break;
        }
        signal.throwIfAborted();
        if (isDraining(directory)) throw new Error("a peer has taken over");
        return fds;
      } catch (error) {
        fds.forEach(closeDescriptor);
        throw error;
      }
    };
    for (const url of unfetched) {
      this.#replace(url, await fetchSockets(url, workers));
      this.#restore(listeners.find((one) => one.url === url)!);
      unfetched.delete(url);
    }
    // Only /drain_listeners closes a static listener: either the inbound ones, or all. So one of each kind is enough.
    const samples: number[] = [];
    for (const group of Map.groupBy(listeners, ({ isInbound }) => isInbound).values()) {
      const sample = group.find(({ url }) => this.#copies.has(url));
      const fds = sample && await fetchSockets(sample.url, 1);
      fds?.forEach(closeDescriptor);
      if (fds?.length === 0) { for (const { url } of group) this.#replace(url, []); }
      samples.push(...sample && this.#copies.get(sample.url)?.slice(0, 1) || []);
    }
    const own = this.#own;
    const isListed = own?.directory.path === directory.path && existsSync(join(directory.path, LIST_FILE));
    if (isListed && samples.length > 0) this.#isOwnListening = trackSharedSockets(own.pid, samples);
  }

  #keepOnly({ workers, listeners }: ListenerList): void {
    const urls = new Set(listeners.map(({ url }) => url));
    for (const [url, fds] of this.#copies) this.#replace(url, urls.has(url) ? fds.slice(0, workers) : []);
  }

  #replace(url: string, fds: readonly number[]): void {
    this.#copies.get(url)?.filter((fd) => !fds.includes(fd)).forEach(closeDescriptor);
    if (fds.length === 0) this.#copies.delete(url);
    else this.#copies.set(url, fds);
    this.#reportSource();
  }

  #release(): void {
    this.#isOwnListening = undefined;
    this.#source?.abort.abort();
    this.#source = this.#borrower = undefined;
    this.#keepOnly({ workers: 0, listeners: [] });
  }

  #reportSource(): void {
    const epoch = this.#copies.size > 0 ? this.#source?.directory.number : undefined;
    if (epoch !== this.#reportedEpoch) this.#report(this.#reportedEpoch = epoch);
  }

  #listTcpCopies(): readonly number[] {
    return [...this.#copies].flatMap(([url, fds]) => url.startsWith("tcp:") ? fds : []);
  }
}

/** Whether clients can reach a kept socket. If the file of a unix socket is gone, Envoy has to bind a new one. */
function isReachable({ url }: StaticListener): boolean {
  const path = getSocketFile(url);
  return path === undefined || existsSync(path);
}

function closeDescriptor(fd: number): void {
  libc().close(fd);
}

/** Makes a TCP socket refuse connections, in all processes that have it, until one of them calls listen(2) again. */
function stopListening(fd: number): void {
  const SHUT_RD = 0;
  libc().shutdown(fd, SHUT_RD);
}

function resumeListening(fd: number): void {
  const [SOL_SOCKET, SO_ACCEPTCONN, SYSTEM_BACKLOG] = [1, 30, -1];
  const isListening = Int32Array.of(0);
  libc().getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, isListening, Uint32Array.of(4));
  // Another call would replace the listener's `tcp_backlog_size`.
  if (isListening[0] === 0) libc().listen(fd, SYSTEM_BACKLOG);
}
