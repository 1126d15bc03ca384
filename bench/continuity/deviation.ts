/**
 * Compares scraped metrics with reference series recorded by the clients.
 *
 * @module
 */
import { findCounterResets, type Point, rate, totalIncrease } from "./promql.ts";

export interface Deviation {
  /** The largest shortfall as a percentage of the clients' rate (zero or negative). `spike` is the largest excess. */
  readonly dip: number;
  readonly spike: number;
  readonly windows: number;
}

/**
 * Compares the `rate()` of `scraped` and `truth` at every quarter of a scrape interval, wherever both cover the range.
 */
export function rateDeviation(
  scraped: readonly Point[],
  truth: readonly Point[],
  { rangeMs, scrapeEveryMs }: { readonly rangeMs: number; readonly scrapeEveryMs: number },
): Deviation {
  const deviations: number[] = [];
  const [from, to] = [Math.max(scraped[0]?.atMs ?? NaN, truth[0]?.atMs ?? NaN) + rangeMs, truth.at(-1)?.atMs ?? NaN];
  for (let atMs = from; atMs <= to; atMs += scrapeEveryMs / 4) {
    const expected = rate(truth, atMs, rangeMs);
    if (expected === undefined || expected === 0) continue;
    deviations.push(100 * ((rate(scraped, atMs, rangeMs) ?? 0) / expected - 1));
  }
  return { dip: Math.min(0, ...deviations), spike: Math.max(0, ...deviations), windows: deviations.length };
}

/**
 * Returns the requests lost at each counter reset, expressed as milliseconds of load. A negative value means double
 * counting. After a reset the scraper adds the new epoch's value, whereas the true increase is the number of requests
 * since the last scrape of the old epoch.
 */
export function lossPerResetAsMsOfLoad(scraped: readonly Point[], truth: readonly Point[]): number[] {
  const perMs = totalIncrease(truth) / ((truth.at(-1)?.atMs ?? 0) - (truth[0]?.atMs ?? 0));
  const at = (atMs: number) => truth.find((point) => point.atMs === atMs)?.value ?? NaN;
  return findCounterResets(scraped).map(({ atMs, after }) => {
    const before = scraped.findLast((point) => point.atMs < atMs)!;
    return (at(atMs) - at(before.atMs) - after) / perMs;
  });
}

/** Counts the samples of a gauge that differ from the reference value at the time of the scrape. */
export function countMismatches(scraped: readonly Point[], truth: readonly Point[]): number {
  const known = new Map(truth.map(({ atMs, value }) => [atMs, value]));
  return scraped.filter(({ atMs, value }) => known.get(atMs) !== value).length;
}
