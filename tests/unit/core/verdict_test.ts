// What the numbers of two windows say, and what of an Envoy's counters belongs to it.

import assert from "node:assert/strict";
import fc from "fast-check";
import { chooseBaseline, compareTraffic } from "../../../lib/core/probation/comparison.ts";
import { countedBetween } from "../../../lib/core/probation/counting.ts";
import type {
  JudgedTraffic,
  Sample,
  Share,
  Signal,
  Traffic,
  VerdictSettings,
} from "../../../lib/core/model/traffic.ts";

const TERMS: VerdictSettings = {
  windowMs: 60_000,
  minRequests: 100,
  maxErrorRatio: 0.02,
  slowRequestMs: 250,
  interruptDrain: false,
};

const of = (bad: number, all: number): Share => ({ bad, all });
const traffic = (shares: Partial<Record<Signal, Share>> = {}, failedListeners = 0): Traffic => ({
  requests: of(0, 0),
  upstreamRequests: of(0, 0),
  handshakes: of(0, 0),
  upstreamConnections: of(0, 0),
  ...shares,
  failedListeners,
});
const requests = (bad: number, all: number) => traffic({ requests: of(bad, all) });
const slow = (bad: number, all: number, boundMs = 250): Traffic => ({
  ...requests(0, all),
  slowRequests: { ...of(bad, all), boundMs },
});
/** The same in both halves of its window. */
const even = (all: Traffic): JudgedTraffic => ({ ...all, halves: [all, all] });

const TABLE: readonly [string, Traffic | undefined, Traffic, "good" | "bad" | "none", RegExp][] = [
  ["every request fails", requests(0, 900), requests(300, 300), "bad", /^300 of 300 \(100 %\) requests failed/],
  ["nothing fails", requests(0, 900), requests(0, 900), "good", /^0 of 900 \(0 %\).*before 0 of 900/],
  ["twice the load", requests(9, 900), requests(18, 1_800), "good", /18 of 1800 \(1 %\)/],
  ["half the load", requests(18, 1_800), requests(9, 900), "good", /9 of 900/],
  ["upstream that failed before", requests(300, 900), requests(310, 900), "good", /310 of 900/],
  ["upstream that has recovered", requests(900, 900), requests(0, 900), "good", /0 of 900/],
  ["one more of a hundred", requests(0, 10_000), requests(100, 10_000), "good", /1 %/],
  ["three more of a hundred", requests(0, 10_000), requests(300, 10_000), "bad", /3 %/],
  ["worse, perhaps by chance", requests(0, 900), requests(4, 100), "none", /4 of 100/],
  ["too few", requests(0, 900), requests(99, 99), "none", /^99 requests, expected at least 100$/],
  ["no request at all", requests(0, 900), requests(0, 0), "none", /^0 requests/],
  ["nothing known of before, all well", undefined, requests(1, 900), "good", /1 of 900/],
  ["nothing known of before, all fails", undefined, requests(900, 900), "none", /before 0 of 0/],
  ["one request before says nothing", requests(0, 1), requests(100, 100), "none", /before 0 of 1/],
  ["a handful before does", requests(0, 8), requests(100, 100), "bad", /before 0 of 8/],
  [
    "a certificate that no client takes",
    traffic({ requests: of(0, 500), handshakes: of(0, 500) }),
    traffic({ handshakes: of(400, 400) }),
    "bad",
    /400 of 400 \(100 %\) TLS handshakes failed/,
  ],
  [
    "TCP to an address where nothing listens",
    traffic({ upstreamConnections: of(0, 500) }),
    traffic({ upstreamConnections: of(400, 400) }),
    "bad",
    /connections to upstreams failed/,
  ],
  [
    "retries hide the answers of a new upstream",
    traffic({ requests: of(0, 500), upstreamRequests: of(0, 500) }),
    traffic({ requests: of(0, 500), upstreamRequests: of(500, 1_000) }),
    "bad",
    /answers of upstreams were 5xx/,
  ],
  ["a listener that could not be created", requests(0, 0), traffic({}, 1), "bad", /^1 listener could not/],
  ["one that its predecessor had neither", traffic({}, 1), traffic({ requests: of(0, 900) }, 1), "good", /0 of 900/],
  [
    "slower than before",
    slow(9, 900),
    slow(300, 900),
    "bad",
    /^300 of 900 \(33.3 %\) requests took 250ms or longer, before 9 of 900/,
  ],
  ["slow as before", slow(300, 900), slow(310, 900), "good", /^0 of 900 .* requests failed/],
  ["slower, perhaps by chance", slow(0, 900), slow(4, 100), "none", /^4 of 100/],
  ["slow, before not asked", requests(0, 900), slow(900, 900), "good", /requests failed/],
  ["slow, nothing before", slow(0, 0), slow(900, 900), "good", /requests failed/],
  ["slow by another bound", slow(0, 900, 500), slow(900, 900), "good", /requests failed/],
  [
    "fast, but too few requests counted",
    slow(0, 900),
    { ...slow(0, 900), requests: of(0, 0) },
    "none",
    /^0 requests, expected/,
  ],
];

for (const [name, before, after, outcome, why] of TABLE) {
  Deno.test(`verdict: ${name} + ${outcome}`, () => {
    const verdict = compareTraffic(before, even(after), TERMS);
    assert.equal(verdict.outcome, outcome, verdict.why);
    assert.match(verdict.why, why);
  });
}

const share = fc.tuple(fc.nat(100_000), fc.nat(100_000)).map(([a, b]): Share => of(Math.min(a, b), Math.max(a, b)));
const any = fc.record({
  requests: share,
  upstreamRequests: share,
  handshakes: share,
  upstreamConnections: share,
  slowRequests: share.map((one) => ({ ...one, boundMs: 250 })),
  failedListeners: fc.nat(2),
});

Deno.test("verdict: an epoch that does what its predecessor did is never bad, whatever the load", () => {
  fc.assert(fc.property(any, fc.integer({ min: 1, max: 50 }), (before, times) => {
    const more = ({ all, bad }: Share) => of(bad * times, all * times);
    const after = {
      requests: more(before.requests),
      upstreamRequests: more(before.upstreamRequests),
      handshakes: more(before.handshakes),
      upstreamConnections: more(before.upstreamConnections),
      slowRequests: { ...more(before.slowRequests), boundMs: 250 },
      failedListeners: before.failedListeners,
    };
    assert.notEqual(compareTraffic(before, even(after), TERMS).outcome, "bad");
    assert.notEqual(compareTraffic(after, even(before), TERMS).outcome, "bad");
  }));
});

Deno.test("verdict: more failures never make it better", () => {
  const rank = { good: 0, none: 1, bad: 2 };
  fc.assert(fc.property(share, share, fc.nat(100_000), (before, after, more) => {
    const worse = of(Math.min(after.all, after.bad + more), after.all);
    const [one, other] = [after, worse].map((requests) =>
      compareTraffic(traffic({ requests: before }), even(traffic({ requests })), TERMS)
    );
    assert.ok(
      rank[other!.outcome] >= rank[one!.outcome],
      `${one!.why} is ${one!.outcome}, ${other!.why} ${other!.outcome}`,
    );
  }));
});

Deno.test("verdict: an epoch that was slow for half of its window is not bad", () => {
  const halves = [slow(450, 450), slow(0, 450)];
  assert.equal(compareTraffic(slow(0, 900), { ...slow(450, 900), halves }, TERMS).outcome, "good");
  assert.equal(compareTraffic(slow(0, 900), { ...slow(450, 900), halves: halves.toReversed() }, TERMS).outcome, "good");
});

const sample = (flush: number, all: number, bad: number, isAlone: boolean): Sample => ({
  ...requests(bad, all),
  flush,
  atMs: 0,
  isAlone,
});

Deno.test("traffic: what comes with a flush while a parent drains is the parent's, and is left out", () => {
  const samples = [
    sample(5, 0, 0, false),
    sample(5, 100, 10, false),
    // The parent's 900.
    sample(10, 1_000, 10, false),
    sample(10, 1_100, 20, false),
    sample(15, 1_200, 20, true),
    // It has ended.
    sample(20, 1_300, 30, true),
  ];
  assert.deepEqual(countedBetween(samples).requests, of(30, 300));
});

Deno.test("traffic: slow requests are an epoch's own at every flush, and count by the last bound alone", () => {
  const at = (flush: number, traffic: Traffic): Sample => ({ ...traffic, flush, atMs: 0, isAlone: false });
  const samples = [at(5, slow(0, 0)), at(10, slow(10, 100)), at(15, slow(20, 200))];
  assert.deepEqual(countedBetween(samples).slowRequests, { boundMs: 250, bad: 20, all: 200 });
  const changed = [at(5, slow(90, 100, 50)), ...samples.slice(1)];
  assert.deepEqual(countedBetween(changed).slowRequests, { boundMs: 250, bad: 10, all: 100 });
  assert.equal(countedBetween([...samples, at(20, requests(0, 900))]).slowRequests, undefined);
});

Deno.test("traffic: an upstream that fell ill at the end of the time before is what a new epoch is measured by", () => {
  const whole = requests(300, 900);
  assert.equal(
    compareTraffic(chooseBaseline(whole, requests(300, 300)), even(requests(900, 900)), TERMS).outcome,
    "good",
  );
  assert.equal(
    compareTraffic(chooseBaseline(slow(300, 900), slow(300, 300)), even(slow(900, 900)), TERMS).outcome,
    "good",
  );
  // Of a single request nothing follows.
  assert.deepEqual(chooseBaseline(whole, requests(1, 1)), whole);
});
