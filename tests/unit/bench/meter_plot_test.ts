/**
 * Tests the drop meter's time series calculations and the structure of its SVG plots.
 *
 * @module
 */
import assert from "node:assert/strict";
import { plotSvg } from "../../../bench/meter/results/plot.ts";
import {
  longestGapBetweenResponsesMs,
  percentile,
  summarizeResponsesByTimeWindow,
} from "../../../bench/meter/results/timeline.ts";

Deno.test("percentiles use the nearest-rank method", () => {
  const values = Array.from({ length: 100 }, (_, at) => at + 1);
  assert.deepEqual([0, 0.5, 0.99, 0.995, 1].map((share) => percentile(values, share)), [1, 50, 99, 100, 100]);
  assert.equal(percentile([7], 0.5), 7);
  assert.ok(Number.isNaN(percentile([], 0.5)));
});

Deno.test("the timeline has fixed windows, no latency for empty ones, and omits an incomplete last window", () => {
  const responses = [{ atMs: 1_010, tookMs: 3 }, { atMs: 1_020, tookMs: 1 }, { atMs: 1_510, tookMs: 2 }, {
    atMs: 1_760,
    tookMs: 9,
  }];
  assert.deepEqual(summarizeResponsesByTimeWindow(responses, 1_000, 1_800, 250), [
    { fromMs: 0, perSecond: 8, p50Ms: 1, p99Ms: 3, maxMs: 3 },
    { fromMs: 250, perSecond: 0 },
    { fromMs: 500, perSecond: 4, p50Ms: 2, p99Ms: 2, maxMs: 2 },
  ]);
  assert.deepEqual(summarizeResponsesByTimeWindow([], 1_000, 1_000, 250), []);
});

Deno.test("the longest gap includes the start and end of the run and accepts unsorted responses", () => {
  assert.equal(longestGapBetweenResponsesMs([{ atMs: 300, tookMs: 1 }, { atMs: 100, tookMs: 1 }], 0, 350), 200);
  assert.equal(longestGapBetweenResponsesMs([], 0, 500), 500);
});

const WINDOWS = [
  { fromMs: 0, perSecond: 2_000, p50Ms: 0.2, p99Ms: 2, maxMs: 30 },
  { fromMs: 250, perSecond: 0 },
  { fromMs: 500, perSecond: 1_900, p50Ms: 0.1, p99Ms: 1, maxMs: 3 },
];

Deno.test("the plot breaks lines at gaps, marks handoffs and drops, and supports a dark theme", () => {
  const svg = plotSvg({
    title: `a <peer> & "another"`,
    durationMs: 750,
    windows: WINDOWS,
    marks: [{ atMs: 250, kind: "live" }, { atMs: 400, kind: "gone" }, { atMs: 300, kind: "drop" }, {
      atMs: 300.01,
      kind: "drop",
    }],
  });
  const countMatches = (pattern: RegExp) => [...svg.matchAll(pattern)].length;
  assert.equal(
    /class="p50" d="(M[^M]+M[^"]+)"\/>\s*<line class="drop"/.test(svg),
    true,
    "the line must have two segments",
  );
  // The legend has one mark of each kind, and drops at the same position share one tick.
  assert.deepEqual([countMatches(/class="live"/g), countMatches(/class="gone"/g), countMatches(/class="drop"/g)], [
    2,
    2,
    2,
  ]);
  assert.match(svg, /a &lt;peer&gt; &amp; &quot;another&quot;/);
  assert.match(svg, /prefers-color-scheme: dark/);
  assert.doesNotMatch(svg, /NaN|Infinity|undefined/);
});

Deno.test("a plot without data contains no invalid numbers", () => {
  const svg = plotSvg({ title: "nothing", durationMs: 0, windows: [], marks: [] });
  assert.doesNotMatch(svg, /NaN|Infinity|undefined/);
});
