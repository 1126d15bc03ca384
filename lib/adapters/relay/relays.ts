/**
 * Gives each Envoy of a service its socket directory and its relay, and observes the draining epochs through theirs.
 *
 * @module
 */

import { accessSync, constants } from "node:fs";
import { join, relative } from "node:path";
import { describeError } from "../../base/errors.ts";
import { resolveWithin } from "../../base/resolve_within.ts";
import type { EpochUsage, ObservedEpoch } from "../../core/model/draining.ts";
import type { ChildSignal } from "../../core/model/effect.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { ChildProcess, DrainingEpochs, SpawnRequest } from "../../runtime/service/ports.ts";
import { readAcceptedSockets } from "../sockets/listening_sockets.ts";
import { hasMemoryForCopyOf } from "../system/memory.ts";
import { withInheritableCopies } from "../system/unix_socket_names.ts";
import { BaseIdReservation } from "./base_id_reservation.ts";
import { countConnections, countsPendingSockets } from "./connection_usage.ts";
import {
  type EpochDirectories,
  type EpochDirectory,
  hasRelay,
  listNames,
  type RunningEpoch,
} from "./epoch_directories.ts";
import { EpochStats } from "./epoch_stats.ts";
import { encodeDrainListenersRequest } from "./protocol.ts";
import { sendRelayRequest, signalThroughRelay, supplyStats } from "./relay_client.ts";
import { RelayProcess } from "./relay_process.ts";
import { probeUdpListeners } from "./udp_listeners.ts";

/** How long a poll or a probe waits for an Envoy. A hung one must not delay the decisions about the others. */
const QUERY_TIMEOUT_MS = 2_000;

export interface RelaysOptions {
  readonly directories: EpochDirectories;
  /** Returns the path of epochd-relay. */
  readonly program: () => string;
  /** Called when the relay of an epoch has died or cannot be started. */
  readonly onFailure: (epoch: number, problem: string) => void;
  /** Whether the exported Prometheus counters still have to be carried over from this epoch's predecessor. */
  readonly awaitsCarryOver?: (epoch: number) => boolean;
}

/** An Envoy that this supervisor has started and not yet reaped. */
interface OwnEnvoy {
  readonly request: SpawnRequest;
  readonly process: ChildProcess;
  /** True until it has sent Terminate. Until then it merges the statistics of older epochs at each flush. */
  isMergingStats: boolean;
}

/** The relays of one service. */
export class Relays implements DrainingEpochs {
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
  }

  /**
   * Prepares the sockets of a new Envoy, calls `spawn` with its `--socket-path`, and runs its relay until it exits.
   *
   * @throws What `spawn` throws.
   */
  startEnvoy(request: SpawnRequest, spawn: (socketPath: string) => ChildProcess): ChildProcess | Refusal {
    const { epoch } = request;
    using cleanup = new DisposableStack();
    cleanup.defer(() => this.#releaseUnusedNames());
    const prepared = this.#prepareSockets(request, cleanup);
    if ("name" in prepared) return prepared;
    const { directory, relay, inherited } = prepared;
    const process = withInheritableCopies(inherited, () => spawn(directory.socketPath));
    relay.start("spawned", process.pid);
    const envoy = { request, process, isMergingStats: epoch > 0 };
    this.#own.set(directory.path, envoy);
    const exited = new AbortController();
    const onTerminate = () => envoy.isMergingStats = false;
    const supplier = this.#stats.createSupplier(epoch, onTerminate, () => this.#awaitsCarryOver(epoch));
    void supplyStats(directory, supplier, exited.signal);
    const atExit = cleanup.move();
    void process.exit.then(() => {
      this.#own.delete(directory.path);
      exited.abort();
      atExit.dispose();
    });
    return process;
  }

  /**
   * Lists the running Envoys of all supervisors, newest first. See {@link EpochDirectories.listRunning}.
   *
   * It also replaces the relay of a serving Envoy that has lost both that and its supervisor, because such an Envoy
   * blocks its main thread, and with it the admin interface, at the next stats flush.
   */
  listEpochs(reportedEpoch?: number): readonly ObservedEpoch[] {
    const running = this.#directories.listRunning(reportedEpoch);
    // A newer one may be initializing, and would continue without its predecessor's listen sockets.
    const serving = running.findLast(({ drainingForMs }) => drainingForMs === undefined)?.directory;
    if (serving !== undefined) this.#ensureRelayOrReport(serving);
    return running.map((epoch) => this.#toObserved(epoch));
  }

  async observe(): ReturnType<DrainingEpochs["observe"]> {
    await this.#drainSkippedEpochs();
    const usages = new Map<string | undefined, EpochUsage | undefined>();
    await Promise.all(
      this.#directories.listRunning().map(async ({ directory, drainingForMs }) => {
        if (directory !== undefined && drainingForMs !== undefined) {
          usages.set(directory.path, await this.#query(directory));
        }
      }),
    );
    // List them again, because epochs may have exited in the meantime.
    const running = this.#directories.listRunning();
    this.#directories.removeDrained();
    this.#stats.forgetAllExcept(running.flatMap(({ directory }) => directory ?? []));
    const epochs = running.map((one) => ({ ...this.#toObserved(one), usage: usages.get(one.directory?.path) }));
    const accepting = epochs.filter(({ drainingForMs }) => drainingForMs === undefined);
    if (accepting.length > 0 && !accepting.some(({ isOwn }) => isOwn)) this.#stats.leaveDeltasForPeer();
    const newest = [...this.#own.values()].at(-1);
    return { epochs, isMemoryShort: newest !== undefined && hasMemoryForCopyOf(newest.process.pid) === false };
  }

  signal(epoch: number, signal: ChildSignal): void {
    const directory = this.#findRunning(epoch)?.directory;
    if (directory !== undefined) signalThroughRelay(directory, signal);
  }

  async hasUdpListeners(): Promise<boolean | undefined> {
    const [newest] = this.#directories.listRunning();
    return newest && await resolveWithin(probeUdpListeners(newest), QUERY_TIMEOUT_MS);
  }

  mayMergeCounters(): boolean {
    if (![...this.#own.values()].some(({ isMergingStats }) => isMergingStats)) return false;
    return this.#stats.hasCounterDeltas || this.#directories.listRunning().length > 1;
  }

  #toObserved({ directory, ...epoch }: RunningEpoch): ObservedEpoch {
    return { ...epoch, isOwn: directory !== undefined && this.#own.has(directory.path) };
  }

  #awaitsCarryOver(epoch: number): boolean {
    const isOwn = this.#own.values().some(({ request }) => request.epoch === epoch);
    return isOwn && this.options.awaitsCarryOver?.(epoch) === true;
  }

  #findRunning(epoch: number): RunningEpoch | undefined {
    return this.#directories.listRunning(epoch).find(({ number }) => number === epoch);
  }

  /**
   * Drains the epochs that still accept connections although a newer one is draining. DrainListeners is lost if a relay
   * and its supervisor are both killed while it is on its way.
   */
  async #drainSkippedEpochs(): Promise<void> {
    const running = this.#directories.listRunning();
    const newestDraining = running.find(({ drainingForMs }) => drainingForMs !== undefined)?.number ?? 0;
    for (const { number, directory, drainingForMs } of running) {
      if (directory === undefined || drainingForMs !== undefined || number >= newestDraining) continue;
      this.#ensureRelayOrReport(directory);
      await resolveWithin(sendRelayRequest(directory, encodeDrainListenersRequest()).catch(() => {}), QUERY_TIMEOUT_MS);
    }
  }

  async #query(directory: EpochDirectory): Promise<EpochUsage | undefined> {
    this.#ensureRelayOrReport(directory);
    // An epoch that is reported as empty is terminated, so let its final scrape finish first.
    if (this.#awaitsCarryOver(directory.number + 1)) return undefined;
    const sample = await this.#stats.sample(directory, QUERY_TIMEOUT_MS);
    if (sample === undefined) return undefined;
    const { stats, ...header } = sample;
    const usage = { ...header, ...countConnections(stats), memoryBytes: Number(stats.memoryAllocated) };
    const own = this.#own.get(directory.path);
    if (usage.connections > 0 || own === undefined || countsPendingSockets(stats)) return usage;
    // Only the kernel can tell whether a client is still waiting in a listener filter.
    const sockets = await readAcceptedSockets(own.process.pid, own.request.plan.admin);
    return sockets === undefined ? usage : { ...usage, connections: sockets.count, busyConnections: sockets.count };
  }

  #prepareSockets({ epoch, parent }: SpawnRequest, cleanup: DisposableStack) {
    try {
      // Epoch 0 needs its relay only for the next handoff, so it starts without one rather than not at all.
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
      const relay = cleanup.adopt(this.#createRelay(directory), (one) => one.close());
      return { directory, relay, inherited: [...reserved, ...relay.envoyPeerFds] };
    } catch (error) {
      return refusal("spawn_failed", `prepare the relay of epoch ${epoch}: ${describeError(error)}`);
    }
  }

  /** Returns the directory of the parent epoch, which then has a relay, or undefined if that epoch has exited. */
  #connectParent(number: number): EpochDirectory | undefined {
    const parent = this.#findRunning(number);
    const ownPath = [...this.#own].find(([, { request }]) => request.epoch === number)?.[0];
    // A successor would start without the sockets, and both epochs would accept connections.
    if (parent === undefined && ownPath !== undefined && !listNames(ownPath).includes("rpc")) {
      throw new Error(
        `${ownPath}, the socket directory of epoch ${number}, was removed; run \`epochd restart --drained\``,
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
      relay.close();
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
    return new RelayProcess({ directory, baseId, program, onFailure: (why) => onFailure(directory.number, why) });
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
