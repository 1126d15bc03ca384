/**
 * Splits the background load into time windows and computes the throughput and latency percentiles of each.
 *
 * @module
 */

export interface TimedResponse {
  /** Unix time in milliseconds at which the response was complete. */
  readonly atMs: number;
  readonly tookMs: number;
}

export interface Window {
  /** Start of the window, relative to the start of the timeline. */
  readonly fromMs: number;
  readonly perSecond: number;
  /** Median latency. The latencies are undefined for a window without responses. */
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly maxMs?: number;
}

/**
 * Groups responses into windows of equal length. A partial last window is dropped, because it would look like a dip.
 */
export function summarizeResponsesByTimeWindow(
  responses: readonly TimedResponse[],
  startMs: number,
  endMs: number,
  windowMs: number,
): Window[] {
  const count = Math.max(0, Math.floor((endMs - startMs) / windowMs));
  const took: number[][] = Array.from({ length: count }, () => []);
  for (const { atMs, tookMs } of responses) took[Math.floor((atMs - startMs) / windowMs)]?.push(tookMs);
  return took.map((values, at) => {
    const fromMs = at * windowMs;
    const perSecond = values.length * 1000 / windowMs;
    if (values.length === 0) return { fromMs, perSecond };
    values.sort((a, b) => a - b);
    return {
      fromMs,
      perSecond,
      p50Ms: percentile(values, 0.5),
      p99Ms: percentile(values, 0.99),
      maxMs: percentile(values, 1),
    };
  });
}

/**
 * Returns the nearest-rank percentile of sorted values, for a `share` between 0 and 1. Returns NaN for an empty array.
 */
export function percentile(sorted: readonly number[], share: number): number {
  return sorted[Math.max(0, Math.ceil(sorted.length * share) - 1)] ?? NaN;
}

/** Returns the longest interval without a response, including the intervals after `startMs` and before `endMs`. */
export function longestGapBetweenResponsesMs(
  responses: readonly TimedResponse[],
  startMs: number,
  endMs: number,
): number {
  const times = [...responses.map(({ atMs }) => atMs), endMs].sort((a, b) => a - b);
  let [longest, last] = [0, startMs];
  for (const atMs of times) {
    longest = Math.max(longest, atMs - last);
    last = Math.max(last, atMs);
  }
  return longest;
}
