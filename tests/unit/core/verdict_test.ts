/**
 * Tests comparing the traffic before and after a handoff, and attributing Envoy's counters to an epoch.
 *
 * @module
 */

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
/** Returns traffic that is the same in both halves of the verdict window. */
const even = (all: Traffic): JudgedTraffic => ({ ...all, halves: [all, all] });

const TABLE: readonly [string, Traffic | undefined, Traffic, "good" | "bad" | "none", RegExp][] = [
  ["every request fails", requests(0, 900), requests(300, 300), "bad", /^300 of 300 \(100 %\) requests failed/],
  ["no request fails", requests(0, 900), requests(0, 900), "good", /^0 of 900 \(0 %\).*before 0 of 900/],
  ["the load doubles at the same error rate", requests(9, 900), requests(18, 1_800), "good", /18 of 1800 \(1 %\)/],
  ["the load halves at the same error rate", requests(18, 1_800), requests(9, 900), "good", /9 of 900/],
  ["an upstream was already failing", requests(300, 900), requests(310, 900), "good", /310 of 900/],
  ["an upstream has recovered", requests(900, 900), requests(0, 900), "good", /0 of 900/],
  ["the error rate rises by 1 percentage point", requests(0, 10_000), requests(100, 10_000), "good", /1 %/],
  ["the error rate rises by 3 percentage points", requests(0, 10_000), requests(300, 10_000), "bad", /3 %/],
  ["the error rate rises, but not significantly", requests(0, 900), requests(4, 100), "none", /4 of 100/],
  ["there are too few requests", requests(0, 900), requests(99, 99), "none", /^99 requests, expected at least 100$/],
  ["there are no requests", requests(0, 900), requests(0, 0), "none", /^0 requests/],
  ["there is no baseline and few requests fail", undefined, requests(1, 900), "good", /1 of 900/],
  ["there is no baseline and every request fails", undefined, requests(900, 900), "none", /before 0 of 0/],
  ["the baseline has only one request", requests(0, 1), requests(100, 100), "none", /before 0 of 1/],
  ["the baseline has eight requests and now every request fails", requests(0, 8), requests(100, 100), "bad", /before 0 of 8/],
  [
    "every TLS handshake fails",
    traffic({ requests: of(0, 500), handshakes: of(0, 500) }),
    traffic({ handshakes: of(400, 400) }),
    "bad",
    /400 of 400 \(100 %\) TLS handshakes failed/,
  ],
  [
    "every upstream connection fails",
    traffic({ upstreamConnections: of(0, 500) }),
    traffic({ upstreamConnections: of(400, 400) }),
    "bad",
    /connections to upstreams failed/,
  ],
  [
    "retries hide an upstream's 5xx responses",
    traffic({ requests: of(0, 500), upstreamRequests: of(0, 500) }),
    traffic({ requests: of(0, 500), upstreamRequests: of(500, 1_000) }),
    "bad",
    /answers of upstreams were 5xx/,
  ],
  ["a listener could not be created", requests(0, 0), traffic({}, 1), "bad", /^1 listener could not/],
  ["a listener also failed in the predecessor", traffic({}, 1), traffic({ requests: of(0, 900) }, 1), "good", /0 of 900/],
  [
    "requests are slower than before",
    slow(9, 900),
    slow(300, 900),
    "bad",
    /^300 of 900 \(33.3 %\) requests took 250ms or longer, before 9 of 900/,
  ],
  ["requests are as slow as before", slow(300, 900), slow(310, 900), "good", /^0 of 900 .* requests failed/],
  ["requests are slower, but not significantly", slow(0, 900), slow(4, 100), "none", /^4 of 100/],
  ["requests are slow and the baseline has no latency data", requests(0, 900), slow(900, 900), "good", /requests failed/],
  ["requests are slow and the baseline has no requests", slow(0, 0), slow(900, 900), "good", /requests failed/],
  ["the baseline used another latency threshold", slow(0, 900, 500), slow(900, 900), "good", /requests failed/],
  [
    "requests are fast but too few were counted",
    slow(0, 900),
    { ...slow(0, 900), requests: of(0, 0) },
    "none",
    /^0 requests, expected/,
  ],
];

for (const [name, before, after, outcome, why] of TABLE) {
  Deno.test(`the verdict is ${outcome} if ${name}`, () => {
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

Deno.test("an epoch with the same error rates as its predecessor never gets a bad verdict, whatever the load", () => {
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

Deno.test("more failures never improve the verdict", () => {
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

Deno.test("an epoch that was slow for only half of its window does not get a bad verdict", () => {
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

Deno.test("counter increments that coincide with a stats flush during a drain are attributed to the parent", () => {
  const samples = [
    sample(5, 0, 0, false),
    sample(5, 100, 10, false),
    // This flush merges in the parent's 900 requests.
    sample(10, 1_000, 10, false),
    sample(10, 1_100, 20, false),
    sample(15, 1_200, 20, true),
    // The parent has exited.
    sample(20, 1_300, 30, true),
  ];
  assert.deepEqual(countedBetween(samples).requests, of(30, 300));
});

Deno.test("slow request counts survive stats flushes and use only samples with the latest threshold", () => {
  const at = (flush: number, traffic: Traffic): Sample => ({ ...traffic, flush, atMs: 0, isAlone: false });
  const samples = [at(5, slow(0, 0)), at(10, slow(10, 100)), at(15, slow(20, 200))];
  assert.deepEqual(countedBetween(samples).slowRequests, { boundMs: 250, bad: 20, all: 200 });
  const changed = [at(5, slow(90, 100, 50)), ...samples.slice(1)];
  assert.deepEqual(countedBetween(changed).slowRequests, { boundMs: 250, bad: 10, all: 100 });
  assert.equal(countedBetween([...samples, at(20, requests(0, 900))]).slowRequests, undefined);
});

Deno.test("an upstream that started failing just before the handoff sets the baseline for the new epoch", () => {
  const whole = requests(300, 900);
  assert.equal(
    compareTraffic(chooseBaseline(whole, requests(300, 300)), even(requests(900, 900)), TERMS).outcome,
    "good",
  );
  assert.equal(
    compareTraffic(chooseBaseline(slow(300, 900), slow(300, 300)), even(slow(900, 900)), TERMS).outcome,
    "good",
  );
  // A single request is too little to change the baseline.
  assert.deepEqual(chooseBaseline(whole, requests(1, 1)), whole);
});
