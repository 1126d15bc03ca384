/**
 * Reimplements PromQL's `increase()` and `rate()`, including extrapolation and counter resets.
 * tests/peers/prometheus_test.ts checks the results against a real Prometheus.
 *
 * @module
 */

export interface Point {
  readonly atMs: number;
  readonly value: number;
}

/**
 * Evaluates `increase(counter[rangeMs])` at `atMs` over the samples in `(atMs - rangeMs, atMs]`. Like Prometheus,
 * returns no result (undefined) for fewer than two samples.
 */
export function increase(samples: readonly Point[], atMs: number, rangeMs: number): number | undefined {
  const within = samples.filter((sample) => sample.atMs > atMs - rangeMs && sample.atMs <= atMs);
  const [first, last] = [within[0], within.at(-1)];
  if (first === undefined || last === undefined || within.length < 2) return undefined;
  const increased = last.value - first.value + findCounterResets(within).reduce((sum, { before }) => sum + before, 0);
  const sampledMs = last.atMs - first.atMs;
  const apartMs = sampledMs / (within.length - 1);
  // Extrapolate to the edge of the range if it is within 1.1 sample intervals, and otherwise by half an interval.
  const toEdge = (ms: number) => ms < 1.1 * apartMs ? ms : apartMs / 2;
  let beforeMs = toEdge(first.atMs - (atMs - rangeMs));
  // Do not extrapolate back past the point where the counter would have been zero.
  if (increased > 0 && first.value >= 0) beforeMs = Math.min(beforeMs, sampledMs * first.value / increased);
  const afterMs = toEdge(atMs - last.atMs);
  return increased * (sampledMs + beforeMs + afterMs) / sampledMs;
}

/** Evaluates `rate(counter[rangeMs])` at `atMs`: the increase per second. */
export function rate(samples: readonly Point[], atMs: number, rangeMs: number): number | undefined {
  const increased = increase(samples, atMs, rangeMs);
  return increased === undefined ? undefined : 1000 * increased / rangeMs;
}

export interface Reset {
  readonly atMs: number;
  /** The last value before the counter was reset. */
  readonly before: number;
  readonly after: number;
}

export function findCounterResets(samples: readonly Point[]): Reset[] {
  const found: Reset[] = [];
  for (const [at, { atMs, value }] of samples.entries()) {
    const before = samples[at - 1]?.value;
    if (before !== undefined && value < before) found.push({ atMs, before, after: value });
  }
  return found;
}

/** Returns a counter's increase from the first sample to the last, corrected for resets and without extrapolation. */
export function totalIncrease(samples: readonly Point[]): number {
  const [first, last] = [samples[0], samples.at(-1)];
  if (first === undefined || last === undefined) return 0;
  return last.value - first.value + findCounterResets(samples).reduce((sum, { before }) => sum + before, 0);
}
