// Owns: what of an Envoy's statistics belongs to the time between two samples. Must not: ask for them, or compare.

import { type Sample, type Share, type Signal, SIGNALS, type SlowRequests, type Traffic } from "../model/traffic.ts";

/** No request, no failure. */
export const NOTHING: Share = { all: 0, bad: 0 };

/**
 * What an Envoy has counted itself from the first sample to the last. At a flush it adds what its draining parent has counted since the one
 * before (1.38.3 to 1.40.0), and nothing tells the two apart: what lies across a flush is left out as long as there is a parent.
 */
export function countedBetween(samples: readonly Sample[]): Traffic {
  const sums = Object.fromEntries(SIGNALS.map((signal) => [signal, { ...NOTHING }])) as Record<Signal, Writable<Share>>;
  for (const [at, now] of samples.entries()) {
    const last = samples[at - 1];
    const isMerged = !last?.isAlone && (last?.flush === undefined || last.flush !== now.flush);
    if (last === undefined || isMerged) continue;
    for (const signal of SIGNALS) {
      const { all, bad } = grownBy(last[signal], now[signal]);
      sums[signal].all += all;
      sums[signal].bad += bad;
    }
  }
  const slowRequests = slowBetween(samples);
  return { ...sums, ...(slowRequests && { slowRequests }), failedListeners: samples.at(-1)?.failedListeners ?? 0 };
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

/**
 * A histogram grows at a flush alone, and by nothing of a parent's (1.38.3 to 1.40.0): all of it is the epoch's own. The setting may have changed
 * since the first sample, so those of the last bound count.
 */
function slowBetween(samples: readonly Sample[]): SlowRequests | undefined {
  const last = samples.at(-1)?.slowRequests;
  const first = samples.find(({ slowRequests }) => slowRequests?.boundMs === last?.boundMs)?.slowRequests;
  return last && first && { boundMs: last.boundMs, ...grownBy(first, last) };
}

/** Counters may be set to 0 by hand (`/reset_counters`). */
function grownBy(last: Share, now: Share): Share {
  return { all: Math.max(0, now.all - last.all), bad: Math.max(0, now.bad - last.bad) };
}
