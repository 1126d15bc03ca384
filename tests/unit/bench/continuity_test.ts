/**
 * Tests that the stats continuity benchmark computes rates and increases as Prometheus does.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parseExposition } from "../../../bench/continuity/exposition.ts";
import { findCounterResets, increase, type Point, rate, totalIncrease } from "../../../bench/continuity/promql.ts";
import { applyStatsdLine } from "../../../bench/continuity/statsd.ts";
import { countMismatches, lossPerResetAsMsOfLoad, rateDeviation } from "../../../bench/continuity/deviation.ts";

/** Returns `values` as samples taken every `stepMs`, starting at `fromMs`. */
function makeSamples(values: readonly number[], stepMs = 1_000, fromMs = 0): Point[] {
  return values.map((value, at) => ({ atMs: fromMs + at * stepMs, value }));
}

function assertClose(actual: number | undefined, expected: number): void {
  assert.ok(actual !== undefined && Math.abs(actual - expected) < 1e-9, `${actual} is not ${expected}`);
}

Deno.test("the rate of a steady counter is its slope, wherever the window lies", () => {
  const steady = makeSamples(Array.from({ length: 20 }, (_, at) => 1_000 + 50 * at));
  for (const atMs of [10_000, 10_100, 10_500, 10_900]) assertClose(rate(steady, atMs, 5_000), 50);
});

Deno.test("increase extrapolates to the window's edges, but only by half a step where samples are missing", () => {
  const samples = makeSamples([1_000, 1_010, 1_020, 1_030]);
  // The window extends 300 ms before the first sample and 500 ms after the last, so both sides are extrapolated fully.
  assertClose(increase(samples, 3_500, 3_800), 38);
  // The window starts 7 s before the first sample, so only half a step is added there.
  assertClose(increase(samples, 3_500, 10_500), 40);
  // The window ends 4 s after the last sample.
  assertClose(increase(samples, 7_000, 7_300), 38);
});

Deno.test("increase does not extrapolate a counter below zero", () => {
  // The counter starts at 2 and grows by 10 per second, so it was 0 just 0.2 s before the first sample.
  assertClose(increase(makeSamples([2, 12, 22]), 2_000, 2_900), 22);
});

Deno.test("after a counter reset only the new values count, and the lost increments show as a dip", () => {
  const reset = makeSamples([100, 110, 120, 5, 15]);
  assert.deepEqual(findCounterResets(reset), [{ atMs: 3_000, before: 120, after: 5 }]);
  assert.equal(totalIncrease(reset), 35);
  assertClose(increase(reset, 4_500, 5_000), 35 * 5 / 4);
});

Deno.test("a rate needs two samples, and a sample at the start of the window is excluded", () => {
  assert.equal(rate([], 1_000, 5_000), undefined);
  assert.equal(rate(makeSamples([1]), 1_000, 5_000), undefined);
  assert.equal(rate(makeSamples([1, 2]), 1_000, 1_000), undefined);
  assert.deepEqual([totalIncrease([]), findCounterResets([])], [0, []]);
});

Deno.test("the rate deviation is zero for identical series and shows a dip where scrapes missed increments", () => {
  const truth = makeSamples(Array.from({ length: 40 }, (_, at) => 10_000 + 100 * at));
  const none = rateDeviation(truth, truth, { rangeMs: 5_000, scrapeEveryMs: 1_000 });
  assert.deepEqual([none.dip, none.spike], [0, 0]);
  assert.ok(none.windows > 100);
  const missing = truth.map(({ atMs, value }, at) => ({ atMs, value: at < 20 ? value : value - 100 }));
  const { dip, spike } = rateDeviation(missing, truth, { rangeMs: 5_000, scrapeEveryMs: 1_000 });
  assert.ok(dip <= -20 && dip > -30, String(dip));
  assert.equal(spike, 0);
  // A gap in the scrapes that is longer than the window counts as a dip to zero. The window is not skipped.
  const withGap = truth.filter(({ atMs }) => atMs < 15_000 || atMs > 25_000);
  assert.equal(rateDeviation(withGap, truth, { rangeMs: 5_000, scrapeEveryMs: 1_000 }).dip, -100);
});

Deno.test("increments lost at a reset are expressed in milliseconds of load, and double counting is negative", () => {
  const truth = makeSamples([0, 100, 200, 300, 400]);
  assertClose(lossPerResetAsMsOfLoad(makeSamples([0, 100, 40, 140, 240]), truth)[0], 600);
  assertClose(lossPerResetAsMsOfLoad(makeSamples([0, 100, 99, 199, 120]), truth)[1], -200);
  assert.deepEqual(lossPerResetAsMsOfLoad(truth, truth), []);
});

Deno.test("a gauge's samples are compared with the true value at the same time", () => {
  assert.equal(countMismatches(makeSamples([25, 25, 26]), makeSamples([25, 25, 25])), 1);
  assert.equal(countMismatches(makeSamples([25], 1_000, 7_000), makeSamples([25])), 1);
});

Deno.test("the Prometheus text format is parsed by series, skipping comments and invalid lines", () => {
  const text = [
    "# TYPE a counter",
    'a{b="c d",e="}"} 12',
    "plain 1.5e3 1700000000000",
    "up +Inf",
    "",
    "not a line at all!",
  ].join("\n");
  assert.deepEqual([...parseExposition(text)].slice(0, 3), [['a{b="c d",e="}"}', 12], ["plain", 1_500], [
    "up",
    Infinity,
  ]]);
});

Deno.test("statsd counters add up, gauges are replaced and timings are ignored", () => {
  const values = new Map<string, number>();
  for (const line of ["a.b:2|c", "a.b:3|c", "g:7|g", "g:4|g", "t:12|ms", "listener.127.0.0.1_80.x:1|g", "nonsense"]) {
    applyStatsdLine(values, line);
  }
  assert.deepEqual([...values], [["a.b", 5], ["g", 4], ["listener.127.0.0.1_80.x", 1]]);
});
