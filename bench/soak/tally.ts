/**
 * Computes statistics and trends from the soak test's handoffs and resource samples.
 *
 * @module
 */
import { median, round } from "../support/sample.ts";

/** Minimum number of handoffs for a trend. With fewer, garbage collection noise would hide any leak. */
const ENOUGH_HANDOFFS = 100;

export type Trigger = "SIGHUP" | "edit" | "restart" | "binary";
export const TRIGGERS: readonly Trigger[] = ["SIGHUP", "edit", "restart", "binary"];

export interface HandoffRecord {
  readonly number: number;
  readonly trigger: Trigger;
  /** Time of the trigger, relative to the start of the soak test. */
  readonly atMs: number;
  /** `lost` means that the handoff was never seen to finish or fail. */
  readonly outcome: "done" | "failed" | "lost";
  /** Error details for a failed or lost handoff. */
  readonly detail?: string;
  readonly epoch?: number;
  /** Preflight duration. This and the following durations come from epochd's log. */
  readonly preflightMs?: number;
  readonly startMs?: number;
  readonly liveMs?: number;
  readonly drainedMs?: number;
}

export interface Sample {
  readonly atS: number;
  readonly handoffs: number;
  readonly requests: number;
  readonly rssAnonKb: number;
  readonly openFiles: number;
  readonly threads: number;
  /** CPU time that epochd has used since it started. */
  readonly cpuMs: number;
  readonly envoys: number;
  readonly zombies: number;
  readonly segmentBytes: number;
  readonly stateFiles: number;
  readonly stateBytes: number;
  readonly ledgerBytes: number;
  /** Median latency of the requests since the previous sample. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

export interface TriggerTally {
  readonly trigger: Trigger;
  readonly asked: number;
  readonly done: number;
  readonly failed: number;
  readonly lost: number;
  readonly preflight: Quantiles;
  readonly start: Quantiles;
  readonly live: Quantiles;
  readonly drained: Quantiles;
}

export interface Quantiles {
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** How the use of one resource, such as memory or open files, changed during the run. */
export interface Trend {
  readonly first: number;
  readonly last: number;
  readonly least: number;
  readonly most: number;
  /** Median of the second fifth of the samples; the first fifth is warm-up. `late` is the median of the last fifth. */
  readonly early: number;
  readonly late: number;
  /** Least-squares growth per 1,000 handoffs, excluding warm-up. Undefined if there were too few handoffs. */
  readonly perThousandHandoffs: number | undefined;
}

export function tallyByTrigger(records: readonly HandoffRecord[]): TriggerTally[] {
  return TRIGGERS.map((trigger) => {
    const own = records.filter((record) => record.trigger === trigger);
    const count = (outcome: HandoffRecord["outcome"]) => own.filter((record) => record.outcome === outcome).length;
    const of = (name: "preflightMs" | "startMs" | "liveMs" | "drainedMs") =>
      quantiles(own.map((record) => record[name] ?? NaN).filter((value) => !Number.isNaN(value)));
    return {
      trigger,
      asked: own.length,
      done: count("done"),
      failed: count("failed"),
      lost: count("lost"),
      preflight: of("preflightMs"),
      start: of("startMs"),
      live: of("liveMs"),
      drained: of("drainedMs"),
    };
  });
}

/** Returns the nearest-rank p50, p99 and maximum, or zeros for an empty array. */
export function quantiles(values: readonly number[]): Quantiles {
  const sorted = values.toSorted((a, b) => a - b);
  const at = (share: number) => round(sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? 0);
  return { p50: at(0.5), p99: at(0.99), max: at(1) };
}

export function computeResourceTrend(samples: readonly Sample[], value: (sample: Sample) => number): Trend {
  const values = samples.map(value);
  const fifth = Math.floor(values.length / 5);
  const [early, late] = [values.slice(fifth, 2 * fifth + 1), values.slice(-fifth - 1)];
  const steady = samples.slice(fifth);
  const handoffs = (steady.at(-1)?.handoffs ?? 0) - (steady[0]?.handoffs ?? 0);
  return {
    first: values[0] ?? 0,
    last: values.at(-1) ?? 0,
    least: values.length === 0 ? 0 : Math.min(...values),
    most: values.length === 0 ? 0 : Math.max(...values),
    early: values.length === 0 ? 0 : median(early),
    late: values.length === 0 ? 0 : median(late),
    perThousandHandoffs: handoffs < ENOUGH_HANDOFFS
      ? undefined
      : round(1_000 * slope(steady.map((sample) => [sample.handoffs, value(sample)])), 2),
  };
}

/** Returns the slope of the least-squares line, or 0 if all points have the same x. */
export function slope(points: readonly (readonly [number, number])[]): number {
  const mean = (at: 0 | 1) => points.reduce((sum, point) => sum + point[at], 0) / points.length;
  const [meanX, meanY] = [mean(0), mean(1)];
  const spreadX = points.reduce((sum, [x]) => sum + (x - meanX) ** 2, 0);
  return spreadX > 0 ? points.reduce((sum, [x, y]) => sum + (x - meanX) * (y - meanY), 0) / spreadX : 0;
}

/**
 * Reduces `items` to at most `most`, keeping the one with the greatest `height` in each bucket so that peaks survive.
 */
export function downsampleKeepingPeaks<T>(items: readonly T[], most: number, height: (item: T) => number): T[] {
  const stretch = Math.max(1, Math.ceil(items.length / most));
  const kept: T[] = [];
  for (let from = 0; from < items.length; from += stretch) {
    kept.push(items.slice(from, from + stretch).reduce((a, b) => height(b) > height(a) ? b : a));
  }
  return kept;
}
