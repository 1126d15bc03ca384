/**
 * Gives each Envoy of a service its socket directory and its relay, commits or aborts its handoff, and observes the
 * draining epochs through their relays.
 *
 * @module
 */

import { accessSync, constants, existsSync } from "node:fs";
import { join, relative } from "node:path";
import { describeError } from "../../base/errors.ts";
import { resolveWithin } from "../../base/resolve_within.ts";
import type { EpochUsage, ObservedEpoch } from "../../core/model/draining.ts";
import type { ChildSignal } from "../../core/model/effect.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { ChildProcess, DrainingEpochs, Handoffs, SpawnRequest } from "../../runtime/service/ports.ts";
import { readAcceptedSockets } from "../sockets/listening_sockets.ts";
import type { MergedCounters } from "./own_counters.ts";
import { hasMemoryForCopyOf } from "../system/memory.ts";
import { pinSocketFile, withInheritableCopies } from "../system/unix_socket_names.ts";
import { BaseIdReservation } from "./base_id_reservation.ts";
import { countConnections, countsPendingSockets } from "./connection_usage.ts";
import {
  type EpochDirectories,
  type EpochDirectory,
  getPrivateAdmin,
  hasRelay,
  isAborted,
  isDraining,
  isLive,
  listNames,
  readLink,
  type RunningEpoch,
} from "./epoch_directories.ts";
import { EpochStats } from "./epoch_stats.ts";
import { sendRelayCommand, signalThroughRelay, supplyStats } from "./relay_client.ts";
import { RelayProcess } from "./relay_process.ts";
import { probeUdpListeners } from "./udp_listeners.ts";
import { AdminListeners } from "./admin_listeners.ts";
import { KeptSockets, type ListenerList } from "./kept_sockets.ts";

/** How long a poll or a probe waits for an Envoy. A hung one must not delay the decisions about the others. */
const QUERY_TIMEOUT_MS = 2_000;
const WORKERS_POLL_MS = 3;
/** How long after the commit an admin request in progress keeps an otherwise empty epoch running. */
const ADMIN_REQUEST_GRACE_MS = 10_000;

export interface RelaysOptions {
  readonly directories: EpochDirectories;
  /** Returns the path of epochd-relay. */
  readonly program: () => string;
  /** Called when the relay of an epoch has died or cannot be started. */
  readonly onFailure: (epoch: number, problem: string) => void;
}

/** What to start an Envoy with. */
export interface EnvoyRequest extends SpawnRequest {
  readonly workers: number;
  /** Called at the commit. */
  readonly onCommit?: (adminPort: number | undefined) => void;
}

/** An Envoy that has been started. */
export interface StartedEnvoy {
  readonly process: ChildProcess;
  readonly directory: EpochDirectory;
  /** The port of the admin address, if that is TCP and bound. */
  readonly adminPort: number | undefined;
}

/** An Envoy that this supervisor has started and not yet reaped. */
interface OwnEnvoy {
  readonly request: EnvoyRequest;
  readonly directory: EpochDirectory;
  readonly parent: EpochDirectory | undefined;
  readonly relay: RelayProcess;
  readonly process: ChildProcess;
  readonly merged: { replies: number; readonly sums: Map<string, number> };
  isCommitted: boolean;
}

/** The relays of one service. */
export class Relays implements DrainingEpochs, Handoffs {
  readonly adminListeners: AdminListeners;
  readonly keptSockets: KeptSockets;
  readonly #directories: EpochDirectories;
  readonly #reservation: BaseIdReservation;
  readonly #stats: EpochStats;
  /** By the path of the socket directory, oldest first. */
  readonly #own = new Map<string, OwnEnvoy>();
  /** The relays that this supervisor runs for Envoys that it did not start, by the path of the socket directory. */
  readonly #adopted = new Map<string, () => void>();

  constructor(private readonly options: RelaysOptions) {
    this.#directories = options.directories;
    this.#reservation = new BaseIdReservation(options.directories.baseId);
    this.#stats = new EpochStats(options.directories);
    this.adminListeners = new AdminListeners(options.directories);
    this.keptSockets = new KeptSockets(options.directories);
  }

  /**
   * Prepares the sockets of a new Envoy, calls `spawn` with its directory, and runs its relay until it exits.
   *
   * @throws What `spawn` throws.
   */
  startEnvoy(request: EnvoyRequest, spawn: (directory: EpochDirectory) => ChildProcess): StartedEnvoy | Refusal {
    using cleanup = new DisposableStack();
    cleanup.defer(() => this.#releaseUnusedNames());
    const prepared = this.#prepareSockets(request, cleanup);
    if ("name" in prepared) return prepared;
    const { directory, parent, relay, inherited } = prepared;
    const process = withInheritableCopies(inherited, () => spawn(directory));
    relay.start("spawned", process.pid);
    const merged = { replies: 0, sums: new Map<string, number>() };
    const envoy = { request, directory, parent, relay, process, merged, isCommitted: false };
    this.#own.set(directory.path, envoy);
    const exited = new AbortController();
    const supplier = this.#stats.createSupplier({
      directory,
      isParentServing: () => !envoy.isCommitted && parent !== undefined && !isDraining(parent),
      onCounterDeltas: (deltas) => {
        merged.replies++;
        for (const [name, { value }] of deltas) merged.sums.set(name, (merged.sums.get(name) ?? 0) + Number(value));
      },
    });
    void supplyStats(directory, supplier, exited.signal);
    const atExit = cleanup.move();
    void process.exit.then(() => {
      this.#own.delete(directory.path);
      if (!envoy.isCommitted && !isAborted(directory)) this.keptSockets.restoreAfterFailedStart(directory);
      exited.abort();
      atExit.dispose();
    });
    return { process, directory, adminPort: this.adminListeners.getPort(directory) };
  }

  async waitForWorkers(pid: number): Promise<void> {
    const deadlineMs = performance.now() + QUERY_TIMEOUT_MS;
    for (let own; (own = this.#findOwn(pid)) !== undefined && performance.now() < deadlineMs;) {
      if (isLive(own.directory)) return;
      await new Promise((resolve) => setTimeout(resolve, WORKERS_POLL_MS));
    }
  }

  commit(pid: number): void {
    const own = this.#findOwn(pid);
    if (own === undefined) return;
    own.isCommitted = true;
    const { request, directory, parent, relay, process } = own;
    // Otherwise the watchdog would find its admin silent if someone removed its directory.
    const pinned = pinSocketFile(getPrivateAdmin(directory).path);
    void process.exit.then(() => pinned[Symbol.dispose]());
    // First, so that a peer that sees the predecessor draining also finds the successor's list of sockets.
    this.keptSockets.commit(directory, toListenerList(request), pid);
    if (parent !== undefined) this.#drain(parent, "draining");
    sendRelayCommand(directory, "commit");
    const onProblem = (problem: string) => this.options.onFailure(directory.number, problem);
    void this.adminListeners.commit(directory, () => relay.replace(), onProblem);
    request.onCommit?.(this.adminListeners.getPort(directory));
  }

  abort(pid: number): void {
    const directory = this.#findOwn(pid)?.directory;
    if (directory === undefined) return;
    this.#drain(directory, "aborted");
    this.keptSockets.restoreAfterFailedStart(directory);
  }

  keepSockets(isWanted: boolean, report: (epoch: number | undefined) => void): void {
    this.keptSockets.setWanted(isWanted, report);
  }

  /**
   * Lists the running Envoys of all supervisors, newest first. See {@link EpochDirectories.listRunning}.
   *
   * It also replaces the relay of an Envoy that has lost both that and its supervisor, because such an Envoy blocks
   * its main thread at the next stats flush. The new relay terminates a successor that was never committed.
   */
  listEpochs(reportedEpoch?: number): readonly ObservedEpoch[] {
    const running = this.#directories.listRunning(reportedEpoch);
    for (const { directory, drainingForMs } of running) {
      if (directory !== undefined && drainingForMs === undefined) this.#ensureRelayOrReport(directory);
    }
    const directories = running.flatMap(({ directory }) => directory ?? []);
    this.adminListeners.recordPeers(directories.filter(({ path }) => !this.#own.has(path)));
    return running.map((epoch) => this.#toObserved(epoch));
  }

  async observe(): ReturnType<DrainingEpochs["observe"]> {
    for (const { directory } of this.#own.values()) if (isDraining(directory)) this.adminListeners.close(directory);
    const usages = new Map<string | undefined, EpochUsage | undefined>();
    await Promise.all(
      this.#directories.listRunning().map(async ({ directory, drainingForMs }) => {
        if (directory !== undefined && drainingForMs !== undefined) {
          usages.set(directory.path, await this.#query(directory, drainingForMs));
        }
      }),
    );
    const aborted = await Promise.all(
      this.#own.values().filter(({ directory }) => isAborted(directory)).map(queryAborted),
    );
    // List them again, because epochs may have exited in the meantime.
    const running = this.#directories.listRunning();
    this.#directories.removeDrained();
    this.#stats.forgetAllExcept(running.flatMap(({ directory }) => directory ?? []));
    const epochs = running.map((one) => ({ ...this.#toObserved(one), usage: usages.get(one.directory?.path) }));
    const accepting = epochs.filter(({ drainingForMs }) => drainingForMs === undefined);
    if (accepting.length > 0 && !accepting.some(({ isOwn }) => isOwn)) this.#stats.leaveDeltasForPeer();
    const newest = [...this.#own.values()].at(-1);
    const isMemoryShort = newest !== undefined && hasMemoryForCopyOf(newest.process.pid) === false;
    return { epochs: [...epochs, ...aborted], isMemoryShort };
  }

  signal(epoch: number, signal: ChildSignal): void {
    const directory = this.#findRunning(epoch)?.directory;
    if (directory !== undefined) signalThroughRelay(directory, signal);
  }

  async hasUdpListeners(): Promise<boolean | undefined> {
    const [newest] = this.#directories.listRunning();
    return newest && await resolveWithin(probeUdpListeners(newest), QUERY_TIMEOUT_MS);
  }

  /** Returns the counter deltas of older epochs that an Envoy has been sent so far. */
  getMergedCounters(pid: number | undefined): MergedCounters | undefined {
    const merged = pid === undefined ? undefined : this.#findOwn(pid)?.merged;
    return merged && { ...merged };
  }

  #toObserved({ directory, ...epoch }: RunningEpoch): ObservedEpoch {
    return { ...epoch, isOwn: directory !== undefined && this.#own.has(directory.path) };
  }

  #findRunning(epoch: number): RunningEpoch | undefined {
    return this.#directories.listRunning(epoch).find(({ number }) => number === epoch);
  }

  #findOwn(pid: number): OwnEnvoy | undefined {
    return this.#own.values().find(({ process }) => process.pid === pid);
  }

  /** Creates the marker file. That is the point of no return: every relay and supervisor acts on it, even after a crash. */
  #drain(directory: EpochDirectory, marker: "draining" | "aborted"): void {
    try {
      Deno.openSync(join(directory.path, marker), { write: true, create: true, mode: 0o600 }).close();
    } catch (error) {
      // A predecessor that has exited has no directory.
      if (error instanceof Deno.errors.NotFound) return;
      this.options.onFailure(directory.number, `mark it as ${marker}: ${describeError(error)}`);
    }
    this.adminListeners.close(directory);
    sendRelayCommand(directory, "drain");
  }

  async #query(directory: EpochDirectory, drainingForMs: number): Promise<EpochUsage | undefined> {
    this.#ensureRelayOrReport(directory);
    const sample = await this.#stats.sample(directory, QUERY_TIMEOUT_MS);
    if (sample === undefined) return undefined;
    const { stats, isAdminBusy, ...header } = sample;
    const usage = { ...header, ...countConnections(stats), memoryBytes: Number(stats.memoryAllocated) };
    if (usage.connections === 0 && isAdminBusy && drainingForMs < ADMIN_REQUEST_GRACE_MS) {
      return { ...usage, connections: 1, busyConnections: 1 };
    }
    if (usage.busyConnections > 0) return usage;
    // Only the kernel knows its queues, and whether a client is still waiting in a listener filter.
    const pid = this.#own.get(directory.path)?.process.pid ?? 0;
    const sockets = await readAcceptedSockets(pid, getPrivateAdmin(directory));
    if (sockets === undefined) return { ...usage, busyConnections: usage.connections };
    const uncounted = usage.connections > 0 || countsPendingSockets(stats) ? 0 : sockets.count;
    const busyConnections = Math.max(uncounted, sockets.withQueuedBytes);
    return { ...usage, connections: Math.max(usage.connections, busyConnections), busyConnections };
  }

  #prepareSockets(request: EnvoyRequest, cleanup: DisposableStack) {
    const { epoch, parent, plan: { sockets } } = request;
    try {
      // Epoch 0 serves traffic without its relay, so it starts without one rather than not at all.
      if (epoch > 0) assertExecutable(this.options.program());
      else this.#stats.reset();
      this.#directories.removeUnused();
      const parentDirectory = parent === undefined ? undefined : this.#connectParent(parent);
      const reserved = this.#reservation.acquire(epoch);
      if ("name" in reserved) return reserved;
      const directory = cleanup.adopt(this.#directories.create(epoch), (one) => this.#directories.remove(one));
      // A relative link also works in a pod that has mounted the state directory elsewhere.
      const target = parentDirectory && relative(directory.path, parentDirectory.path);
      if (target !== undefined) Deno.symlinkSync(target, join(directory.path, "parent"));
      Deno.symlinkSync(this.#findChainStart(parentDirectory), join(directory.path, "started"));
      const relay = this.#createRelay(directory);
      // The dying relay still has the admin socket, so the next Envoy must be able to share it until then.
      cleanup.defer(() => void relay.close().then(() => this.adminListeners.close(directory)));
      const obstacle = sockets && this.adminListeners.open(directory, sockets.admin);
      if (obstacle !== undefined) return obstacle;
      const accepting = parentDirectory && !isDraining(parentDirectory) ? parentDirectory : undefined;
      this.keptSockets.lend(directory, toListenerList(request), accepting);
      return { directory, parent: parentDirectory, relay, inherited: [...reserved, ...relay.envoyPeerFds] };
    } catch (error) {
      return refusal("spawn_failed", `prepare the relay of epoch ${epoch}: ${describeError(error)}`);
    }
  }

  /** Returns when the first epoch of the chain started, in Unix seconds, for Envoy's `uptime_all_epochs`. */
  #findChainStart(parent: EpochDirectory | undefined): string {
    const inherited = parent && readLink(join(parent.path, "started"));
    // An Envoy that epochd did not start has no such record. Its epoch 0 has created the shared memory.
    const segment = `/dev/shm/envoy_shared_memory_${this.#directories.baseId * 10}`;
    const created = parent && !inherited && existsSync(segment) ? Deno.statSync(segment).birthtime : undefined;
    return inherited ?? String(Math.floor((created?.getTime() || Date.now()) / 1_000));
  }

  /** Returns the directory of the parent epoch, which then has a relay, or undefined if that epoch has exited. */
  #connectParent(number: number): EpochDirectory | undefined {
    const parent = this.#findRunning(number);
    const ownPath = [...this.#own].find(([, { request }]) => request.epoch === number)?.[0];
    // A successor would start without the sockets, and both epochs would accept connections.
    if (parent === undefined && ownPath !== undefined && !listNames(ownPath).includes("rpc")) {
      throw new Error(
        `${ownPath}, the socket directory of epoch ${number}, was removed; run \`epochd restart --cold\``,
      );
    }
    if (parent === undefined) return undefined;
    const directory = parent.directory ?? this.#directories.create(number, { isForeign: true });
    this.#ensureRelay(directory);
    return directory;
  }

  /** Starts a relay for an Envoy that epochd did not start, or that has lost both its relay and its supervisor. */
  #ensureRelay(directory: EpochDirectory): void {
    if (hasRelay(directory)) return;
    const relay = this.#createRelay(directory);
    const close = () => {
      this.#adopted.delete(directory.path);
      void relay.close();
      this.#directories.remove(directory);
    };
    this.#adopted.set(directory.path, close);
    relay.start("adopted", findPidWithSocketPath(directory.socketPath), close);
  }

  #ensureRelayOrReport(directory: EpochDirectory): void {
    try {
      this.#ensureRelay(directory);
    } catch (error) {
      this.options.onFailure(directory.number, describeError(error));
    }
  }

  #createRelay(directory: EpochDirectory): RelayProcess {
    const { program, onFailure } = this.options;
    const { baseId } = this.#directories;
    return new RelayProcess({
      directory,
      baseId,
      program,
      getAdminListener: () => this.adminListeners.getDescriptor(directory),
      listKeptSockets: () => this.keptSockets.listLent(directory),
      onFailure: (why) => onFailure(directory.number, why),
    });
  }

  /** Releases the abstract names once this supervisor has no Envoy. A foreign Envoy's supervisor needs them back. */
  #releaseUnusedNames(): void {
    if (this.#own.size > 0) return;
    this.#reservation.release();
    for (const { directory, isForeign, drainingForMs } of this.#directories.listRunning()) {
      if (directory !== undefined && isForeign && drainingForMs === undefined) this.#adopted.get(directory.path)?.();
    }
  }
}

/** Counts connections in the kernel. A Stats request would take counter deltas that this Envoy still flushes itself. */
async function queryAborted({ directory, process: { pid } }: OwnEnvoy): Promise<ObservedEpoch> {
  const sockets = await readAcceptedSockets(pid, getPrivateAdmin(directory));
  const count = sockets && Math.max(sockets.count, sockets.withQueuedBytes);
  const usage = count === undefined
    ? undefined
    : { connections: count, busyConnections: count, droppedUdpPackets: 0, hasSupervisor: true };
  return { number: directory.number, abortedPid: pid, isOwn: true, usage };
}

function toListenerList({ workers, plan }: EnvoyRequest): ListenerList {
  return { workers, listeners: plan.sockets?.listeners ?? [] };
}

function assertExecutable(path: string): void {
  try {
    accessSync(path, constants.X_OK);
  } catch (cause) {
    throw new Error(`cannot run ${path}: ${describeError(cause)}`);
  }
}

/** Returns the pid of this user's Envoy that was started with this `--socket-path`, or 0 if none is visible. */
function findPidWithSocketPath(socketPath: string): number {
  if (socketPath.startsWith("@")) return 0;
  const isEnvoy = (pid: string) => {
    try {
      return Deno.readTextFileSync(`/proc/${pid}/cmdline`).includes(`\0--socket-path\0${socketPath}\0`) &&
        Deno.readTextFileSync(`/proc/${pid}/status`).includes(`\nUid:\t${Deno.uid()}\t`);
    } catch {
      return false;
    }
  };
  return Number(listNames("/proc").find((name) => /^\d+$/.test(name) && isEnvoy(name)) ?? 0);
}
