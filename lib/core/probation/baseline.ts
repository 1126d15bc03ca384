/**
 * Keeps the serving epoch's recent traffic, and summarises it as the baseline for a successor.
 *
 * @module
 */

import {
  type Baseline,
  type BaselineCount,
  type Count,
  EXPECTED_SUCCESSES,
  MAX_BASELINE_ENTRIES,
  type Traffic,
  type TrafficHistory,
  type TrafficInterval,
} from "../model/traffic.ts";
import {
  boundFailureShare,
  countSuccessfulRequests,
  failureShare,
  indexCounts,
  keepPeakFailures,
  subtractCounts,
  sumCounts,
  sumSignal,
  toCountKey,
} from "./counts.ts";

/** How much of the predecessor's traffic the baseline covers. */
const BASELINE_MS = 60_000;
const MAX_INTERVALS = 12;
/** The shortest time over which a rate is averaged. */
const MIN_RATE_MS = 2_000;
/** The lower limit of the quietest rate, as a part of the mean. Without it, one pause would excuse any loss. */
const MIN_RATE_SHARE = 0.05;
/** By how many standard deviations the end of the period must be worse than all of it to replace it. */
const WORSE_END_Z = 3;

/** Adds a sample to the history of an epoch, or begins one if `history` is another epoch's. */
export function recordTraffic(
  history: TrafficHistory | undefined,
  { attempt, liveAtMs }: { readonly attempt: number; readonly liveAtMs: number },
  sample: Traffic,
  nowMs: number,
): TrafficHistory {
  const { last, intervals = [] } = history?.attempt === attempt ? history : {};
  const traffic = keepPeakFailures(sample, last);
  const counts = subtractCounts(traffic, last).filter(({ total }) => total > 0);
  const added = { startMs: intervals.at(-1)?.endMs ?? liveAtMs, endMs: nowMs, counts };
  const recent = [...intervals, added].filter(({ endMs }) => endMs > nowMs - BASELINE_MS);
  return { attempt, last: traffic, intervals: recent.length > MAX_INTERVALS ? mergeOnePair(recent, nowMs) : recent };
}

/** Merges the two adjacent intervals that are the shortest for their age, so that the newest stay the most detailed. */
function mergeOnePair(intervals: readonly TrafficInterval[], nowMs: number): readonly TrafficInterval[] {
  const lengths = intervals.slice(1).map(({ endMs }, at) => {
    const { startMs } = intervals[at]!;
    return (endMs - startMs) / Math.min(nowMs - startMs + 1, BASELINE_MS / 4);
  });
  const at = lengths.indexOf(Math.min(...lengths));
  return intervals.toSpliced(at, 2, mergeIntervals(intervals[at]!, intervals[at + 1]!));
}

function mergeIntervals(earlier: TrafficInterval, later: TrafficInterval): TrafficInterval {
  const sums = indexCounts(earlier.counts);
  for (const count of later.counts) {
    const before = sums.get(toCountKey(count));
    sums.set(toCountKey(count), before === undefined ? count : { ...count, ...sumCounts([before, count]) });
  }
  return { startMs: earlier.startMs, endMs: later.endMs, counts: [...sums.values()] };
}

/**
 * Summarises a history. Each count covers the whole period, or only its end if that is significantly worse: an upstream
 * that began to fail just before the change is not the change's fault.
 */
export function buildBaseline({ last, intervals }: TrafficHistory): Baseline {
  const ends: TrafficInterval[] = [];
  for (const interval of intervals.toReversed()) ends.unshift(ends[0] ? mergeIntervals(interval, ends[0]) : interval);
  const periods = ends.flatMap(({ startMs, endMs, counts }) => counts.map((one) => toPeriod(one, endMs - startMs)));
  const counts = [...Map.groupBy(periods, toCountKey).values()].map(summarizePeriods);
  const byListener = Map.groupBy(ends[0]?.counts ?? [], ({ listener }) => listener);
  const listeners = last.listeners?.filter(({ addresses }) => hadSuccesses(byListener.get(addresses[0]) ?? [])) ?? [];
  return {
    // Failures come first, because a scope that is left out is expected to succeed.
    counts: counts.sort((one, other) => other.failed - one.failed || other.total - one.total)
      .slice(0, MAX_BASELINE_ENTRIES),
    listeners: listeners.slice(0, MAX_BASELINE_ENTRIES),
  };
}

/** Whether a listener is in use. An idle connection or a scanner does not show that. */
function hadSuccesses(counts: readonly Count[]): boolean {
  const [responses, connections] = [sumSignal(counts, "responses"), sumSignal(counts, "connections")];
  const successes = responses.total > 0 ? countSuccessfulRequests(counts) : connections.total - connections.failed;
  return successes >= EXPECTED_SUCCESSES;
}

/** One count during the last `durationMs`. */
type Period = Omit<BaselineCount, "leastSuccessesPerSecond">;

function toPeriod({ pending: _, ...count }: Count, durationMs: number): Period {
  return { ...count, durationMs: Math.max(1, durationMs) };
}

/** @param periods One count's values for the whole history, and then for increasingly short ends of it. */
function summarizePeriods(periods: readonly Period[]): BaselineCount {
  const all = periods[0]!;
  // The rate would be too low if it included the time before the traffic began.
  const active = periods.findLast(({ total, durationMs }) => total === all.total && durationMs >= MIN_RATE_MS) ?? all;
  const worst = periods.filter((end) => boundFailureShare(end, -WORSE_END_Z) > failureShare(all))
    .reduce((worst, end) => failureShare(end) > failureShare(worst) ? end : worst, active);
  // The traffic may have begun in the middle of its first interval, so that one is left out.
  const rates = listSuccessRates(periods.filter(({ total }) => total < all.total));
  const meanRate = (worst.total - worst.failed) / worst.durationMs * 1_000;
  return { ...worst, leastSuccessesPerSecond: Math.max(Math.min(meanRate, ...rates), meanRate * MIN_RATE_SHARE) };
}

/** Returns the successes per second of each interval between two periods that is long enough. */
function listSuccessRates(periods: readonly Period[]): readonly number[] {
  return periods.slice(1).flatMap((shorter, at) => {
    const { total, failed, durationMs } = periods[at]!;
    const [successes, lengthMs] = [total - failed - (shorter.total - shorter.failed), durationMs - shorter.durationMs];
    return lengthMs < MIN_RATE_MS ? [] : [successes / lengthMs * 1_000];
  });
}
