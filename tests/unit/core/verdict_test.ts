/**
 * Tests comparing the traffic before and after a handoff, and attributing Envoy's counters to an epoch.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { chooseBaseline, judgeErrorRatesAgainstBaseline } from "../../../lib/core/probation/comparison.ts";
import { sumTrafficBetweenSamples } from "../../../lib/core/probation/counting.ts";
import type {
  FailureCount,
  JudgedTraffic,
  Sample,
  Signal,
  Traffic,
  VerdictSettings,
} from "../../../lib/core/model/traffic.ts";

const TERMS: VerdictSettings = {
  windowMs: 60_000,
  minRequests: 100,
  maxErrorRatio: 0.02,
  slowRequestMs: 250,
};

const badOutOf = (bad: number, all: number): FailureCount => ({ bad, all });
const makeTraffic = (shares: Partial<Record<Signal, FailureCount>> = {}, failedListeners = 0): Traffic => ({
  requests: badOutOf(0, 0),
  upstreamRequests: badOutOf(0, 0),
  handshakes: badOutOf(0, 0),
  upstreamConnections: badOutOf(0, 0),
  ...shares,
  failedListeners,
});
const makeRequestTraffic = (bad: number, all: number) => makeTraffic({ requests: badOutOf(bad, all) });
const makeSlowTraffic = (bad: number, all: number, thresholdMs = 250): Traffic => ({
  ...makeRequestTraffic(0, all),
  slowRequests: { ...badOutOf(bad, all), thresholdMs },
});
/** Returns traffic that is the same in both halves of the verdict window. */
const withEqualHalves = (all: Traffic): JudgedTraffic => ({ ...all, halves: [all, all] });

const TABLE: readonly [string, Traffic | undefined, Traffic, "good" | "bad" | "none", RegExp][] = [
  [
    "every request fails",
    makeRequestTraffic(0, 900),
    makeRequestTraffic(300, 300),
    "bad",
    /^300 of 300 \(100 %\) requests failed/,
  ],
  [
    "no request fails",
    makeRequestTraffic(0, 900),
    makeRequestTraffic(0, 900),
    "good",
    /^0 of 900 \(0 %\).*before 0 of 900/,
  ],
  [
    "the load doubles at the same error rate",
    makeRequestTraffic(9, 900),
    makeRequestTraffic(18, 1_800),
    "good",
    /18 of 1800 \(1 %\)/,
  ],
  [
    "the load halves at the same error rate",
    makeRequestTraffic(18, 1_800),
    makeRequestTraffic(9, 900),
    "good",
    /9 of 900/,
  ],
  ["an upstream was already failing", makeRequestTraffic(300, 900), makeRequestTraffic(310, 900), "good", /310 of 900/],
  ["an upstream has recovered", makeRequestTraffic(900, 900), makeRequestTraffic(0, 900), "good", /0 of 900/],
  [
    "the error rate rises by 1 percentage point",
    makeRequestTraffic(0, 10_000),
    makeRequestTraffic(100, 10_000),
    "good",
    /1 %/,
  ],
  [
    "the error rate rises by 3 percentage points",
    makeRequestTraffic(0, 10_000),
    makeRequestTraffic(300, 10_000),
    "bad",
    /3 %/,
  ],
  [
    "the error rate rises, but not significantly",
    makeRequestTraffic(0, 900),
    makeRequestTraffic(4, 100),
    "none",
    /4 of 100/,
  ],
  [
    "there are too few requests",
    makeRequestTraffic(0, 900),
    makeRequestTraffic(99, 99),
    "none",
    /^99 requests, expected at least 100$/,
  ],
  ["there are no requests", makeRequestTraffic(0, 900), makeRequestTraffic(0, 0), "none", /^0 requests/],
  ["there is no baseline and few requests fail", undefined, makeRequestTraffic(1, 900), "good", /1 of 900/],
  ["there is no baseline and every request fails", undefined, makeRequestTraffic(900, 900), "none", /before 0 of 0/],
  [
    "the baseline has only one request",
    makeRequestTraffic(0, 1),
    makeRequestTraffic(100, 100),
    "none",
    /before 0 of 1/,
  ],
  [
    "the baseline has eight requests and now every request fails",
    makeRequestTraffic(0, 8),
    makeRequestTraffic(100, 100),
    "bad",
    /before 0 of 8/,
  ],
  [
    "every TLS handshake fails",
    makeTraffic({ requests: badOutOf(0, 500), handshakes: badOutOf(0, 500) }),
    makeTraffic({ handshakes: badOutOf(400, 400) }),
    "bad",
    /400 of 400 \(100 %\) TLS handshakes failed/,
  ],
  [
    "every upstream connection fails",
    makeTraffic({ upstreamConnections: badOutOf(0, 500) }),
    makeTraffic({ upstreamConnections: badOutOf(400, 400) }),
    "bad",
    /connections to upstreams failed/,
  ],
  [
    "retries hide an upstream's 5xx responses",
    makeTraffic({ requests: badOutOf(0, 500), upstreamRequests: badOutOf(0, 500) }),
    makeTraffic({ requests: badOutOf(0, 500), upstreamRequests: badOutOf(500, 1_000) }),
    "bad",
    /answers of upstreams were 5xx/,
  ],
  ["a listener could not be created", makeRequestTraffic(0, 0), makeTraffic({}, 1), "bad", /^1 listener could not/],
  [
    "a listener also failed in the predecessor",
    makeTraffic({}, 1),
    makeTraffic({ requests: badOutOf(0, 900) }, 1),
    "good",
    /0 of 900/,
  ],
  [
    "requests are slower than before",
    makeSlowTraffic(9, 900),
    makeSlowTraffic(300, 900),
    "bad",
    /^300 of 900 \(33.3 %\) requests took 250ms or longer, before 9 of 900/,
  ],
  [
    "requests are as slow as before",
    makeSlowTraffic(300, 900),
    makeSlowTraffic(310, 900),
    "good",
    /^0 of 900 .* requests failed/,
  ],
  ["requests are slower, but not significantly", makeSlowTraffic(0, 900), makeSlowTraffic(4, 100), "none", /^4 of 100/],
  [
    "requests are slow and the baseline has no latency data",
    makeRequestTraffic(0, 900),
    makeSlowTraffic(900, 900),
    "good",
    /requests failed/,
  ],
  [
    "requests are slow and the baseline has no requests",
    makeSlowTraffic(0, 0),
    makeSlowTraffic(900, 900),
    "good",
    /requests failed/,
  ],
  [
    "the baseline used another latency threshold",
    makeSlowTraffic(0, 900, 500),
    makeSlowTraffic(900, 900),
    "good",
    /requests failed/,
  ],
  [
    "requests are fast but too few were counted",
    makeSlowTraffic(0, 900),
    { ...makeSlowTraffic(0, 900), requests: badOutOf(0, 0) },
    "none",
    /^0 requests, expected/,
  ],
];

for (const [name, before, after, outcome, expectedReason] of TABLE) {
  Deno.test(`the verdict is ${outcome} if ${name}`, () => {
    const verdict = judgeErrorRatesAgainstBaseline(before, withEqualHalves(after), TERMS);
    assert.equal(verdict.outcome, outcome, verdict.why);
    assert.match(verdict.why, expectedReason);
  });
}

const share = fc.tuple(fc.nat(100_000), fc.nat(100_000)).map(([a, b]): FailureCount =>
  badOutOf(Math.min(a, b), Math.max(a, b))
);
const any = fc.record({
  requests: share,
  upstreamRequests: share,
  handshakes: share,
  upstreamConnections: share,
  slowRequests: share.map((one) => ({ ...one, thresholdMs: 250 })),
  failedListeners: fc.nat(2),
});

Deno.test("an epoch with the same error rates as its predecessor never gets a bad verdict, whatever the load", () => {
  fc.assert(fc.property(any, fc.integer({ min: 1, max: 50 }), (before, times) => {
    const more = ({ all, bad }: FailureCount) => badOutOf(bad * times, all * times);
    const after = {
      requests: more(before.requests),
      upstreamRequests: more(before.upstreamRequests),
      handshakes: more(before.handshakes),
      upstreamConnections: more(before.upstreamConnections),
      slowRequests: { ...more(before.slowRequests), thresholdMs: 250 },
      failedListeners: before.failedListeners,
    };
    assert.notEqual(judgeErrorRatesAgainstBaseline(before, withEqualHalves(after), TERMS).outcome, "bad");
    assert.notEqual(judgeErrorRatesAgainstBaseline(after, withEqualHalves(before), TERMS).outcome, "bad");
  }));
});

Deno.test("more failures never improve the verdict", () => {
  const rank = { good: 0, none: 1, bad: 2 };
  fc.assert(fc.property(share, share, fc.nat(100_000), (before, after, more) => {
    const worse = badOutOf(Math.min(after.all, after.bad + more), after.all);
    const [one, other] = [after, worse].map((requests) =>
      judgeErrorRatesAgainstBaseline(
        makeTraffic({ requests: before }),
        withEqualHalves(makeTraffic({ requests })),
        TERMS,
      )
    );
    assert.ok(
      rank[other!.outcome] >= rank[one!.outcome],
      `${one!.why} is ${one!.outcome}, ${other!.why} ${other!.outcome}`,
    );
  }));
});

Deno.test("an epoch that was slow for only half of its window does not get a bad verdict", () => {
  const halves = [makeSlowTraffic(450, 450), makeSlowTraffic(0, 450)];
  assert.equal(
    judgeErrorRatesAgainstBaseline(makeSlowTraffic(0, 900), { ...makeSlowTraffic(450, 900), halves }, TERMS).outcome,
    "good",
  );
  assert.equal(
    judgeErrorRatesAgainstBaseline(makeSlowTraffic(0, 900), {
      ...makeSlowTraffic(450, 900),
      halves: halves.toReversed(),
    }, TERMS)
      .outcome,
    "good",
  );
});

const makeSample = (flush: number, all: number, bad: number, isAlone: boolean): Sample => ({
  ...makeRequestTraffic(bad, all),
  flush,
  atMs: 0,
  isAlone,
});

Deno.test("counter increments that coincide with a stats flush during a drain are attributed to the parent", () => {
  const samples = [
    makeSample(5, 0, 0, false),
    makeSample(5, 100, 10, false),
    // This flush merges in the parent's 900 requests.
    makeSample(10, 1_000, 10, false),
    makeSample(10, 1_100, 20, false),
    makeSample(15, 1_200, 20, true),
    // The parent has exited.
    makeSample(20, 1_300, 30, true),
  ];
  assert.deepEqual(sumTrafficBetweenSamples(samples).requests, badOutOf(30, 300));
});

Deno.test("slow request counts survive stats flushes and use only samples with the latest threshold", () => {
  const sampleAtFlush = (flush: number, traffic: Traffic): Sample => ({ ...traffic, flush, atMs: 0, isAlone: false });
  const samples = [
    sampleAtFlush(5, makeSlowTraffic(0, 0)),
    sampleAtFlush(10, makeSlowTraffic(10, 100)),
    sampleAtFlush(15, makeSlowTraffic(20, 200)),
  ];
  assert.deepEqual(sumTrafficBetweenSamples(samples).slowRequests, { thresholdMs: 250, bad: 20, all: 200 });
  const changed = [sampleAtFlush(5, makeSlowTraffic(90, 100, 50)), ...samples.slice(1)];
  assert.deepEqual(sumTrafficBetweenSamples(changed).slowRequests, { thresholdMs: 250, bad: 10, all: 100 });
  assert.equal(
    sumTrafficBetweenSamples([...samples, sampleAtFlush(20, makeRequestTraffic(0, 900))]).slowRequests,
    undefined,
  );
});

Deno.test("an upstream that started failing just before the handoff sets the baseline for the new epoch", () => {
  const wholeWindow = makeRequestTraffic(300, 900);
  assert.equal(
    judgeErrorRatesAgainstBaseline(
      chooseBaseline(wholeWindow, makeRequestTraffic(300, 300)),
      withEqualHalves(makeRequestTraffic(900, 900)),
      TERMS,
    ).outcome,
    "good",
  );
  assert.equal(
    judgeErrorRatesAgainstBaseline(
      chooseBaseline(makeSlowTraffic(300, 900), makeSlowTraffic(300, 300)),
      withEqualHalves(makeSlowTraffic(900, 900)),
      TERMS,
    ).outcome,
    "good",
  );
  // A single request is too little to change the baseline.
  assert.deepEqual(chooseBaseline(wholeWindow, makeRequestTraffic(1, 1)), wholeWindow);
});

Deno.test("hidden statistics never give a good verdict, and a bad one only if both epochs hide the same", () => {
  const hide = (traffic: Traffic): Traffic => ({ ...traffic, hidden: ["requests"] });
  const judge = (before: Traffic, after: Traffic) =>
    judgeErrorRatesAgainstBaseline(before, withEqualHalves(after), TERMS);
  const [healthy, failing] = [makeRequestTraffic(0, 900), makeRequestTraffic(300, 300)];
  assert.deepEqual(judge(healthy, hide(healthy)), {
    outcome: "none",
    why: "not measured: Envoy's statistics are hidden or unavailable for requests",
  });
  assert.equal(judge(hide(healthy), hide(failing)).outcome, "bad");
  assert.equal(judge(hide(healthy), failing).outcome, "none");
  assert.equal(judge(healthy, hide(failing)).outcome, "none");
  assert.match(judge(healthy, sumTrafficBetweenSamples([])).why, /^not measured/);
});
