/**
 * Tests counter offsets with what the model in tests/property/counters_test.ts lacks: Envoy's real Prometheus text
 * format, and many series.
 *
 * @module
 */
import assert from "node:assert/strict";
import { ContinuedScrape, firstScrape, lastScrape } from "../../../lib/observe/metrics/continued_scrape.ts";
import { seriesKey, Sums } from "../../../lib/observe/metrics/sums.ts";

const encode = (text: string) => new TextEncoder().encode(text);

/**
 * Returns the scrape `now` with counter offsets applied, given the predecessor's last scrape and the successor's first
 * scrape.
 */
function shown(before: string, began: string, now = began): string {
  const sums = new Sums();
  lastScrape(sums).take(encode(before));
  sums.beginNext();
  firstScrape(sums).take(encode(began));
  return new TextDecoder().decode(new ContinuedScrape(sums).take(encode(now)));
}

const histogram = (buckets: Readonly<Record<string, number>>, sum: number, count: number) => {
  const rows = Object.entries(buckets).map(([bound, value]) => `h_bucket{le="${bound}"} ${value}\n`);
  return `# TYPE h histogram\n${rows.join("")}h_sum{} ${sum}\nh_count{} ${count}\n`;
};

Deno.test("counter offsets leave gauges, summaries, comments and new counters unchanged", () => {
  const text =
    '# HELP a b\n# TYPE g gauge\ng{x="}{ 5"} 4\n\n# TYPE c counter\nc_new 3\n# TYPE s summary\ns{quantile="0.5"} 1\n';
  assert.equal(shown('# TYPE g gauge\ng{x="}{ 5"} 9\n# TYPE c counter\nc 4\n', text), text);
});

Deno.test("a counter continues across a handoff, even above 2^32 or in exponent notation", () => {
  const counter = (value: string) => `# TYPE c counter\nc{x="a b"} ${value}\n`;
  assert.equal(shown(counter("7000000000"), counter("5"), counter("8")), counter("7000000003"));
  assert.equal(shown(counter("1.5e3"), counter("0"), counter("2")), counter("1502"));
});

Deno.test("histogram buckets stay cumulative when the bucket boundaries change across a handoff", () => {
  const before = histogram({ 1: 10, 5: 20, "+Inf": 30 }, 40, 30);
  const now = histogram({ 1: 1, 2: 1, 5: 2, 9: 2, "+Inf": 3 }, 4, 3);
  const none = histogram({ 1: 0, 2: 0, 5: 0, 9: 0, "+Inf": 0 }, 0, 0);
  assert.equal(shown(before, none, now), histogram({ 1: 11, 2: 11, 5: 22, 9: 22, "+Inf": 33 }, 44, 33));
});

Deno.test("a histogram reset drops the offsets of all its buckets", () => {
  const sums = new Sums();
  lastScrape(sums).take(encode(histogram({ 1: 10, "+Inf": 30 }, 40, 30)));
  sums.beginNext();
  const show = (text: string) => new TextDecoder().decode(new ContinuedScrape(sums).take(encode(text)));
  assert.equal(show(histogram({ 1: 0, "+Inf": 5 }, 9, 5)), histogram({ 1: 10, "+Inf": 35 }, 49, 35));
  const anew = histogram({ 1: 1, "+Inf": 2 }, 3, 2);
  assert.equal(show(anew), anew);
});

Deno.test("50,000 series keep separate offsets that survive serialisation", () => {
  const key = (at: number) => {
    const name = encode(`envoy_cluster_upstream_rq_total{envoy_cluster_name="service-${at}"} `);
    return seriesKey(name, 0, name.length);
  };
  const sums = new Sums();
  for (let at = 0; at < 50_000; at++) sums.end(key(at), at + 1);
  sums.beginNext();
  const read = Sums.decode(sums.encode());
  for (const from of [sums, read!]) {
    assert.equal(from.size, 50_000);
    for (let at = 0; at < 50_000; at++) {
      const place = from.find(key(at));
      if (from.sumAt(place) !== at + 1) assert.fail(`series ${at} has ${from.sumAt(place)}`);
    }
  }
  assert.equal(sums.find(key(50_000)), -1);
  assert.equal(Sums.decode(sums.encode().subarray(1)), undefined);
});

/** Returns counters with identical names and labels, as Envoy prints them for the clusters x.v-1 and x.v_1. */
const duplicates = (...values: number[]) => values.map((value) => `# TYPE c counter\nc{x="x"} ${value}\n`).join("");

Deno.test("series with the same name and labels each continue from their own count", () => {
  assert.equal(shown(duplicates(100, 7), duplicates(0, 0), duplicates(5, 1)), duplicates(105, 8));
  assert.equal(shown(duplicates(0, 7, 0), duplicates(0, 0, 0), duplicates(5, 1, 2)), duplicates(5, 8, 2));
  assert.equal(shown(duplicates(100), duplicates(0), duplicates(5, 1)), duplicates(105, 1));
});

Deno.test("a partial scrape that contains one of two duplicate series changes neither offset", () => {
  const sums = new Sums();
  lastScrape(sums).take(encode(duplicates(100, 7)));
  sums.beginNext();
  const show = (text: string, isPartial: boolean) =>
    new TextDecoder().decode(new ContinuedScrape(sums, { isPartial }).take(encode(text)));
  assert.equal(show(duplicates(5, 1), false), duplicates(105, 8));
  assert.equal(show(duplicates(1), true), duplicates(1));
  assert.equal(show(duplicates(5, 1), false), duplicates(105, 8));
});
