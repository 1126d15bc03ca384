/**
 * Checks that epochd continues Envoy's counters and histograms correctly across epochs, against a model of how Envoy
 * counts, transfers and exposes them.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { parseExposition } from "../../bench/continuity/exposition.ts";
import {
  ContinuedScrape,
  createParserThatSavesFinalTotals,
  createParserThatSubtractsInheritedCounts,
} from "../../lib/observe/metrics/continued_scrape.ts";
import type { ExpositionParser } from "../../lib/observe/metrics/exposition.ts";
import { CounterOffsets } from "../../lib/observe/metrics/counter_offsets.ts";
import { property } from "./check.ts";

const COUNTERS = ["a", "b", "c"] as const;
type Counter = typeof COUNTERS[number];
const BOUNDS = ["0.5", "1", "+Inf"] as const;

type Action =
  | { readonly kind: "count"; readonly by: "newest" | "parent"; readonly counter: Counter; readonly times: number }
  | { readonly kind: "observe"; readonly bound: number }
  /**
   * The serving Envoy flushes stats, which merges in its parent's counter increments. Counts that an Envoy has flushed
   * are not transferred to its child at the next hot restart.
   */
  | { readonly kind: "flush" }
  | { readonly kind: "handoff" }
  | { readonly kind: "parent_ends" }
  | { readonly kind: "scrape" }
  | { readonly kind: "supervisor_restarts" }
  /** The counter's cluster is removed. It is added again the next time the counter is incremented. */
  | { readonly kind: "remove"; readonly counter: Counter };

const anyAction: fc.Arbitrary<Action> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant("count" as const),
      by: fc.constantFrom("newest", "parent"),
      counter: fc.constantFrom(...COUNTERS),
      times: fc.integer({ min: 1, max: 1_000 }),
    }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("observe" as const), bound: fc.nat(2) }) },
  { weight: 8, arbitrary: fc.constantFrom<Action[]>({ kind: "flush" }, { kind: "handoff" }, { kind: "scrape" }) },
  { weight: 2, arbitrary: fc.constantFrom<Action[]>({ kind: "parent_ends" }, { kind: "supervisor_restarts" }) },
);
const removal = fc.record({ kind: fc.constant("remove" as const), counter: fc.constantFrom(...COUNTERS) });

/** The stats of one simulated Envoy process. */
class SimulatedEnvoyStats {
  readonly counters = new Map<Counter, number>();
  /** Counter values that have already been flushed, or transferred to the child. */
  readonly transferred = new Map<Counter, number>();
  readonly buckets = BOUNDS.map(() => 0);

  increment(counter: Counter, times: number): void {
    this.counters.set(counter, (this.counters.get(counter) ?? 0) + times);
  }

  mergeFrom(parent: SimulatedEnvoyStats | undefined): void {
    for (const [counter, value] of parent?.counters ?? []) {
      const increment = value - (parent!.transferred.get(counter) ?? 0);
      if (increment > 0) this.increment(counter, increment);
      parent!.transferred.set(counter, value);
    }
  }

  flush(): void {
    for (const [counter, value] of this.counters) this.transferred.set(counter, value);
  }

  toPrometheusText(): string {
    const counters = [...this.counters].map(([name, value]) =>
      `# TYPE envoy_${name} counter\nenvoy_${name}{x="1"} ${value}\n`
    );
    const buckets = this.buckets.map((increment, at) => `envoy_ms_bucket{x="a b",le="${BOUNDS[at]}"} ${increment}\n`);
    const observed = this.buckets.at(-1)!;
    return `${counters.join("")}# TYPE envoy_active gauge\nenvoy_active{} 7\n` +
      `# TYPE envoy_ms histogram\n${buckets.join("")}envoy_ms_sum{x="a b"} ${
        observed / 4
      }\nenvoy_ms_count{x="a b"} ${observed}\n`;
  }
}

/** A chain of Envoy epochs scraped through epochd. Each scrape response is split into chunks at arbitrary offsets. */
class EpochChain {
  newest = new SimulatedEnvoyStats();
  parent: SimulatedEnvoyStats | undefined;
  offsets = new CounterOffsets();

  constructor(private readonly cuts: readonly number[]) {}

  scrape(): ReadonlyMap<string, number> {
    const scrape = new ContinuedScrape(this.offsets);
    const decoder = new TextDecoder();
    let text = "";
    this.#readMetricsInChunks(
      this.newest,
      (piece) => text += decoder.decode(scrape.addOffsetsToChunk(piece), { stream: true }),
    );
    assert.ok(scrape.isComplete);
    return parseExposition(text);
  }

  handOff(): void {
    const child = new SimulatedEnvoyStats();
    // The child merges its parent's stats when it becomes LIVE, before it has served any traffic.
    child.mergeFrom(this.newest);
    const feed = (process: SimulatedEnvoyStats, exposition: ExpositionParser) =>
      this.#readMetricsInChunks(process, (piece) => exposition.parseChunk(piece));
    feed(this.newest, createParserThatSavesFinalTotals(this.offsets));
    this.offsets.foldLastValuesIntoOffsets();
    feed(child, createParserThatSubtractsInheritedCounts(this.offsets));
    [this.parent, this.newest] = [this.newest, child];
  }

  #readMetricsInChunks(process: SimulatedEnvoyStats, take: (piece: Uint8Array) => void): void {
    const bytes = new TextEncoder().encode(process.toPrometheusText());
    const ends = [...this.cuts.map((cut) => cut % bytes.length), bytes.length].sort((a, b) => a - b);
    let start = 0;
    for (const end of ends) {
      take(bytes.slice(start, end));
      start = end;
    }
  }
}

const scenario = fc.record({
  actions: fc.array(anyAction, { minLength: 5, maxLength: 60 }),
  cuts: fc.array(fc.nat(2_000), { maxLength: 6 }),
});

property(
  "every increment in any epoch is counted exactly once",
  scenario,
  {
    runs: 1_000,
  },
  ({ actions, cuts }) => {
    const chain = new EpochChain(cuts);
    const counted = new Map<Counter, number>();
    let observed = 0;
    const check = () => {
      const shown = chain.scrape();
      for (const counter of COUNTERS) {
        const { counters, transferred } = chain.parent ?? new SimulatedEnvoyStats();
        const notYetMerged = (counters.get(counter) ?? 0) - (transferred.get(counter) ?? 0);
        const expected = (counted.get(counter) ?? 0) - notYetMerged;
        assert.equal(shown.get(`envoy_${counter}{x="1"}`) ?? 0, chain.newest.counters.has(counter) ? expected : 0);
      }
      assert.equal(shown.get("envoy_active{}"), 7);
      assert.equal(shown.get('envoy_ms_count{x="a b"}'), observed);
      assert.equal(shown.get('envoy_ms_bucket{x="a b",le="+Inf"}'), observed);
      assert.equal(shown.get('envoy_ms_sum{x="a b"}'), observed / 4);
    };
    for (const action of actions) {
      switch (action.kind) {
        case "count": {
          const process = action.by === "parent" ? chain.parent : chain.newest;
          if (process === undefined) break;
          process.increment(action.counter, action.times);
          counted.set(action.counter, (counted.get(action.counter) ?? 0) + action.times);
          break;
        }
        case "observe":
          chain.newest.buckets.forEach((_, at, all) => at >= action.bound && all[at]!++);
          observed++;
          break;
        case "flush":
          chain.newest.mergeFrom(chain.parent);
          chain.newest.flush();
          break;
        case "parent_ends":
          chain.newest.mergeFrom(chain.parent);
          chain.parent = undefined;
          break;
        case "handoff":
          // A handoff terminates the previous parent, whose last increments have been merged by then.
          chain.newest.mergeFrom(chain.parent);
          chain.handOff();
          break;
        case "supervisor_restarts":
          chain.offsets = CounterOffsets.decode(chain.offsets.encode())!;
          break;
        case "scrape":
          check();
          break;
      }
    }
    check();
  },
);

const withRemovals = fc.record({
  actions: fc.array(fc.oneof({ weight: 5, arbitrary: anyAction }, { weight: 1, arbitrary: removal }), {
    minLength: 5,
    maxLength: 60,
  }),
  cuts: fc.array(fc.nat(2_000), { maxLength: 3 }),
});

property(
  "a counter only decreases to the count since its reset, so rate() shows no spike",
  withRemovals,
  {
    runs: 1_000,
  },
  ({ actions, cuts }) => {
    const chain = new EpochChain(cuts);
    const last = new Map<string, number>();
    const sinceReset = new Map<string, number>();
    for (const action of [...actions, { kind: "scrape" as const }]) {
      if (action.kind === "count") {
        chain.newest.increment(action.counter, action.times);
        sinceReset.set(action.counter, (sinceReset.get(action.counter) ?? 0) + action.times);
      } else if (action.kind === "flush") chain.newest.flush();
      else if (action.kind === "handoff") chain.handOff();
      else if (action.kind === "remove") {
        chain.newest.counters.delete(action.counter);
        chain.newest.transferred.delete(action.counter);
        sinceReset.delete(action.counter);
      } else if (action.kind === "scrape") {
        for (const [series, value] of chain.scrape()) {
          const before = last.get(series) ?? 0;
          if (value < before) assert.equal(value, sinceReset.get(series[6]!), `${series} fell from ${before}`);
          last.set(series, value);
        }
      }
    }
  },
);
