/**
 * Types for an epoch's traffic counters, and for the check of whether its clients see more errors than before.
 *
 * @module
 */

/** The kinds of failure that are counted, the most informative first. traffic_stats.ts derives them from statistics. */
export const SIGNALS = [
  "responses",
  "client_errors",
  "redirects",
  "missing_clusters",
  "denials",
  "upstream_responses",
  "grpc_statuses",
  "grpc_rejections",
  "resets",
  "unanswered",
  "cancellations",
  "tcp_connections",
  "tcp_upstreams",
  "connections",
  "unused_connections",
] as const;

/** A kind of failure. */
export type Signal = typeof SIGNALS[number];

/** A number of finished operations, of which `failed` failed. */
export interface FailureCount {
  readonly total: number;
  readonly failed: number;
}

/** The operations of one signal in one scope. */
export interface Count extends FailureCount {
  /** What was counted, as it appears in messages: for example `stat_prefix ingress_http` or `cluster backend`. */
  readonly scope: string;
  readonly signal: Signal;
  /** The first address of the listener, if the scope is a listener or a part of one. */
  readonly listener?: string;
  /** The operations that have begun and are not in `total` yet. It may include those of other scopes and epochs. */
  readonly pending?: number;
}

/** A listener, identified by its addresses, because names and stat prefixes can change without harm to clients. */
export interface Listener {
  /** As `127.0.0.1:80`, `[::]:80` or `unix:/run/envoy.sock`. */
  readonly addresses: readonly string[];
  /** Its open connections, in this epoch and in draining ones. */
  readonly connections?: number;
}

/** An epoch's own counters since its start, without those that it has merged from draining epochs. */
export interface Traffic {
  readonly counts: readonly Count[];
  /** Absent if they could not be listed. */
  readonly listeners?: readonly Listener[];
  /** Why some failures cannot be counted. */
  readonly hidden?: string;
}

/** The traffic between two samples. Counts that did not change are left out. */
export interface TrafficInterval {
  readonly startMs: number;
  readonly endMs: number;
  readonly counts: readonly Count[];
}

/** The recent traffic of the epoch identified by `attempt`. */
export interface TrafficHistory {
  readonly attempt: number;
  readonly last: Traffic;
  /** Oldest first, without gaps. Older intervals are longer. */
  readonly intervals: readonly TrafficInterval[];
}

/** The operations of one signal in one scope during the last `durationMs` of the predecessor. */
export interface BaselineCount extends Count {
  readonly durationMs: number;
  /** The rate of successes in the quietest part of that time. */
  readonly leastSuccessesPerSecond: number;
}

/** The number of successes that the baseline must have, or predict, before their absence means anything. */
export const EXPECTED_SUCCESSES = 10;

/** The limit of counts and of listeners in a baseline, which is written to owner.json every second. */
export const MAX_BASELINE_ENTRIES = 2_000;

/** The predecessor's recent traffic, which a new epoch is compared with. It is published in owner.json. */
export interface Baseline {
  readonly counts: readonly BaselineCount[];
  /** The listeners that had successes. */
  readonly listeners: readonly Listener[];
  /** The predecessor's drain time, over which Envoy closes more and more keep-alive connections. */
  readonly drainTimeMs?: number;
}

/** The state of a sequential test. */
export interface SequentialTest {
  /** The log-likelihood ratio for each alternative of cusum.ts. */
  readonly evidence: readonly number[];
  /** The operations since the evidence was last zero. */
  readonly recent: FailureCount;
}

/** A count of the new epoch, summed over the samples, with its test. */
export interface CheckedCount extends Count {
  /** The highest value of `pending` so far. */
  readonly peakPending: number;
  /** When the last operation finished, or else when the check began. */
  readonly activeAtMs: number;
  readonly before: BaselineCount | undefined;
  /** The highest share of failures that is acceptable. At 1 or more, this count cannot fail. */
  readonly limit: number;
  readonly test: SequentialTest;
  /** Only for a signal whose failures follow the response headers. */
  readonly late?: LateFailures;
}

/** The failures of responses that an earlier sample has counted. */
export interface LateFailures {
  /** The successes that were counted and have failed since, less those that were deducted for that. */
  readonly overcounted: number;
  /** The samples with more responses than failures, since the last one with fewer. */
  readonly rises: number;
  /** The failures since the last sample with a success. */
  readonly sinceSuccess: number;
}

/** The progress of the error check of one epoch. */
export interface ErrorCheck {
  readonly baseline: Baseline | undefined;
  readonly beganAtMs: number;
  readonly last?: { readonly atMs: number; readonly traffic: Traffic };
  readonly counts: readonly CheckedCount[];
  /** One test for each signal over all its scopes, which finds an outage of many quiet listeners sooner. */
  readonly combined: Readonly<Partial<Record<Signal, SequentialTest>>>;
  /** The addresses of the baseline's listeners that no sample has shown yet. */
  readonly missingAddresses: readonly string[];
}
