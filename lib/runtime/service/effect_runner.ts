import type { Effect, PreflightRequest } from "../../core/model/effect.ts";
import type { EventData } from "../../core/model/event.ts";
import { refusal } from "../../core/model/refusal.ts";
import type {
  Admin,
  ChildProcess,
  Clock,
  Contents,
  DrainingEpochs,
  Handoffs,
  PlanStore,
  PodState,
  Preflight,
  PreflightOutcome,
  Processes,
  ReadyMarker,
  SharedMemorySegment,
  Stats,
  SuccessorCheck,
  VitalsReader,
} from "./ports.ts";
import type { Timers } from "./timers.ts";
import { describeError } from "../../base/errors.ts";
import { formatAddress } from "../../base/address.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";

export interface ServicePorts {
  readonly processes: Processes;
  readonly admin: Admin;
  readonly stats: Stats;
  readonly vitals: VitalsReader;
  readonly preflight: Preflight;
  readonly segment: SharedMemorySegment;
  readonly draining: DrainingEpochs;
  readonly handoffs: Handoffs;
  readonly successorCheck: SuccessorCheck;
  /** Writes the file that signals readiness. Absent if no such file is configured. */
  readonly marker: ReadyMarker | undefined;
  readonly contents: Contents;
  readonly plans: PlanStore;
  /** Coordinates with supervisors in other pods. Absent if the base id is not shared with other supervisors. */
  readonly pods: PodState | undefined;
  /**
   * Copies, from another supervisor's running Envoy, the settings that must be the same for all epochs of a base id.
   */
  readonly adopt: (adopted: { readonly concurrency?: number }) => void;
}

/**
 * Performs the side effects that the state machine requests, through the I/O interfaces (ports) and without blocking.
 * Submits each result back as an event.
 */
export class EffectRunner {
  readonly #children = new Map<number, { readonly process: ChildProcess; readonly admin: AdminAddress }>();
  readonly #preflights = new Map<number, AbortController>();
  /**
   * Queries in flight, keyed by the kind of query and the Envoy process that it is about. The value is the next query
   * to run, if one arrived in the meantime.
   */
  readonly #queriesInFlight = new Map<string, (() => Promise<void>) | undefined>();
  /** Sequence numbers of the queries for UDP listeners. The one after a commit can outlast the next preflight's. */
  readonly #udpQueries = { started: 0, reported: 0 };
  #backgroundCheck: AbortController | undefined;
  #isMarkerWritten: Promise<boolean> | undefined;

  constructor(
    readonly ports: ServicePorts,
    readonly clock: Clock,
    readonly timers: Timers,
    readonly submit: (event: EventData) => void,
    /** Reports an unexpected exception. Ports return expected failures as values, so a rejection is a bug. */
    readonly onBug: (where: string, error: unknown) => void,
  ) {}

  startEffect(effect: Effect): void {
    switch (effect.kind) {
      case "preflight":
        return void this.#runPreflight(effect);
      case "check_plan":
        return void this.#checkInBackground(effect);
      case "cancel_preflight":
        this.#preflights.get(effect.attempt)?.abort();
        return;
      case "spawn":
        return this.#spawnEnvoy(effect);
      case "signal":
        this.#children.get(effect.attempt)?.process.signal(effect.signal);
        return;
      case "check_successor":
        return this.#checkSuccessor(effect);
      case "commit":
      case "abort":
        return this.#commitOrAbort(effect);
      case "keep_sockets":
        return this.ports.handoffs.keepSockets(
          effect.isWanted,
          (epoch) => this.submit({ kind: "sockets_kept", epoch }),
        );
      case "query_identity": {
        const { attempt, admin } = effect;
        return this.#runQueryOrReplaceQueuedOne(`identity ${attempt}`, async () => {
          const sentAtMs = this.clock.nowMs();
          const response = await this.ports.admin.queryIdentity(admin, this.#getEnvoyPid(attempt));
          this.submit({ kind: "identity", attempt, sentAtMs, response });
        });
      }
      case "query_inventory": {
        const { attempt, admin, ageMs, isThorough } = effect;
        // Run one query for Envoy's listeners and clusters at a time. With thousands of listeners, the response is
        // large and slow.
        return this.#runQueryOrReplaceQueuedOne(`inventory ${attempt}`, async () => {
          const sentAtMs = this.clock.nowMs();
          const inventory = await this.ports.admin.queryLoadedResources(admin, this.#getEnvoyPid(attempt), {
            ageMs,
            isThorough,
          });
          this.submit({ kind: "inventory", attempt, sentAtMs, inventory });
        });
      }
      case "signal_peer_epoch":
        return this.ports.draining.signal(effect.epoch, effect.signal);
      case "query_draining":
        return this.#runQueryOrReplaceQueuedOne(effect.kind, async () => {
          const sentAtMs = this.clock.nowMs();
          this.submit({ kind: "draining_observed", sentAtMs, ...await this.ports.draining.observe() });
        });
      case "query_udp_listeners":
        return this.#runQueryOrReplaceQueuedOne(effect.kind, () => this.#queryUdpListeners());
      case "query_traffic": {
        const { attempt, admin } = effect;
        return this.#runQueryOrReplaceQueuedOne(`traffic ${attempt}`, async () => {
          const sentAtMs = this.clock.nowMs();
          const traffic = await this.ports.stats.queryTraffic(admin, this.#getEnvoyPid(attempt));
          this.submit({ kind: "traffic", attempt, sentAtMs, traffic });
        });
      }
      case "query_connections": {
        const { attempt } = effect;
        return this.#submitResultAsEvent(
          effect.kind,
          this.ports.stats.queryConnections(effect.admin, this.#getEnvoyPid(attempt)),
          (connections) => ({ kind: "connections", attempt, connections }),
        );
      }
      case "query_vitals": {
        const { attempt, admin } = effect;
        return this.#runQueryOrReplaceQueuedOne(`vitals ${attempt}`, async () => {
          const pid = this.#getEnvoyPid(attempt);
          if (pid === undefined) return;
          const sentAtMs = this.clock.nowMs();
          const vitals = await this.ports.vitals.read(pid, admin, effect);
          this.submit({ kind: "vitals", attempt, sentAtMs, ...vitals });
        });
      }
      case "drain": {
        const { attempt } = effect;
        return this.#submitResultAsEvent(
          effect.kind,
          this.ports.admin.drain(effect.admin, effect.form, this.#getEnvoyPid(attempt)),
          ({ ok, detail }) => ({ kind: "drain_result", attempt, ok, detail }),
        );
      }
      case "repair_segment": {
        const { attempt } = effect;
        return this.#submitResultAsEvent(
          effect.kind,
          this.ports.segment.clearInitializingFlag(),
          (outcome) => ({ kind: "segment_repaired", attempt, outcome }),
        );
      }
      case "adopt":
        return this.ports.adopt(effect);
      case "take_handoff_lock":
      case "release_handoff_lock":
      case "request_slot_stop":
      case "observe_peers":
      case "publish":
        return this.#startCrossSupervisorEffect(effect);
      case "write_marker": {
        const written = this.ports.marker?.write(effect.epoch);
        if (written === undefined) return;
        this.#isMarkerWritten = written.then((problem) => problem === undefined, () => false);
        return this.#submitResultAsEvent(effect.kind, written, (problem) => ({ kind: "marker", problem }));
      }
      case "remove_marker":
        if (this.ports.marker === undefined) return;
        return this.#submitResultAsEvent(
          effect.kind,
          this.ports.marker.remove(),
          (problem) => ({ kind: "marker", problem }),
        );
      case "keep_content": {
        const pid = this.#getEnvoyPid(effect.attempt);
        if (pid === undefined) return;
        this.ports.contents.keep(effect.plan, pid, effect.version).catch((error) => this.onBug(effect.kind, error));
        return;
      }
      case "save_overrides":
        this.ports.plans.saveOverrides(effect.overrides).catch((error) => this.onBug(effect.kind, error));
        return;
      case "save_last_good":
        this.ports.plans.saveLastGood(effect.plan).catch((error) => this.onBug(effect.kind, error));
        return;
      case "set_timer":
        return this.timers.set(effect.name, effect.afterMs);
      case "clear_timer":
        return this.timers.clear(effect.name);
    }
  }

  #startCrossSupervisorEffect(
    effect: Extract<
      Effect,
      {
        kind:
          | "take_handoff_lock"
          | "release_handoff_lock"
          | "request_slot_stop"
          | "observe_peers"
          | "publish";
      }
    >,
  ): void {
    const { pods } = this.ports;
    if (pods === undefined) return;
    switch (effect.kind) {
      case "release_handoff_lock":
        return pods.releaseHandoffLock();
      case "request_slot_stop":
        pods.requestColdTakeover(effect.isRequested).catch((error) => this.onBug(effect.kind, error));
        return;
      case "take_handoff_lock": {
        const { attempt, waitMs } = effect;
        return this.#submitResultAsEvent(effect.kind, pods.takeHandoffLock(waitMs), ({ taken, problem }) => ({
          kind: "handoff_lock",
          attempt,
          taken,
          problem,
        }));
      }
      case "publish": {
        const { kind, ...state } = effect;
        return this.#submitResultAsEvent(
          kind,
          pods.writeHeartbeatAndOwner(state, this.#isMarkerWritten),
          (problem) => ({ kind: "published", problem }),
        );
      }
      case "observe_peers": {
        const sentAtMs = this.clock.nowMs();
        const { kind, ...question } = effect;
        return this.#submitResultAsEvent(
          kind,
          pods.observePeers(question),
          (observation) => ({ kind: "peers_observed", sentAtMs, observation }),
        );
      }
    }
  }

  /**
   * Returns the PID of the Envoy that was spawned for this start attempt, or undefined if that Envoy is not a child of
   * this supervisor.
   */
  #getEnvoyPid(attemptId: number): number | undefined {
    return this.#children.get(attemptId)?.process.pid;
  }

  /**
   * Runs at most one query per key at a time, so that polling does not pile up requests on a slow Envoy. Of the queries
   * that arrive in the meantime, only the last one runs.
   */
  #runQueryOrReplaceQueuedOne(queryKey: string, run: () => Promise<void>): void {
    if (this.#queriesInFlight.has(queryKey)) return void this.#queriesInFlight.set(queryKey, run);
    this.#queriesInFlight.set(queryKey, undefined);
    run().catch((error) => this.onBug(queryKey, error)).finally(() => {
      const next = this.#queriesInFlight.get(queryKey);
      this.#queriesInFlight.delete(queryKey);
      if (next !== undefined) this.#runQueryOrReplaceQueuedOne(queryKey, next);
    });
  }

  #submitResultAsEvent<T>(effectName: string, promise: Promise<T>, toEvent: (value: T) => EventData): void {
    promise.then((value) => this.submit(toEvent(value)), (error) => this.onBug(effectName, error));
  }

  #checkSuccessor({ attempt, admin, predecessor, carriesOver }: Extract<Effect, { kind: "check_successor" }>): void {
    const pid = this.#getEnvoyPid(attempt);
    if (pid === undefined) return;
    const { handoffs, successorCheck } = this.ports;
    const [before, after] = [{ admin: predecessor, pid: this.#findPidOfAdmin(predecessor) }, { admin, pid }];
    const check = async () => {
      const [result] = await Promise.all([successorCheck.compare(before, after), handoffs.waitForWorkers(pid)]);
      if (carriesOver === undefined || result.kind === "unresponsive") return { result };
      const carried = await successorCheck.carryAdminState(before, after, carriesOver.adminLayer);
      return carried.kind === "carried" ? { result, adminState: carried } : { result: carried };
    };
    const checked = check().catch((error) => {
      this.onBug("check_successor", error);
      return {
        result: { kind: "unknown", why: "the check threw an exception, see the bug event in the log" },
      } as const;
    });
    this.#submitResultAsEvent(
      "check_successor",
      checked,
      (outcome) => ({ kind: "successor_checked", attempt, ...outcome }),
    );
  }

  #findPidOfAdmin(admin: AdminAddress): number | undefined {
    return this.#children.values().find((child) => formatAddress(child.admin) === formatAddress(admin))?.process.pid;
  }

  #commitOrAbort(effect: Extract<Effect, { kind: "commit" | "abort" }>): void {
    const pid = this.#getEnvoyPid(effect.attempt);
    if (pid === undefined) return;
    if (effect.kind === "commit") return this.ports.handoffs.commit(pid);
    this.ports.handoffs.abort(pid);
    // With a failed health check, Envoy closes every HTTP connection after its next response.
    this.ports.admin.drain(effect.admin, "fail_health", pid).catch((error) => this.onBug(effect.kind, error));
  }

  async #runPreflight({ kind: _, attempt, ...request }: Extract<Effect, { kind: "preflight" }>): Promise<void> {
    const abort = new AbortController();
    this.#preflights.set(attempt, abort);
    // The successor's flags depend on the UDP listeners, so that result must arrive first.
    const udp = this.#queryUdpListeners().catch((error) => this.onBug("query_udp_listeners", error));
    const [outcome] = await Promise.all([this.#check(request, abort.signal), udp]);
    this.#preflights.delete(attempt);
    this.submit(
      outcome.kind === "passed"
        ? { ...outcome, kind: "preflight_passed", attempt }
        : { ...outcome, kind: "preflight_refused", attempt },
    );
  }

  async #checkInBackground({ kind: _, ...request }: Extract<Effect, { kind: "check_plan" }>): Promise<void> {
    this.cancelBackgroundCheck();
    const { signal } = this.#backgroundCheck = new AbortController();
    const outcome = await this.#check(request, signal);
    const refusal = outcome.kind === "refused" ? outcome.refusal : undefined;
    if (!signal.aborted) this.submit({ kind: "plan_checked", plan: request.plan, refusal });
  }

  cancelBackgroundCheck(): void {
    this.#backgroundCheck?.abort();
  }

  #check(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome> {
    return this.ports.preflight.run(request, signal).catch((error) => {
      this.onBug("preflight", error);
      const detail = `preflight threw an exception, see the bug event in the log: ${describeError(error)}`;
      return { kind: "refused", refusal: refusal("internal_error", detail) };
    });
  }

  async #queryUdpListeners(): Promise<void> {
    const query = ++this.#udpQueries.started;
    const isPresent = await this.ports.draining.hasUdpListeners();
    if (query < this.#udpQueries.reported) return;
    this.#udpQueries.reported = query;
    this.submit({ kind: "udp_listeners", isPresent });
  }

  #spawnEnvoy({ kind: _, attempt, ...request }: Extract<Effect, { kind: "spawn" }>): void {
    const spawned = this.ports.processes.spawn(request);
    if (spawned.kind === "failed") return this.submit({ kind: "spawn_failed", attempt, refusal: spawned.refusal });
    const { process, admin, publicAdmin } = spawned;
    this.#children.set(attempt, { process, admin });
    this.submit({ kind: "spawned", attempt, pid: process.pid, admin, publicAdmin });
    process.exit.then((exit) => {
      this.#children.delete(attempt);
      this.submit({ kind: "child_exited", attempt, exit });
    });
  }
}
