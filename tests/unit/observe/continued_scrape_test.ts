/**
 * Tests how counters are continued across hot restarts, using Envoy's real Prometheus text format and many series. The
 * model in tests/property/counters_test.ts covers neither.
 *
 * @module
 */
import assert from "node:assert/strict";
import {
  ContinuedScrape,
  createParserThatSavesFinalTotals,
  createParserThatSubtractsInheritedCounts,
} from "../../../lib/observe/metrics/continued_scrape.ts";
import { CounterOffsets, hashSeriesNameAndLabels } from "../../../lib/observe/metrics/counter_offsets.ts";

const encode = (text: string) => new TextEncoder().encode(text);

/**
 * Returns `currentScrape` with its counters adjusted to continue from the predecessor Envoy's, given the predecessor's
 * last scrape and the successor's first scrape.
 */
function adjustCountersAfterHandoff(
  predecessorLastScrape: string,
  successorFirstScrape: string,
  currentScrape = successorFirstScrape,
): string {
  const offsets = new CounterOffsets();
  createParserThatSavesFinalTotals(offsets).parseChunk(encode(predecessorLastScrape));
  offsets.foldLastValuesIntoOffsets();
  createParserThatSubtractsInheritedCounts(offsets).parseChunk(encode(successorFirstScrape));
  return new TextDecoder().decode(new ContinuedScrape(offsets).addOffsetsToChunk(encode(currentScrape)));
}

const formatHistogram = (buckets: Readonly<Record<string, number>>, sum: number, count: number) => {
  const rows = Object.entries(buckets).map(([bound, value]) => `h_bucket{le="${bound}"} ${value}\n`);
  return `# TYPE h histogram\n${rows.join("")}h_sum{} ${sum}\nh_count{} ${count}\n`;
};

Deno.test("counter offsets leave gauges, summaries, comments and new counters unchanged", () => {
  const text =
    '# HELP a b\n# TYPE g gauge\ng{x="}{ 5"} 4\n\n# TYPE c counter\nc_new 3\n# TYPE s summary\ns{quantile="0.5"} 1\n';
  assert.equal(adjustCountersAfterHandoff('# TYPE g gauge\ng{x="}{ 5"} 9\n# TYPE c counter\nc 4\n', text), text);
});

Deno.test("a counter continues across a handoff, even above 2^32 or in exponent notation", () => {
  const formatCounter = (value: string) => `# TYPE c counter\nc{x="a b"} ${value}\n`;
  assert.equal(
    adjustCountersAfterHandoff(formatCounter("7000000000"), formatCounter("5"), formatCounter("8")),
    formatCounter("7000000003"),
  );
  assert.equal(
    adjustCountersAfterHandoff(formatCounter("1.5e3"), formatCounter("0"), formatCounter("2")),
    formatCounter("1502"),
  );
});

Deno.test("histogram buckets stay cumulative when the bucket boundaries change across a handoff", () => {
  const before = formatHistogram({ 1: 10, 5: 20, "+Inf": 30 }, 40, 30);
  const now = formatHistogram({ 1: 1, 2: 1, 5: 2, 9: 2, "+Inf": 3 }, 4, 3);
  const none = formatHistogram({ 1: 0, 2: 0, 5: 0, 9: 0, "+Inf": 0 }, 0, 0);
  assert.equal(
    adjustCountersAfterHandoff(before, none, now),
    formatHistogram({ 1: 11, 2: 11, 5: 22, 9: 22, "+Inf": 33 }, 44, 33),
  );
});

Deno.test("a histogram reset drops the offsets of all its buckets", () => {
  const offsets = new CounterOffsets();
  createParserThatSavesFinalTotals(offsets).parseChunk(encode(formatHistogram({ 1: 10, "+Inf": 30 }, 40, 30)));
  offsets.foldLastValuesIntoOffsets();
  const applyOffsets = (text: string) =>
    new TextDecoder().decode(new ContinuedScrape(offsets).addOffsetsToChunk(encode(text)));
  assert.equal(
    applyOffsets(formatHistogram({ 1: 0, "+Inf": 5 }, 9, 5)),
    formatHistogram({ 1: 10, "+Inf": 35 }, 49, 35),
  );
  const afterReset = formatHistogram({ 1: 1, "+Inf": 2 }, 3, 2);
  assert.equal(applyOffsets(afterReset), afterReset);
});

Deno.test("50,000 series keep separate offsets that survive serialisation", () => {
  const makeSeriesKey = (at: number) => {
    const name = encode(`envoy_cluster_upstream_rq_total{envoy_cluster_name="service-${at}"} `);
    return hashSeriesNameAndLabels(name, 0, name.length);
  };
  const offsets = new CounterOffsets();
  for (let at = 0; at < 50_000; at++) offsets.setFinalTotal(makeSeriesKey(at), at + 1);
  offsets.foldLastValuesIntoOffsets();
  const read = CounterOffsets.decode(offsets.encode());
  for (const from of [offsets, read!]) {
    assert.equal(from.size, 50_000);
    for (let at = 0; at < 50_000; at++) {
      const index = from.findIndex(makeSeriesKey(at));
      if (from.offsetAt(index) !== at + 1) assert.fail(`series ${at} has ${from.offsetAt(index)}`);
    }
  }
  assert.equal(offsets.findIndex(makeSeriesKey(50_000)), -1);
  assert.equal(CounterOffsets.decode(offsets.encode().subarray(1)), undefined);
});

/** Returns counters with identical names and labels, as Envoy prints them for the clusters x.v-1 and x.v_1. */
const formatDuplicateCounters = (...values: number[]) =>
  values.map((value) => `# TYPE c counter\nc{x="x"} ${value}\n`).join("");

Deno.test("series with the same name and labels each continue from their own count", () => {
  assert.equal(
    adjustCountersAfterHandoff(
      formatDuplicateCounters(100, 7),
      formatDuplicateCounters(0, 0),
      formatDuplicateCounters(5, 1),
    ),
    formatDuplicateCounters(105, 8),
  );
  assert.equal(
    adjustCountersAfterHandoff(
      formatDuplicateCounters(0, 7, 0),
      formatDuplicateCounters(0, 0, 0),
      formatDuplicateCounters(5, 1, 2),
    ),
    formatDuplicateCounters(5, 8, 2),
  );
  assert.equal(
    adjustCountersAfterHandoff(formatDuplicateCounters(100), formatDuplicateCounters(0), formatDuplicateCounters(5, 1)),
    formatDuplicateCounters(105, 1),
  );
});

Deno.test("a partial scrape that contains one of two duplicate series changes neither offset", () => {
  const offsets = new CounterOffsets();
  createParserThatSavesFinalTotals(offsets).parseChunk(encode(formatDuplicateCounters(100, 7)));
  offsets.foldLastValuesIntoOffsets();
  const applyOffsets = (text: string, isPartial: boolean) =>
    new TextDecoder().decode(new ContinuedScrape(offsets, { isPartial }).addOffsetsToChunk(encode(text)));
  assert.equal(applyOffsets(formatDuplicateCounters(5, 1), false), formatDuplicateCounters(105, 8));
  assert.equal(applyOffsets(formatDuplicateCounters(1), true), formatDuplicateCounters(1));
  assert.equal(applyOffsets(formatDuplicateCounters(5, 1), false), formatDuplicateCounters(105, 8));
});
