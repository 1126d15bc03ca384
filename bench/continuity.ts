/**
 * Measures whether handoffs are visible in Envoy's metrics. Compares rates, counters and gauges with what the clients
 * did across ten handoffs, for each Envoy version. Losses caused by Envoy itself are reported separately.
 *
 * @module
 */
import { ENVOY_VERSIONS } from "../tests/support/envoy/envoys.ts";
import type { Point } from "./continuity/promql.ts";
import { resets, total } from "./continuity/promql.ts";
import {
  CONNECTIONS,
  type ContinuityRun,
  HANDOFFS,
  HELD,
  REQUESTS,
  runContinuity,
  SENT,
  SINK_CONNECTIONS,
  SINK_REQUESTS,
} from "./continuity/run.ts";
import type { Scraped } from "./continuity/scraper.ts";
import { type Deviation, differing, lostAtResetsMs, rateDeviation } from "./continuity/verdict.ts";
import { atMost, type Figure } from "./support/report.ts";
import { round, spread } from "./support/sample.ts";

/**
 * Times are a tenth of typical production values (15 s scrapes, `rate()` over 1 m and 5 m). The stats flush interval
 * corresponds to 1 s rather than Envoy's default of 5 s.
 */
const OPTIONS = {
  program: "dist",
  handoffs: 10,
  everyMs: 6_300,
  scrapeEveryMs: 1_500,
  flushEveryMs: 100,
  requestsPerSecond: 150,
  held: 25,
  drainTimeMs: 1_000,
  parentShutdownTimeMs: 2_000,
} as const;
const RANGES_MS = [6_000, 30_000] as const;
const SINK_PERCENT = 5;

export async function continuityFigures(tell: (text: string) => void): Promise<Figure[]> {
  const seconds = Math.round((OPTIONS.handoffs + 1) * OPTIONS.everyMs / 1000);
  tell(`stats across ${OPTIONS.handoffs} handoffs, three Envoy versions in parallel: ${seconds} s`);
  const runs = await Promise.all(ENVOY_VERSIONS.map((version) => runContinuity({ ...OPTIONS, version })));
  return [lost(runs), sinkRate(runs), scrapedRate(runs), continuedRate(runs), gauges(runs), own(runs)];
}

function lost(runs: readonly ContinuityRun[]): Figure {
  const off = runs.map(({ sent, counted }) => Math.abs(sent - counted));
  return atMost({
    name: `requests miscounted by Envoy's statsd sink in ${OPTIONS.handoffs} handoffs`,
    how:
      "responses received by clients compared with the sum of the deltas sent by Envoy's statsd sink; worst Envoy version",
    unit: "requests",
    value: Math.max(...off),
    bound: "0: counter deltas continue across handoffs",
    table: [
      [
        "Envoy",
        "answered",
        "sink: counted",
        ...RANGES_MS.map((ms) => `sink: rate[${seconds(ms)}]`),
        ...RANGES_MS.map((ms) => `scraped: rate[${seconds(ms)}]`),
        "load missed by scrapes per handoff",
        "wrong gauge samples: scraped, sink",
      ],
      ...runs.map((run) => [
        run.options.version,
        run.sent,
        run.counted,
        ...RANGES_MS.map((ms) => range(run, SINK_REQUESTS, ms)),
        ...RANGES_MS.map((ms) => range(run, REQUESTS, ms)),
        `${round(Math.min(...lostOf(run)), 0)} to ${round(Math.max(...lostOf(run)), 0)} ms`,
        `${offOf(run, CONNECTIONS)}, ${offOf(run, SINK_CONNECTIONS)} of ${of(run, CONNECTIONS).length}`,
      ]),
    ],
  }, 0);
}

function sinkRate(runs: readonly ContinuityRun[]): Figure {
  const [rangeMs] = RANGES_MS;
  const worst = runs.map((run) => far(deviationOf(run, SINK_REQUESTS, rangeMs)));
  return atMost({
    name: "largest deviation of rate() of the statsd counter from the clients' rate",
    how: `rate(requests[${seconds(rangeMs)}]) computed as in Prometheus from a statsd receiver ` +
      `(sampled every ${seconds(OPTIONS.scrapeEveryMs)}, flushed every ${seconds(OPTIONS.flushEveryMs)}), ` +
      "compared with the clients' rate at every quarter of a scrape interval; worst Envoy version",
    unit: "%",
    value: Math.max(...worst),
    bound: `<= ${SINK_PERCENT} % in every window, to allow for flush timing`,
  }, SINK_PERCENT);
}

/**
 * Measures the requests that scraping Envoy directly misses at a handoff. Counts that the parent flushed after its last
 * scrape are not passed to the child, so up to one scrape interval is lost.
 */
function scrapedRate(runs: readonly ContinuityRun[]): Figure {
  const all = runs.flatMap(lostOf);
  const limit = OPTIONS.scrapeEveryMs + OPTIONS.flushEveryMs;
  return atMost({
    name: "load missed by scrapes of /stats/prometheus at a handoff",
    how:
      "an Envoy limitation: each epoch counts from 0 and inherits only what its parent has not flushed, so counts flushed " +
      "since the last scrape are lost; expressed as milliseconds of load, maximum over all handoffs and versions",
    unit: "ms",
    value: Math.max(...all.map(Math.abs)),
    samples: spread(all),
    bound: `<= one scrape interval plus one flush interval (${limit} ms); a stats sink misses nothing`,
  }, limit);
}

function continuedRate(runs: readonly ContinuityRun[]): Figure {
  const [rangeMs, longMs] = RANGES_MS;
  const deviationsOver = (rangeMs: number) =>
    runs.map(({ continued: { series } }) =>
      rateDeviation(series.get(REQUESTS) ?? [], series.get(SENT) ?? [], {
        rangeMs,
        scrapeEveryMs: OPTIONS.scrapeEveryMs,
      })
    );
  const fallen = runs.flatMap(({ continued }) => fallenOf(continued));
  const off = runs.map(({ continued: { series } }) =>
    total(series.get(REQUESTS) ?? []) - total(series.get(SENT) ?? [])
  );
  return atMost({
    name: "largest deviation of rate() of Envoy's counter, scraped through epochd, from the clients' rate",
    how: `rate(requests[${seconds(rangeMs)}]) of GET /v1/services/envoy/envoy/metrics, as above; worst Envoy version`,
    unit: "%",
    value: fallen.length > 0 ? Infinity : Math.max(...deviationsOver(rangeMs).map(far)),
    bound: `<= ${SINK_PERCENT} % in every window, and no counter decreases`,
    notes: [
      `counted minus actual requests in ${OPTIONS.handoffs} handoffs: ${off.join(", ")}; ` +
      `series that decreased: ${fallen.length}`,
      `rate[${seconds(longMs)}]: ${deviationsOver(longMs).map(rangeText).join(", ")}`,
    ],
  }, SINK_PERCENT);
}

function gauges(runs: readonly ContinuityRun[]): Figure {
  const value = Math.max(...runs.flatMap((run) => [offOf(run, CONNECTIONS), offOf(run, SINK_CONNECTIONS)]));
  return atMost({
    name: "connection gauge samples that differ from the clients' open connections",
    how:
      `${OPTIONS.held} idle connections, reopened when a parent exits; listener.downstream_cx_active in every scrape ` +
      "and at the statsd sink, compared with the clients' count at that time; worst Envoy version",
    unit: "samples",
    value,
    bound: "<= 1 per handoff, while the parent exits",
  }, OPTIONS.handoffs);
}

function own(runs: readonly ContinuityRun[]): Figure {
  const fallen = runs.flatMap((run) => fallenOf(run.epochd));
  const counts = runs.map((run) => total(run.epochd.series.get(HANDOFFS) ?? []));
  const wrong = counts.filter((count) => count !== OPTIONS.handoffs).length;
  const missed = runs.reduce((sum, run) => sum + run.epochd.missed.length, 0);
  return atMost({
    name: "decreasing counters, uncounted handoffs and failed scrapes in epochd's own metrics",
    how: "every counter in epochd's /metrics, scraped at the same times; epochd keeps running across handoffs",
    unit: "",
    value: fallen.length + wrong + missed,
    bound: "0",
    notes: [
      `handoffs counted: ${counts.join(", ")}; ${runs[0]?.epochd.series.size} series, ${
        runs[0]?.epochd.scrapes
      } scrapes each`,
    ],
  }, 0);
}

function fallenOf({ series }: Scraped): readonly string[] {
  return [...series].filter(([, points]) => resets(points).length > 0).map(([name]) => name);
}

function of(run: ContinuityRun, name: string): readonly Point[] {
  return run.envoy.series.get(name) ?? [];
}

function lostOf(run: ContinuityRun): number[] {
  return lostAtResetsMs(of(run, REQUESTS), of(run, SENT));
}

function deviationOf(run: ContinuityRun, name: string, rangeMs: number) {
  return rateDeviation(of(run, name), of(run, SENT), { rangeMs, scrapeEveryMs: OPTIONS.scrapeEveryMs });
}

/**
 * Returns the larger of the dip and the spike, in percent. Returns Infinity without samples, so that the check fails.
 */
function far({ dip, spike, windows }: Deviation): number {
  return windows === 0 ? Infinity : Math.max(-dip, spike);
}

function range(run: ContinuityRun, name: string, rangeMs: number): string {
  return rangeText(deviationOf(run, name, rangeMs));
}

function rangeText({ dip, spike }: Deviation): string {
  return `${round(dip)} to +${round(spike)} %`;
}

function offOf(run: ContinuityRun, name: string): number {
  return differing(of(run, name), of(run, HELD));
}

function seconds(ms: number): string {
  return `${ms / 1000} s`;
}
