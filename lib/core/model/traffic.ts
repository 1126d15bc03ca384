/**
 * Types for an Envoy's traffic counters, and for the verdict on whether a new epoch has more errors than its
 * predecessor.
 *
 * @module
 */

import type { Plan } from "./epoch.ts";

/** A count of operations, of which `bad` failed. */
export interface FailureCount {
  readonly all: number;
  readonly bad: number;
}

/** The error rates that a verdict compares, the most informative first. */
export const SIGNALS = ["requests", "upstreamRequests", "handshakes", "upstreamConnections"] as const;

/** The name of an error rate that a verdict compares. */
export type Signal = typeof SIGNALS[number];

/** Everything that a verdict compares. */
export const MEASUREMENTS = [...SIGNALS, "slowRequests", "failedListeners"] as const;

/** The name of something that a verdict compares. */
export type Measurement = typeof MEASUREMENTS[number];

/** Completed requests, of which `bad` took `thresholdMs` or longer. */
export interface SlowRequests extends FailureCount {
  readonly thresholdMs: number;
}

/** An Envoy's traffic counters, either since its start or for one period. */
export interface Traffic extends Readonly<Record<Signal, FailureCount>> {
  /** Absent if it was not queried, or is not comparable with another epoch's. */
  readonly slowRequests?: SlowRequests;
  /** The number of listeners that failed to be created since the start. */
  readonly failedListeners: number;
  /** The measurements that are incomplete, because Envoy hides some of their statistics. Absent if there are none. */
  readonly hidden?: readonly Measurement[];
}

/** The traffic of a new epoch during the window after LIVE in which its error rates are checked. */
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

/** A traffic query's result, with a timestamp. */
export interface Sample extends TrafficCounters {
  readonly atMs: number;
  /** True if no stats flush after this sample adds counters of an older epoch. */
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

/** The settings for comparing a new epoch's error rates with its predecessor's. */
export interface VerdictSettings {
  /**
   * How long after LIVE the new epoch's traffic is observed. The baseline is an equally long period before the handoff.
   */
  readonly windowMs: number;
  readonly minRequests: number;
  /** How much the error ratio may exceed the predecessor's. 0.02 means two percentage points. */
  readonly maxErrorRatio: number;
  /** The duration from which a request counts as slow. 0 disables this check. */
  readonly slowRequestMs: number;
}

/** The progress of the error rate check of one new epoch, including any rollback. */
export interface ErrorRateCheck {
  readonly epoch: number;
  readonly plan: Plan;
  readonly handoff: number;
  readonly requests: readonly string[];
  /** The predecessor's traffic, if it is known. */
  readonly before: Traffic | undefined;
  /** The binary and bootstrap to roll back to. Undefined if they are unchanged or cannot be reached by a handoff. */
  readonly back: Plan | undefined;
  readonly step:
    | { readonly kind: "window"; readonly untilMs: number }
    /** The epoch had too many errors, and a rollback to the earlier binary and bootstrap follows. */
    | {
      readonly kind: "going_back";
      readonly verdict: Verdict;
      readonly atMs: number;
      readonly tries: number;
      readonly notBeforeMs: number;
    }
    /**
     * The error rate check is finished. If it caused a rollback, `back` is the number of the rollback's epoch, whose
     * traffic at `reviewAtMs` shows whether the rollback was justified.
     */
    | {
      readonly kind: "over";
      readonly verdict: Verdict;
      readonly atMs: number;
      readonly back?: number;
      readonly reviewAtMs?: number;
    };
}
