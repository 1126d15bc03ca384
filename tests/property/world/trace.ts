import type { Effect } from "../../../lib/core/model/effect.ts";
import type { Event, TimerName } from "../../../lib/core/model/event.ts";
import type { Fact } from "../../../lib/core/model/fact.ts";
import type { State } from "../../../lib/core/model/state.ts";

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
  /** Attempt numbers of the Envoys that were running during the step. */
  readonly living: ReadonlySet<number>;
  /** Attempt numbers of the running Envoys that accept connections. */
  readonly accepting: ReadonlySet<number>;
}

/** A violation of an invariant that only the simulation can observe, such as signalling the wrong Envoy. */
export interface Violation {
  readonly rule: string;
  readonly detail: string;
  readonly atMs: number;
}
