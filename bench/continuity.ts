/**
 * Measures whether handoffs are visible in Envoy's metrics. Compares rates, counters and gauges with what the clients
 * did across ten handoffs, for each Envoy version. Losses caused by Envoy itself are reported separately.
 *
 * @module
 */
import { ENVOY_VERSIONS } from "../tests/support/envoy/envoys.ts";
import type { Point } from "./continuity/promql.ts";
import { findCounterResets, totalIncrease } from "./continuity/promql.ts";
import {
  CONNECTIONS,
  type ContinuityRun,
  HANDOFFS,
  HELD,
  REQUESTS,
  scrapeMetricsAcrossHandoffs,
  SENT,
  SINK_CONNECTIONS,
  SINK_REQUESTS,
} from "./continuity/run.ts";
import type { ScrapeResults } from "./continuity/scraper.ts";
import { countMismatches, type Deviation, lossPerResetAsMsOfLoad, rateDeviation } from "./continuity/deviation.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { medianAndRange, round } from "./support/sample.ts";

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

export async function benchmarkMetricsContinuity(progress: (text: string) => void): Promise<Figure[]> {
  const seconds = Math.round((OPTIONS.handoffs + 1) * OPTIONS.everyMs / 1000);
  progress(`stats across ${OPTIONS.handoffs} handoffs, three Envoy versions in parallel: ${seconds} s`);
  const runs = await Promise.all(ENVOY_VERSIONS.map((version) => scrapeMetricsAcrossHandoffs({ ...OPTIONS, version })));
  return [
    statsdMiscountFigure(runs),
    statsdRateDeviationFigure(runs),
    scrapeLossFigure(runs),
    wrongConnectionGaugeSamplesFigure(runs),
    epochdMetricErrorsFigure(runs),
  ];
}

function statsdMiscountFigure(runs: readonly ContinuityRun[]): Figure {
  const off = runs.map(({ sent, counted }) => Math.abs(sent - counted));
  return figureWithLimit({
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
        ...RANGES_MS.map((ms) => `sink: rate[${formatSeconds(ms)}]`),
        ...RANGES_MS.map((ms) => `scraped: rate[${formatSeconds(ms)}]`),
        "load missed by scrapes per handoff",
        "wrong gauge samples: scraped, sink",
      ],
      ...runs.map((run) => [
        run.options.version,
        run.sent,
        run.counted,
        ...RANGES_MS.map((ms) => formatSeriesDeviation(run, SINK_REQUESTS, ms)),
        ...RANGES_MS.map((ms) => formatSeriesDeviation(run, REQUESTS, ms)),
        `${round(Math.min(...requestsLostAtResetsAsMsOfLoad(run)), 0)} to ${
          round(Math.max(...requestsLostAtResetsAsMsOfLoad(run)), 0)
        } ms`,
        `${countWrongGaugeSamples(run, CONNECTIONS)}, ${countWrongGaugeSamples(run, SINK_CONNECTIONS)} of ${
          envoySeries(run, CONNECTIONS).length
        }`,
      ]),
    ],
  }, 0);
}

function statsdRateDeviationFigure(runs: readonly ContinuityRun[]): Figure {
  const [rangeMs] = RANGES_MS;
  const worst = runs.map((run) => maxAbsoluteDeviationPercent(deviationFromClientRate(run, SINK_REQUESTS, rangeMs)));
  return figureWithLimit({
    name: "largest deviation of rate() of the statsd counter from the clients' rate",
    how: `rate(requests[${formatSeconds(rangeMs)}]) computed as in Prometheus from a statsd receiver ` +
      `(sampled every ${formatSeconds(OPTIONS.scrapeEveryMs)}, flushed every ${
        formatSeconds(OPTIONS.flushEveryMs)
      }), ` +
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
function scrapeLossFigure(runs: readonly ContinuityRun[]): Figure {
  const all = runs.flatMap(requestsLostAtResetsAsMsOfLoad);
  const limit = OPTIONS.scrapeEveryMs + OPTIONS.flushEveryMs;
  return figureWithLimit({
    name: "load missed by scrapes of /stats/prometheus at a handoff",
    how:
      "an Envoy limitation: each epoch counts from 0 and inherits only what its parent has not flushed, so counts flushed " +
      "since the last scrape are lost; expressed as milliseconds of load, maximum over all handoffs and versions",
    unit: "ms",
    value: Math.max(...all.map(Math.abs)),
    samples: medianAndRange(all),
    bound: `<= one scrape interval plus one flush interval (${limit} ms); a stats sink misses nothing`,
  }, limit);
}

function wrongConnectionGaugeSamplesFigure(runs: readonly ContinuityRun[]): Figure {
  const value = Math.max(
    ...runs.flatMap((run) => [countWrongGaugeSamples(run, CONNECTIONS), countWrongGaugeSamples(run, SINK_CONNECTIONS)]),
  );
  return figureWithLimit({
    name: "connection gauge samples that differ from the clients' open connections",
    how:
      `${OPTIONS.held} idle connections, reopened when a parent exits; listener.downstream_cx_active in every scrape ` +
      "and at the statsd sink, compared with the clients' count at that time; worst Envoy version",
    unit: "samples",
    value,
    bound: "<= 1 per handoff, while the parent exits",
  }, OPTIONS.handoffs);
}

function epochdMetricErrorsFigure(runs: readonly ContinuityRun[]): Figure {
  const fallen = runs.flatMap((run) => decreasedSeries(run.epochd));
  const counts = runs.map((run) => totalIncrease(run.epochd.series.get(HANDOFFS) ?? []));
  const wrong = counts.filter((count) => count !== OPTIONS.handoffs).length;
  const missed = runs.reduce((sum, run) => sum + run.epochd.missed.length, 0);
  return figureWithLimit({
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

function decreasedSeries({ series }: ScrapeResults): readonly string[] {
  return [...series].filter(([, points]) => findCounterResets(points).length > 0).map(([name]) => name);
}

function envoySeries(run: ContinuityRun, name: string): readonly Point[] {
  return run.envoy.series.get(name) ?? [];
}

function requestsLostAtResetsAsMsOfLoad(run: ContinuityRun): number[] {
  return lossPerResetAsMsOfLoad(envoySeries(run, REQUESTS), envoySeries(run, SENT));
}

function deviationFromClientRate(run: ContinuityRun, name: string, rangeMs: number) {
  return rateDeviation(envoySeries(run, name), envoySeries(run, SENT), {
    rangeMs,
    scrapeEveryMs: OPTIONS.scrapeEveryMs,
  });
}

/**
 * Returns the larger of the dip and the spike, in percent. Returns Infinity without samples, so that the check fails.
 */
function maxAbsoluteDeviationPercent({ dip, spike, windows }: Deviation): number {
  return windows === 0 ? Infinity : Math.max(-dip, spike);
}

function formatSeriesDeviation(run: ContinuityRun, name: string, rangeMs: number): string {
  return formatDeviation(deviationFromClientRate(run, name, rangeMs));
}

function formatDeviation({ dip, spike }: Deviation): string {
  return `${round(dip)} to +${round(spike)} %`;
}

function countWrongGaugeSamples(run: ContinuityRun, name: string): number {
  return countMismatches(envoySeries(run, name), envoySeries(run, HELD));
}

function formatSeconds(ms: number): string {
  return `${ms / 1000} s`;
}
