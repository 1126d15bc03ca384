/**
 * Computes an Envoy's own traffic between samples of its counters.
 *
 * @module
 */

import {
  type FailureCount,
  MEASUREMENTS,
  type Sample,
  type Signal,
  SIGNALS,
  type SlowRequests,
  type Traffic,
} from "../model/traffic.ts";

/** A count of zero operations and zero failures. */
export const NOTHING: FailureCount = { all: 0, bad: 0 };

/**
 * Sums what an Envoy counted itself from the first sample to the last. At each stats flush Envoy adds its draining
 * parent's counters to its own (1.38.3 to 1.40.0), so intervals that span a flush are skipped while it has a parent.
 * Without any sample, every measurement counts as hidden.
 */
export function sumTrafficBetweenSamples(samples: readonly Sample[]): Traffic {
  const totals = Object.fromEntries(SIGNALS.map((signal) => [signal, { ...NOTHING }])) as Record<
    Signal,
    Writable<FailureCount>
  >;
  for (const [at, now] of samples.entries()) {
    const last = samples[at - 1];
    const isMerged = !last?.isAlone && (last?.flush === undefined || last.flush !== now.flush);
    if (last === undefined || isMerged) continue;
    for (const signal of SIGNALS) {
      const { all, bad } = counterIncrease(last[signal], now[signal]);
      totals[signal].all += all;
      totals[signal].bad += bad;
    }
  }
  const slowRequests = countSlowRequests(samples);
  const { failedListeners = 0, hidden } = samples.at(-1) ?? { hidden: MEASUREMENTS };
  return { ...totals, ...(slowRequests && { slowRequests }), failedListeners, ...(hidden && { hidden }) };
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

/**
 * Counts the slow requests between the samples that use the latest threshold. Histograms never include the parent's
 * values (Envoy 1.38.3 to 1.40.0).
 */
function countSlowRequests(samples: readonly Sample[]): SlowRequests | undefined {
  const last = samples.at(-1)?.slowRequests;
  const first = samples.find(({ slowRequests }) => slowRequests?.thresholdMs === last?.thresholdMs)?.slowRequests;
  return last && first && { thresholdMs: last.thresholdMs, ...counterIncrease(first, last) };
}

/** Returns the increase between two samples. It is never negative, even after `/reset_counters`. */
function counterIncrease(last: FailureCount, now: FailureCount): FailureCount {
  return { all: Math.max(0, now.all - last.all), bad: Math.max(0, now.bad - last.bad) };
}
