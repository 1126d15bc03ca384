import type { Effect } from "./effect.ts";
import type { TimerName } from "./event.ts";
import type { Fact } from "./fact.ts";
import type { Settings } from "./settings.ts";
import { allowedTimers } from "./timers.ts";
import type { Handoff, HandoffRequest, StartGoal } from "./envoys.ts";
import type { Phase, State, Stopping } from "./state.ts";
import type { Epoch, Exit } from "./epoch.ts";
import type { PendingStop, StandbyEntry } from "./peer_phases.ts";

/** The result of handling one event: the next state, the effects to perform and the facts to report. */
export interface Step {
  readonly state: State;
  readonly effects: readonly Effect[];
  readonly facts: readonly Fact[];
}

/** Collects the next state, effects and facts while one event is handled. It must not outlive that step. */
export class StepBuilder {
  readonly effects: Effect[] = [];
  readonly facts: Fact[] = [];
  readonly #changes: PhaseChange[] = [];

  constructor(public state: State, readonly nowMs: number, readonly settings: Settings) {}

  /** Replaces the current phase, or updates its step. */
  setPhase(phase: Phase): void {
    this.set({ phase });
  }

  /**
   * Requests a phase change that takes effect after the event handler returns. The handler must not use the phase
   * afterwards.
   */
  requestPhase(change: PhaseChange): void {
    this.#changes.push(change);
  }

  /** Removes and returns the oldest requested phase change. */
  takePhaseChange(): PhaseChange | undefined {
    return this.#changes.shift();
  }

  /** Updates the state, and cancels every timer that the new state does not allow. */
  set(patch: Partial<State>): void {
    const before = allowedTimers(this.state);
    this.state = { ...this.state, ...patch };
    const kept = allowedTimers(this.state);
    for (const name of before) if (!kept.includes(name)) this.stopTimer(name);
  }

  addEffects(...effects: Effect[]): void {
    this.effects.push(...effects);
  }

  report(...facts: Fact[]): void {
    this.facts.push(...facts);
  }

  setTimer(name: TimerName, afterMs: number): void {
    this.effects.push({ kind: "set_timer", name, afterMs });
  }

  stopTimer(name: TimerName): void {
    this.effects.push({ kind: "clear_timer", name });
  }

  allocateAttemptId(): number {
    this.set({ attempts: this.state.attempts + 1 });
    return this.state.attempts;
  }

  /** Gives a handoff that begins now its id. */
  createHandoff(request: HandoffRequest): Handoff {
    this.set({ handoffs: this.state.handoffs + 1 });
    return { ...request, id: this.state.handoffs, beganAtMs: this.nowMs };
  }

  build(): Step {
    return { state: this.state, effects: this.effects, facts: this.facts };
  }
}

/**
 * A request to enter another phase, which transition.ts carries out after the event handler returns. It lets a phase
 * enter one whose module it may not import.
 */
export type PhaseChange =
  /** Look for a peer's epoch before starting Envoy. */
  | { readonly kind: "join"; readonly tries: number; readonly restartGoal?: StartGoal }
  /** Start epoch 0 as soon as no other Envoy conflicts with it. */
  | { readonly kind: "start_afresh"; readonly goal: StartGoal }
  | { readonly kind: "stop"; readonly stopping: Stopping }
  /** A peer has started a successor of `epoch`. */
  | {
    readonly kind: "hand_over";
    readonly epoch: Epoch;
    readonly stop: PendingStop | undefined;
    readonly hasClosedListeners?: boolean;
  }
  /** Put this container on standby and leave serving to the pod's other Envoy container. */
  | ({ readonly kind: "stand_by" } & StandbyEntry)
  /** A peer's epoch serves instead of ours, or (with `unexplainedExit`) may do so. */
  | { readonly kind: "supersede"; readonly epoch: Epoch; readonly unexplainedExit?: Exit };
