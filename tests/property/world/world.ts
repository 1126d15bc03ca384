/**
 * Runs the core in a simulated environment: performs its effects, feeds the results back as events, and records a
 * trace. The tests assert on the trace and on the recorded `violations`.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Approvals } from "../../../lib/core/model/gate.ts";
import type {
  Event,
  EventData,
  TimerName,
  Trigger,
  TriggerSource,
  WatchedFile,
} from "../../../lib/core/model/event.ts";
import type { Fact } from "../../../lib/core/model/fact.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { Scheduler } from "./scheduler.ts";
import { Responder } from "./responder.ts";
import { type Content, SimulatedFiles, simulatePreflight } from "./contents.ts";
import { type Behaviour, type Envoy, Envoys } from "./envoys.ts";
import { SimulatedKeptSockets } from "./kept_sockets.ts";
import { Random } from "./random.ts";
import { VirtualTimers } from "./virtual_timers.ts";

/** One call of `transition` in a simulation, with its input, its output and the state of the simulated world. */
export interface TraceStep {
  readonly event: Event;
  readonly before: State;
  readonly after: State;
  readonly effects: readonly Effect[];
  readonly facts: readonly Fact[];
  /** Timers that are running after the step. */
  readonly timers: ReadonlySet<TimerName>;
  /** Number of queries that are still pending after the step. */
  readonly pendingQueries: number;
  /** Ids (`attempt`) of the Envoy processes that were running during the step. */
  readonly living: ReadonlySet<number>;
  /** Ids (`attempt`) of the running Envoy processes that accept connections. */
  readonly accepting: ReadonlySet<number>;
  /** Whether the supervisor holds copies of listen sockets after the step. */
  readonly holdsSockets: boolean;
}

/** A violation of an invariant that only the simulation can observe, such as signalling the wrong Envoy. */
export interface Violation {
  readonly rule: string;
  readonly detail: string;
  readonly atMs: number;
}

function isAccepting({ state, frozen, draining }: Envoy): boolean {
  return state === "live" && frozen === "no" && !draining;
}

/** Whether a LIVE successor is being compared with its predecessor. */
export function isBeingChecked({ phase }: State): boolean {
  return "step" in phase && phase.step.kind === "initialising" && phase.step.lastResponse?.state === "LIVE";
}

export class SupervisorSimulation {
  readonly scheduler = new Scheduler();
  readonly envoys: Envoys;
  readonly responder: Responder;
  readonly keptSockets: SimulatedKeptSockets;
  readonly trace: TraceStep[] = [];
  readonly violations: Violation[] = [];
  state: State = initialState;
  markerWorks = true;
  repairWorks = true;
  readonly #random: Random;
  readonly #timers: VirtualTimers;
  readonly contents = new SimulatedFiles();
  readonly #snapshots = new Set<string>();
  #keptBinaries: readonly string[] = [];
  readonly #cancelled = new Set<number>();
  readonly #eventQueue: EventData[] = [];
  #isStepping = false;

  constructor(
    readonly settings: Settings,
    seed: number,
    readonly keepsTrace = true,
    approvals: Approvals | undefined = undefined,
  ) {
    this.#random = new Random(seed);
    this.#timers = new VirtualTimers(this.scheduler, (name) => this.submitEvent({ kind: "timer", name }));
    // Sometimes simulate an unreadable /proc, where epochd cannot tell which process is listening.
    const seesSockets = this.#random.chance(0.8);
    this.keptSockets = new SimulatedKeptSockets(this.scheduler, this.#random, (event) => this.submitEvent(event));
    this.envoys = new Envoys(
      this.scheduler,
      this.#random,
      ({ attempt, isCommitted, succeededAtMs }, exit) => {
        if (isCommitted && succeededAtMs === undefined) this.keptSockets.setServingEpoch(undefined);
        this.responder.scheduleAfterRandomDelay(0, 20, () => this.submitEvent({ kind: "child_exited", attempt, exit }));
      },
      (rule, detail) => this.#recordViolation(rule, detail),
    );
    this.responder = new Responder(
      this.envoys,
      this.#random,
      seesSockets,
      (event) => this.submitEvent(event),
    );
    this.#notifyCoreOfFileContent("bootstrap");
    this.#notifyCoreOfFileContent("binary");
    if (approvals !== undefined) this.submitEvent({ kind: "approvals", approvals });
    this.submitEvent({ kind: "start" });
  }

  get hasEnded(): boolean {
    return this.state.phase.kind === "ended";
  }

  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  runFor(ms: number): void {
    const untilMs = this.scheduler.nowMs + ms;
    while (this.scheduler.runNextTaskDueBy(untilMs)) { /* run all tasks that are due */ }
  }

  submitEvent(event: EventData): void {
    this.#eventQueue.push(event);
    if (this.#isStepping) return;
    this.#isStepping = true;
    for (let next = this.#eventQueue.shift(); next !== undefined; next = this.#eventQueue.shift()) {
      this.#processEvent(next);
    }
    this.#isStepping = false;
  }

  triggerRestart(source: TriggerSource, requests: readonly string[] = [], options: Partial<Trigger> = {}): void {
    const trigger = { source, requests, when: "always", force: false, jitter: 0, ...options } as const;
    this.submitEvent({ kind: "trigger", trigger });
  }

  /** Simulates `epochd rollback` to the plan that served before the newest one, without a switch of the binary store. */
  rollBack(request: string): void {
    const served = this.envoys.all.filter(({ isCommitted }) => isCommitted).map(({ plan }) => plan);
    const plan = served.findLast(({ key }) => key !== served.at(-1)?.key) ?? served.at(-1);
    if (plan === undefined || plan.isBinaryStored || served.at(-1)?.isBinaryStored) return;
    const { bootstrap, binary } = this.contents.current;
    const rollbackTo = {
      snapshot: plan.bootstrapDigest,
      binary: { digest: plan.binaryDigest, path: plan.binaryPath },
      fileDigests: { bootstrap: bootstrap.digest, binary: binary.digest },
    };
    this.triggerRestart("rollback", [request], { rollbackTo });
  }

  editFile(subject: WatchedFile, digest: string, behaviour: Behaviour): void {
    this.#setFileContent(subject, { digest, behaviour, usable: true });
  }

  makeFileUnusable(subject: WatchedFile): void {
    this.#setFileContent(subject, { ...this.contents.current[subject], usable: false });
  }

  /** Pushes a binary. As in the runtime, the push is ignored if the previous one is unfinished or no epoch serves. */
  pushBinary(digest: string, behaviour: Behaviour, request: string): void {
    const { phase, switched } = this.state;
    const canRequest = switched === undefined || switched.kind === "on_probation";
    if (!canRequest || (phase.kind !== "serving" && phase.kind !== "replacing")) return;
    this.contents.pushBinary({ digest, behaviour, usable: true });
    this.#notifyCoreOfFileContent("binary");
    this.triggerRestart("push", [request], { isBinarySwitch: true });
  }

  #setFileContent(subject: WatchedFile, content: Content): void {
    this.contents.setFileContent(subject, content);
    this.#notifyCoreOfFileContent(subject);
  }

  requestStop(): void {
    this.submitEvent({ kind: "stop", source: "SIGTERM" });
  }

  #processEvent(data: EventData): void {
    if (this.hasEnded) return;
    const event = { ...data, atMs: this.scheduler.nowMs };
    const before = this.state;
    const { state, effects, facts } = transition(before, event, this.settings);
    this.state = state;
    for (const effect of effects) this.#performEffect(effect);
    for (const name of this.#timers.unexpectedTimers(state)) {
      this.#recordViolation("stray_timer", `${name} in ${state.phase.kind}`);
    }
    if (!this.keepsTrace) return;
    const living = this.envoys.living;
    this.trace.push({
      event,
      before,
      after: state,
      effects,
      facts,
      timers: this.#timers.names,
      pendingQueries: this.responder.pending,
      living: new Set(living.map(({ attempt }) => attempt)),
      accepting: new Set(living.filter(isAccepting).map(({ attempt }) => attempt)),
      holdsSockets: this.keptSockets.epoch !== undefined,
    });
  }

  #performEffect(effect: Effect): void {
    switch (effect.kind) {
      case "preflight":
        return this.#simulatePreflightEffect(effect);
      case "cancel_preflight":
        this.#cancelled.add(effect.attempt);
        return;
      case "spawn":
        return this.#spawnEnvoy(effect);
      case "signal": {
        const envoy = this.envoys.findByAttemptId(effect.attempt);
        if (envoy === undefined) return this.#recordViolation("signal_to_no_envoy", `attempt ${effect.attempt}`);
        return this.envoys.signal(envoy, effect.signal, "core");
      }
      case "commit": {
        const envoy = this.envoys.findByAttemptId(effect.attempt)!;
        this.envoys.commit(envoy);
        return this.keptSockets.setServingEpoch(envoy.state === "dead" ? undefined : envoy.epoch);
      }
      case "abort":
        return this.envoys.abort(this.envoys.findByAttemptId(effect.attempt)!);
      case "keep_sockets":
        return this.keptSockets.setWanted(effect.isWanted);
      case "check_successor":
      case "query_identity":
      case "query_inventory":
      case "query_traffic":
      case "query_connections":
      case "query_vitals":
      case "drain":
        return this.responder.respondTo(effect);
      case "repair_segment": {
        const { attempt } = effect;
        return this.responder.respondAfter(1, 25, () => {
          if (!this.repairWorks) {
            return this.submitEvent({
              kind: "segment_repaired",
              attempt,
              outcome: { kind: "failed", detail: "EACCES" },
            });
          }
          const outcome = { kind: this.envoys.clearInitializingFlag() ? "cleared" : "clean" } as const;
          this.submitEvent({ kind: "segment_repaired", attempt, outcome });
        });
      }
      case "query_draining":
        return this.responder.pollDrainingEpochs();
      case "query_udp_listeners":
        return this.responder.respondAfter(1, 30, () => this.responder.probeUdpListeners());
      case "signal_peer_epoch":
        return this.#recordViolation("signal_to_no_envoy", `epoch ${effect.epoch} of a peer`);
      case "write_marker":
      case "remove_marker":
        return this.responder.respondAfter(0, 10, () => {
          this.submitEvent({ kind: "marker", problem: this.markerWorks ? undefined : "ENOSPC" });
        });
      case "prune_snapshots":
        for (const digest of this.#snapshots) if (!effect.keepDigests.includes(digest)) this.#snapshots.delete(digest);
        return;
      case "keep_binary":
        this.#keptBinaries = [...this.#keptBinaries, effect.digest].filter((one) => effect.keepDigests.includes(one));
        return;
      case "keep_links":
      case "undo_links": {
        const write = this.contents.queueBinarySymlinkUpdate(effect);
        return this.responder.respondAfter(1, 100, () => {
          write();
          this.#notifyCoreOfFileContent("binary");
          this.submitEvent({ kind: "links_written" });
        });
      }
      case "save_last_good":
        return;
      case "set_timer":
        return this.#timers.set(effect.name, effect.afterMs);
      case "clear_timer":
        return this.#timers.clear(effect.name);
    }
  }

  #simulatePreflightEffect(effect: Extract<Effect, { kind: "preflight" }>): void {
    const { attempt, depth, snapshot, binary, insteadOf } = effect;
    const random = this.#random;
    if (insteadOf !== undefined) this.#checkFilesAreKept(snapshot, binary?.digest);
    // Read the files partway through the preflight. A later edit arrives as a separate event.
    this.responder.respondAfter(1, 150, () => {
      const now = this.contents.read(effect);
      this.responder.probeUdpListeners();
      this.responder.respondAfter(1, 250, () => {
        // A cancelled preflight sometimes still delivers its result.
        if (this.#cancelled.has(attempt) && random.chance(0.7)) return;
        const result = simulatePreflight(now, depth);
        if (result.kind === "refused") return this.submitEvent({ ...result, kind: "preflight_refused", attempt });
        this.#snapshots.add(now.bootstrap.digest);
        this.submitEvent({ ...result, kind: "preflight_passed", attempt, cached: random.chance(0.5) });
      });
    });
  }

  #checkFilesAreKept(snapshot: string | undefined, binary: string | undefined): void {
    if (snapshot !== undefined && !this.#snapshots.has(snapshot)) this.#recordViolation("snapshot_gone", snapshot);
    if (binary !== undefined && !this.#keptBinaries.includes(binary)) this.#recordViolation("binary_gone", binary);
  }

  #spawnEnvoy(request: Extract<Effect, { kind: "spawn" }>): void {
    const { attempt, epoch, plan } = request;
    const hasServed = this.envoys.all.some((envoy) => envoy.isCommitted && envoy.plan === plan);
    this.#checkFilesAreKept(plan.bootstrapDigest, hasServed ? plan.binaryDigest : undefined);
    if (this.contents.rolledBack.has(plan.binaryDigest)) this.#recordViolation("undone_started", plan.binaryDigest);
    const behaviour = this.contents.envoyBehaviourFor(plan);
    if (behaviour === "not_spawned") {
      return this.submitEvent({ kind: "spawn_failed", attempt, refusal: refusal("spawn_failed", "ENOEXEC") });
    }
    const other = this.envoys.chain.find(({ isCommitted }) => !isCommitted);
    if (other !== undefined) {
      this.#recordViolation("two_children", `epoch ${epoch} was spawned while epoch ${other.epoch} is starting`);
    }
    // The first start skips validation, so an invalid bootstrap makes Envoy exit instead.
    const runs = behaviour === "refused" || behaviour === "unreadable" ? "dies_early" : behaviour;
    if (!this.keptSockets.lend(epoch)) this.#recordViolation("sockets_wasted", "epoch 0 was tried first");
    const { pid, admin } = this.envoys.start(request, runs);
    this.submitEvent({ kind: "spawned", attempt, pid, admin, publicAdmin: plan.admin });
  }

  #notifyCoreOfFileContent(subject: WatchedFile): void {
    this.responder.scheduleAfterRandomDelay(0, 60, () => {
      const { digest, usable } = this.contents.current[subject];
      const content = usable ? { kind: "usable" as const, digest } : { kind: "unusable" as const, problem: "ENOENT" };
      this.submitEvent({ kind: "content", subject, content, jitter: this.#random.next() });
    });
  }

  #recordViolation(rule: string, detail: string): void {
    this.violations.push({ rule, detail, atMs: this.nowMs });
  }
}
