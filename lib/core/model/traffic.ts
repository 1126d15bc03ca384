/**
 * Types for an Envoy's traffic counters, and for the verdict that is based on them.
 *
 * @module
 */

import type { Plan } from "./epoch.ts";

/** A count of operations, of which `bad` failed. */
export interface Share {
  readonly all: number;
  readonly bad: number;
}

/** The error rates that a verdict compares, the most informative first. */
export const SIGNALS = ["requests", "upstreamRequests", "handshakes", "upstreamConnections"] as const;

/** The name of an error rate that a verdict compares. */
export type Signal = typeof SIGNALS[number];

/** Completed requests, of which `bad` took `thresholdMs` or longer. */
export interface SlowRequests extends Share {
  readonly thresholdMs: number;
}

/** An Envoy's traffic counters, either since its start or for one period. */
export interface Traffic extends Readonly<Record<Signal, Share>> {
  /** Absent if it was not queried, or is not comparable with another epoch's. */
  readonly slowRequests?: SlowRequests;
  /** The number of listeners that failed to be created since the start. */
  readonly failedListeners: number;
}

/** The traffic of an epoch during its verdict window. */
export interface JudgedTraffic extends Traffic {
  /** The same traffic, split into the two halves of the window. */
  readonly halves: readonly Traffic[];
}

/** The optional, more expensive parts of a traffic query. */
export interface TrafficQuery {
  /** Also return the stats flush counter, which shows when the parent's counters were last merged. */
  readonly withFlush?: true;
  /** Also count the requests that took at least this long. */
  readonly slowRequestMs?: number;
}

/** An Envoy's traffic counters at one moment. */
export interface TrafficCounters extends Traffic {
  /** A counter that increases only at each stats flush. Absent if it was not requested. */
  readonly flush?: number;
}

/** A traffic query's result and its time. */
export interface Sample extends TrafficCounters {
  readonly atMs: number;
  /** True if no parent is draining, so that the counters are this Envoy's alone. */
  readonly isAlone: boolean;
}

/** The samples of the epoch identified by `attempt`, oldest first. */
export interface Samples {
  readonly attempt: number;
  readonly all: readonly Sample[];
}

/** The result of comparing error rates. `none` means inconclusive. `why` is one line with the numbers. */
export interface Verdict {
  readonly outcome: "good" | "bad" | "none";
  readonly why: string;
}

/** The settings for verdicts. */
export interface VerdictSettings {
  /** The length of the window from LIVE. The baseline is an equally long period before the handoff. */
  readonly windowMs: number;
  readonly minRequests: number;
  /** How much the error ratio may exceed the predecessor's. 0.02 means two percentage points. */
  readonly maxErrorRatio: number;
  /** The duration from which a request counts as slow. 0 disables this check. */
  readonly slowRequestMs: number;
  /** If true, a rollback does not wait for a draining predecessor, and closes its connections. */
  readonly interruptDrain: boolean;
}

/** The progress of the verdict on one epoch. */
export interface Judgement {
  readonly epoch: number;
  readonly plan: Plan;
  readonly handoff: number;
  readonly requests: readonly string[];
  /** The predecessor's traffic, if it is known. */
  readonly before: Traffic | undefined;
  /** The plan to roll back to. Undefined if it is the same plan or cannot be reached by a handoff. */
  readonly back: Plan | undefined;
  readonly step:
    | { readonly kind: "window"; readonly untilMs: number }
    /** The verdict was bad, and a handoff to `back` follows. */
    | {
      readonly kind: "going_back";
      readonly verdict: Verdict;
      readonly atMs: number;
      readonly tries: number;
      readonly notBeforeMs: number;
    }
    /**
     * `back` is the epoch number after the rollback. At `reviewAtMs` its traffic shows whether the verdict was
     * justified.
     */
    | {
      readonly kind: "over";
      readonly verdict: Verdict;
      readonly atMs: number;
      readonly back?: number;
      readonly reviewAtMs?: number;
    };
}
