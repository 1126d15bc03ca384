/**
 * Runs the core in a simulated environment: performs its effects, feeds the results back as events, and records a
 * trace. The tests assert on the trace and on the recorded `violations`.
 *
 * @module
 */

import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import type { GateRecord, GateResponse } from "../../../lib/core/model/gate.ts";
import type { EventData, TriggerSource, WatchedFile } from "../../../lib/core/model/event.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { PREDECESSOR_MARGIN_MS } from "../../../lib/core/model/timing.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { Agenda } from "./agenda.ts";
import { Answers } from "./answers.ts";
import { type Content, Contents, judge } from "./contents.ts";
import { type Behaviour, type Envoy, Envoys } from "./envoys.ts";
import { Drains } from "./drains.ts";
import { Random } from "./random.ts";
import { StandIns } from "./stand_ins.ts";
import type { Broken, Taken } from "./trace.ts";
import { VirtualTimers } from "./virtual_timers.ts";

function accepts({ state, frozen, draining }: Envoy): boolean {
  return state === "live" && frozen === "no" && !draining;
}

/** The simulated gate (fleet lock) that several simulations share, together with their common clock. */
export interface FleetView {
  readonly agenda: Agenda;
  readonly record: GateRecord;
  /** Requests the lock from the gate, and delivers the response after a delay. */
  ask(serving: string | undefined, answer: (answer: GateResponse) => void): void;
  leave(answer: (problem: string | undefined) => void): void;
  keepPlace(why: string): void;
  keepAdmitted(bootstrap: string): void;
}

export class World {
  readonly agenda: Agenda;
  readonly envoys: Envoys;
  readonly standIns: StandIns;
  readonly answers: Answers;
  readonly trace: Taken[] = [];
  readonly broken: Broken[] = [];
  state: State = initialState;
  markerWorks = true;
  repairWorks = true;
  readonly #drains = new Drains();
  readonly #random: Random;
  readonly #timers: VirtualTimers;
  readonly contents = new Contents();
  readonly #snapshots = new Set<string>();
  readonly #cancelled = new Set<number>();
  /** Attempt numbers of the predecessors whose drain the user asked to finish. */
  readonly #finished = new Set<number>();
  readonly #mailbox: EventData[] = [];
  #isStepping = false;
  #isOver = false;

  constructor(
    readonly settings: Settings,
    seed: number,
    readonly keepsTrace = true,
    readonly fleet: FleetView | undefined = undefined,
  ) {
    this.agenda = fleet?.agenda ?? new Agenda();
    this.#random = new Random(seed);
    this.#timers = new VirtualTimers(this.agenda, (name) => this.submit({ kind: "timer", name }));
    // Sometimes simulate an unreadable /proc, where epochd cannot tell which process is listening.
    const seesSockets = this.#random.chance(0.8);
    this.standIns = new StandIns(
      this.agenda,
      this.#random,
      (slot) => this.envoys.living.some(({ epoch, state }) => state !== "booting" && epoch % 3 === slot),
      (attempt) => this.submit({ kind: "stand_in_ready", attempt }),
      (attempt) => this.submit({ kind: "stand_in_began", attempt, pid: 1000 + attempt }),
      (attempt, end) => this.submit({ kind: "stand_in_ended", attempt, end }),
    );
    this.envoys = new Envoys(
      this.agenda,
      this.#random,
      settings.parentShutdownTimeMs,
      ({ attempt }, exit) => this.answers.later(0, 20, () => this.submit({ kind: "child_exited", attempt, exit })),
      (rule, detail) => this.#broke(rule, detail),
      this.standIns,
    );
    this.answers = new Answers(this.envoys, this.#drains, this.#random, seesSockets, (answer) => this.submit(answer));
    this.#report("bootstrap");
    this.#report("binary");
    if (fleet !== undefined) this.submit({ kind: "gate_found", record: fleet.record });
    this.submit({ kind: "start" });
  }

  get hasEnded(): boolean {
    return this.state.phase.kind === "ended";
  }

  get nowMs(): number {
    return this.agenda.nowMs;
  }

  runFor(ms: number): void {
    const untilMs = this.agenda.nowMs + ms;
    while (this.agenda.next(untilMs)) { /* run all tasks that are due */ }
  }

  /** Simulates killing the supervisor together with its Envoys. No further events are processed. */
  end(): void {
    this.#isOver = true;
  }

  submit(happening: EventData): void {
    if (this.#isOver) return;
    this.#mailbox.push(happening);
    if (this.#isStepping) return;
    this.#isStepping = true;
    for (let next = this.#mailbox.shift(); next !== undefined; next = this.#mailbox.shift()) this.#step(next);
    this.#isStepping = false;
  }

  finishDrain(): void {
    const { predecessor } = this.state.envoys;
    if (predecessor !== undefined) this.#finished.add(predecessor.epoch.attempt);
    this.submit({ kind: "finish_drain" });
  }

  trigger(source: TriggerSource, requests: readonly string[] = [], force = false, drained = false): void {
    const how = drained ? { force, drained } : { force };
    this.submit({ kind: "trigger", trigger: { source, requests, when: "always", ...how, jitter: 0 } });
  }

  edit(subject: WatchedFile, digest: string, behaviour: Behaviour): void {
    this.#put(subject, { digest, behaviour, usable: true });
  }

  spoil(subject: WatchedFile): void {
    this.#put(subject, { ...this.contents.now[subject], usable: false });
  }

  /** Pushes a binary. As in the runtime, the push is ignored if the previous one is unfinished or no epoch serves. */
  push(digest: string, behaviour: Behaviour, request: string): void {
    const { phase, switched } = this.state;
    const mayAsk = switched === undefined || switched.kind === "on_trial";
    if (!mayAsk || (phase.kind !== "serving" && phase.kind !== "replacing")) return;
    this.contents.push({ digest, behaviour, usable: true });
    this.#report("binary");
    this.trigger("push", [request]);
  }

  #put(subject: WatchedFile, content: Content): void {
    this.contents.put(subject, content);
    this.#report(subject);
  }

  stop(): void {
    this.submit({ kind: "stop", source: "SIGTERM" });
  }

  #step(happening: EventData): void {
    if (this.hasEnded) return;
    const event = { ...happening, atMs: this.agenda.nowMs };
    const before = this.state;
    const { state, effects, facts } = transition(before, event, this.settings);
    this.state = state;
    for (const effect of effects) this.#perform(effect);
    for (const name of this.#timers.strays(state)) this.#broke("stray_timer", `${name} in ${state.phase.kind}`);
    if (!this.keepsTrace) return;
    const living = this.envoys.living;
    this.trace.push({
      event,
      before,
      after: state,
      effects,
      facts,
      timers: this.#timers.names,
      questions: this.answers.due,
      living: new Set(living.map(({ attempt }) => attempt)),
      accepting: new Set(living.filter(accepts).map(({ attempt }) => attempt)),
    });
  }

  #perform(effect: Effect): void {
    switch (effect.kind) {
      case "preflight":
        return this.#preflight(effect.attempt, effect.depth, effect.snapshot);
      case "cancel_preflight":
        this.#cancelled.add(effect.attempt);
        return;
      case "spawn":
        return this.#spawn(effect.attempt, effect.epoch, effect.plan);
      case "signal": {
        const envoy = this.envoys.find(effect.attempt);
        if (envoy === undefined) return this.#broke("signal_to_no_envoy", `attempt ${effect.attempt}`);
        this.#watchSignal(envoy, effect.signal);
        return this.envoys.signal(envoy, effect.signal, "core");
      }
      case "ask_identity":
      case "ask_inventory":
      case "ask_held":
      case "ask_traffic":
      case "ask_connections":
      case "ask_vitals":
      case "drain":
        return this.answers.to(effect);
      case "repair_segment": {
        const { attempt } = effect;
        return this.answers.after(1, 25, () => {
          if (!this.repairWorks) {
            return this.submit({ kind: "segment_repaired", attempt, outcome: { kind: "failed", detail: "EACCES" } });
          }
          const outcome = { kind: this.envoys.repair() ? "cleared" : "clean" } as const;
          this.submit({ kind: "segment_repaired", attempt, outcome });
        });
      }
      case "stand_in":
        if (effect.awaits !== true && this.envoys.living.some(({ epoch }) => epoch === effect.epoch)) {
          this.#broke("stands_beside", `epoch ${effect.epoch} is still running`);
        }
        return this.standIns.begin(effect.attempt, effect.epoch, effect.boundMs, effect.awaits === true);
      case "end_stand_in":
        return this.standIns.kill(effect.attempt);
      case "write_marker":
      case "remove_marker":
        return this.answers.after(0, 10, () => {
          this.submit({ kind: "marker", problem: this.markerWorks ? undefined : "ENOSPC" });
        });
      case "prune_snapshots":
        for (const digest of this.#snapshots) if (!effect.keepDigests.includes(digest)) this.#snapshots.delete(digest);
        return;
      case "keep_links":
      case "undo_links": {
        const write = this.contents.settle(effect);
        return this.answers.after(1, 100, () => {
          write();
          this.#report("binary");
          this.submit({ kind: "links_written" });
        });
      }
      case "ask_gate":
        return this.fleet?.ask(effect.serving, (answer) => this.submit({ kind: "gate_answered", answer }));
      case "leave_gate":
        return this.fleet?.leave((problem) => this.submit({ kind: "gate_left", problem }));
      case "keep_place":
        return this.fleet?.keepPlace(effect.why);
      case "keep_admitted":
        return this.fleet?.keepAdmitted(effect.bootstrap);
      case "keep_refused":
      case "ask_refused":
        return;
      case "set_timer":
        return this.#timers.set(effect.name, effect.afterMs);
      case "clear_timer":
        return this.#timers.clear(effect.name);
    }
  }

  /** Simulates a preflight. If `snapshot` is set, it checks that earlier bootstrap instead of the current file. */
  #preflight(attempt: number, depth: "first" | "full", snapshot?: string): void {
    const random = this.#random;
    // Read the files partway through the preflight. A later edit arrives as a separate event.
    this.answers.after(1, 150, () => {
      const { now: there } = this.contents;
      const kept = snapshot && { bootstrap: { digest: snapshot, behaviour: "good", usable: true } as const };
      const now = { ...there, ...kept };
      this.answers.after(1, 250, () => {
        // A cancelled preflight sometimes still delivers its result.
        if (this.#cancelled.has(attempt) && random.chance(0.7)) return;
        const judged = judge(now, depth);
        if (judged.kind === "refused") return this.submit({ ...judged, kind: "preflight_refused", attempt });
        this.#snapshots.add(now.bootstrap.digest);
        this.submit({ ...judged, kind: "preflight_passed", attempt, cached: random.chance(0.5) });
      });
    });
  }

  #spawn(attempt: number, epoch: number, plan: Plan): void {
    if (!this.#snapshots.has(plan.bootstrapDigest)) this.#broke("snapshot_gone", plan.bootstrapDigest);
    if (this.contents.undone.has(plan.binaryDigest)) this.#broke("undone_started", plan.binaryDigest);
    const behaviour = this.contents.behaviourOf(plan);
    if (behaviour === "not_spawned") {
      return this.submit({ kind: "spawn_failed", attempt, refusal: refusal("spawn_failed", "ENOEXEC") });
    }
    const other = this.envoys.living.find(({ state }) => state !== "live");
    if (other !== undefined) {
      this.#broke("two_children", `epoch ${epoch} was spawned while epoch ${other.epoch} is starting`);
    }
    // The first start skips validation, so an invalid bootstrap makes Envoy exit instead.
    const runs = behaviour === "refused" || behaviour === "unreadable" ? "dies_early" : behaviour;
    const envoy = this.envoys.start(attempt, epoch, plan, runs);
    this.submit({ kind: "spawned", attempt, pid: envoy.pid });
  }

  #watchSignal(envoy: Envoy, signal: string): void {
    const successor = this.envoys.successorOf(envoy);
    if (envoy.state === "dead" || successor === undefined || signal === "SIGCONT") return;
    const boundMs = this.settings.parentShutdownTimeMs + PREDECESSOR_MARGIN_MS;
    const isOverdue = envoy.drainsSinceMs !== undefined && this.nowMs - envoy.drainsSinceMs >= boundMs;
    if (signal === "SIGKILL" && isOverdue) return;
    // A predecessor may be signalled if its stand-in is ready and it is empty or the user finished its drain.
    const isRelieved = this.standIns.awaits(envoy.epoch) && successor.state === "live" && envoy.draining;
    const isEmpty = this.settings.drain === "until_empty" && this.#drains.isEmpty(envoy.attempt);
    if (isRelieved && (isEmpty || this.#finished.has(envoy.attempt))) return;
    this.#broke(
      "signalled_with_successor",
      `${signal} to epoch ${envoy.epoch} while its successor ${successor.epoch} is running`,
    );
  }

  #report(subject: WatchedFile): void {
    this.answers.later(0, 60, () => {
      const { digest, usable } = this.contents.now[subject];
      const content = usable ? { kind: "usable" as const, digest } : { kind: "unusable" as const, problem: "ENOENT" };
      this.submit({ kind: "content", subject, content, jitter: this.#random.next() });
    });
  }

  #broke(rule: string, detail: string): void {
    this.broken.push({ rule, detail, atMs: this.nowMs });
  }
}
