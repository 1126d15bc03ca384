/**
 * Runs the core in a simulated environment: performs its effects, feeds the results back as events, and records a
 * trace. The tests assert on the trace and on the recorded `violations`.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Approvals } from "../../../lib/core/model/gate.ts";
import type { Event, EventData, TimerName } from "../../../lib/core/model/event.ts";
import type { Fact } from "../../../lib/core/model/fact.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { Scheduler } from "./scheduler.ts";
import { Responder } from "./responder.ts";
import { SimulatedDisk } from "./contents.ts";
import { type Behaviour, type Envoy, Envoys } from "./envoys.ts";
import { SimulatedKeptSockets } from "./kept_sockets.ts";
import { Random } from "./random.ts";
import { VirtualTimers } from "./virtual_timers.ts";
import type { ChangeRequest, RequestOptions } from "../../../lib/core/model/desired.ts";
import { FILE_INPUTS, type Inputs, isSamePlan, toInputs, type WatchedFile } from "../../../lib/core/model/inputs.ts";
import { listContentInUse } from "../../../lib/core/desired/plans.ts";

/** One call of `transition` in a simulation, with its input, its output and the state of the simulated world. */
export interface TraceStep {
  readonly event: Event;
  readonly before: State;
  readonly after: State;
  readonly settings: Settings;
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
  readonly #cancelled = new Set<number>();
  readonly #eventQueue: EventData[] = [];
  #isStepping = false;

  constructor(
    public settings: Settings,
    seed: number,
    readonly keepsTrace = true,
    approvals: Approvals | undefined = undefined,
    readonly disk = new SimulatedDisk(),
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
    for (const subject of FILE_INPUTS) {
      this.submitEvent({ kind: "content", subject, content: disk.read(subject), jitter: 0 });
    }
    this.submitEvent({ kind: "saved_plans", ...disk.journal });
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

  /** Reads the files and submits a request, as the runtime does. */
  request(request: ChangeRequest): void {
    const files = { bootstrap: this.disk.read("bootstrap"), binary: this.disk.read("binary") };
    this.submitEvent({ kind: "request", request, files: { ...files, atMs: this.nowMs, referencedFiles: "same" } });
  }

  sendSighup(): void {
    this.request({ kind: "restart", source: "signal" });
  }

  /** Changes Envoy's flags, as `epochd config set` does. */
  changeFlags(id: string): void {
    this.settings = { ...this.settings, envoyArgs: ["--service-node", id] };
    this.submitEvent({ kind: "settings" });
    this.request({ kind: "settings", source: "api", jitter: 0, id });
  }

  /** Simulates `epochd rollback` to the plan that served before the newest one, which its revision has kept. */
  rollBack(id: string, options: RequestOptions = {}): void {
    const served = this.envoys.all.filter(({ isCommitted }) => isCommitted).map(({ plan }) => plan);
    const plan = served.findLast((one) => !isSamePlan(one, served.at(-1))) ?? served.at(-1);
    if (plan === undefined || this.state.phase.kind !== "serving" && this.state.phase.kind !== "replacing") return;
    for (const name of FILE_INPUTS) this.disk.store(name, plan[name]);
    this.request({ kind: "rollback", to: toInputs(plan), id, ...options });
  }

  editFile(subject: WatchedFile, digest: string, behaviour?: Behaviour): void {
    if (behaviour !== undefined) this.disk.define(digest, behaviour);
    this.disk.write(subject, digest);
    this.#notifyCoreOfFileContent(subject);
  }

  makeFileUnusable(subject: WatchedFile): void {
    this.disk.spoil(subject);
    this.#notifyCoreOfFileContent(subject);
  }

  pushBinary(binary: string, behaviour: Behaviour, id: string, options: RequestOptions = {}): void {
    this.disk.define(binary, behaviour);
    this.disk.store("binary", binary);
    this.request({ kind: "push", binary, id, ...options });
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
      settings: this.settings,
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
      case "check_plan":
        return this.responder.respondAfter(1, 400, () => {
          const result = this.disk.preflight(effect);
          this.submitEvent({
            kind: "plan_checked",
            plan: effect.plan,
            refusal: result.kind === "refused" ? result.refusal : undefined,
          });
        });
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
      case "keep_content":
        this.disk.store("binary", effect.plan.binary);
        return FILE_INPUTS.forEach((name) => this.disk.collect(name, listContentInUse(this.state, name)));
      case "save_overrides":
        this.disk.journal = { ...this.disk.journal, overrides: effect.overrides };
        return;
      case "save_last_good":
        this.disk.journal = { ...this.disk.journal, lastGood: toInputs(effect.plan) };
        return;
      case "set_timer":
        return this.#timers.set(effect.name, effect.afterMs);
      case "clear_timer":
        return this.#timers.clear(effect.name);
    }
  }

  #simulatePreflightEffect(effect: Extract<Effect, { kind: "preflight" }>): void {
    const { attempt } = effect;
    const random = this.#random;
    this.#checkContentIsKept(effect.plan);
    this.responder.respondAfter(1, 150, () => {
      const result = this.disk.preflight(effect);
      this.responder.respondAfter(1, 250, () => {
        // A cancelled preflight sometimes still delivers its result.
        if (this.#cancelled.has(attempt) && random.chance(0.7)) return;
        if (result.kind === "refused") return this.submitEvent({ ...result, kind: "preflight_refused", attempt });
        this.submitEvent({ ...result, kind: "preflight_passed", attempt, cached: random.chance(0.5) });
      });
      // Only now, so that the preflight counts as a pending query when this event arrives.
      this.responder.probeUdpListeners();
    });
  }

  #checkContentIsKept(plan: Inputs): void {
    for (const digest of this.disk.listCollected(plan)) this.#recordViolation("content_collected", digest);
  }

  #spawnEnvoy(request: Extract<Effect, { kind: "spawn" }>): void {
    const { attempt, epoch, plan } = request;
    this.#checkContentIsKept(plan);
    const behaviour = this.disk.behaviourOf(plan);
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
      this.submitEvent({ kind: "content", subject, content: this.disk.read(subject), jitter: this.#random.next() });
    });
  }

  #recordViolation(rule: string, detail: string): void {
    this.violations.push({ rule, detail, atMs: this.nowMs });
  }
}
