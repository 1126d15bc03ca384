import assert from "node:assert/strict";
import {
  type Baseline,
  type Count,
  type Listener,
  MAX_BASELINE_ENTRIES,
  type Signal,
  type Traffic,
  type TrafficHistory,
} from "../../../lib/core/model/traffic.ts";
import { buildBaseline, recordTraffic } from "../../../lib/core/probation/baseline.ts";
import {
  addSample,
  beginErrorCheck,
  concludeErrorCheck,
  findFailure,
} from "../../../lib/core/probation/error_check.ts";

const ADDRESS = "127.0.0.1:80";
const EPOCH = { attempt: 1, liveAtMs: 0 };

/** An epoch's counters after it has run for this many seconds. */
type Script = (seconds: number) => Traffic;

function count(total: number, failed: number, more: Partial<Count> = {}): Count {
  const rounded = { total: Math.floor(total), failed: Math.floor(failed) };
  return { scope: "web", signal: "responses", listener: ADDRESS, ...rounded, ...more };
}

function traffic(counts: readonly Count[], addresses = [ADDRESS]): Traffic {
  return { counts, listeners: addresses.map((address): Listener => ({ addresses: [address] })) };
}

const healthy: Script = (s) => traffic([count(100 * s, 0)]);

function record(script: Script, seconds = 60, stepMs = 250): TrafficHistory {
  let history: TrafficHistory | undefined;
  for (let ms = stepMs; ms <= seconds * 1_000; ms += stepMs) {
    history = recordTraffic(history, EPOCH, script(ms / 1_000), ms);
  }
  return history!;
}

/** Runs a probation and returns its result as `failed at 1.25 s: why`, `passed: why` or `unknown: why`. */
function check(
  before: Script | undefined,
  after: Script,
  { seconds = 20, stepMs = 250, increase = 0.02 } = {},
): string {
  const baseline: Baseline | undefined = before && buildBaseline(record(before));
  let state = beginErrorCheck(baseline, 0);
  for (let ms = stepMs; ms <= seconds * 1_000; ms += stepMs) {
    state = addSample(state, after(ms / 1_000), ms, increase);
    const why = findFailure(state);
    if (why !== undefined) return `failed at ${ms / 1_000} s: ${why}`;
  }
  const { outcome, why } = concludeErrorCheck(state, seconds * 1_000);
  return `${outcome}: ${why}`;
}

/** Returns how long a period has lasted by the time `s`. */
function elapsed(s: number, start: number, end = Infinity): number {
  return Math.max(0, Math.min(s, end) - start);
}

/** Returns responses of which `failed` have a failure of another signal. */
function withSignal(signal: Signal, total: number, failed: number): Traffic {
  return traffic([count(total, 0), count(total, failed, { signal })]);
}

Deno.test("a total outage fails after one second, also late in a probation", () => {
  assert.equal(
    check(healthy, (s) => traffic([count(100 * s, 100 * s)])),
    "failed at 1 s: web: 100 of 100 (100 %) responses were 5xx, before 0 of 6000 (0 %)",
  );
  const late: Script = (s) => traffic([count(100 * s, 100 * elapsed(s, 500))]);
  assert.match(check(healthy, late, { seconds: 600 }), /^failed at 501 s: web: 100 of 100 /);
});

Deno.test("slow samples find a total outage with the third one", () => {
  assert.match(check(healthy, (s) => traffic([count(100 * s, 100 * s)]), { stepMs: 600 }), /^failed at 1.8 s/);
});

Deno.test("one burst of failures does not fail, however large, but prevents a pass if it is a large share", () => {
  const burst = (size: number): Script => (s) => {
    const failed = size * elapsed(s, 5.1, 5.6) * 2;
    return traffic([count(100 * s + failed, failed)]);
  };
  assert.match(check(healthy, burst(40)), /^passed/);
  assert.match(check(healthy, burst(10_000)), /^unknown: too few or too brief to decide: web: 10000 of 12000/);
});

Deno.test("max_error_increase is the increase that is accepted", () => {
  const failing = (share: number): Script => (s) => traffic([count(1_000 * s, 1_000 * s * share)]);
  assert.match(check(failing(0.1), failing(0.115)), /^passed/);
  assert.match(check(failing(0.1), failing(0.15)), /^failed/);
  assert.match(check(failing(0.1), failing(0.15), { increase: 0.1 }), /^passed/);
});

Deno.test("without a baseline, only a clear majority of failures fails", () => {
  assert.match(check(undefined, (s) => traffic([count(100 * s, 40 * s)])), /^passed: 1200 of 2000 requests/);
  assert.match(check(undefined, (s) => traffic([count(100 * s, 90 * s)])), /^failed .* no earlier traffic/);
  assert.match(check(undefined, (s) => withSignal("cancellations", 100 * s, 100 * s)), /^unknown/);
});

Deno.test("an upstream that began to fail just before the change does not fail it", () => {
  const before: Script = (s) => traffic([count(100 * s, 100 * elapsed(s, 59.7))]);
  assert.equal(
    check(before, (s) => traffic([count(100 * s, 100 * s)])),
    "unknown: no request or TCP connection succeeded",
  );
});

Deno.test("an outage that ended long before the change does not excuse a new one", () => {
  const before: Script = (s) => traffic([count(100 * s, 100 * elapsed(s, 10, 15))]);
  assert.match(check(before, (s) => traffic([count(100 * s, 100 * s)])), /^failed at 1 s/);
});

Deno.test("many quiet listeners fail together as quickly as one busy listener", () => {
  const all = (share: number): Script => (s) =>
    traffic(Array.from({ length: 100 }, (_, at) => {
      const total = Math.floor(s + at / 100);
      return count(total, total * share, { scope: `web${at}` });
    }));
  assert.match(check(all(0), all(1)), /^failed at 1(.25)? s: all listeners: /);
});

Deno.test("quick failures do not fail while the successes are still pending", () => {
  const before: Script = (s) => traffic([count(100 * s, 20 * s)]);
  const after: Script = (s) => traffic([count(20 * s + 80 * elapsed(s, 3), 20 * s, { pending: 80 * Math.min(s, 3) })]);
  assert.match(check(before, after, { seconds: 60 }), /^passed/);
});

Deno.test("a health checker that always failed does not fail a change during which other clients pause", () => {
  const before: Script = (s) => traffic([count(102 * s, 2 * s)]);
  assert.match(check(before, (s) => traffic([count(2 * s, 2 * s)]), { seconds: 60 }), /^unknown/);
});

Deno.test("a failure that a client can cause counts only if it replaces most successes", () => {
  const signals = ["client_errors", "redirects", "denials", "grpc_rejections", "resets", "cancellations"] as const;
  for (const signal of signals) {
    const before: Script = (s) => withSignal(signal, 100 * s, 0);
    assert.match(check(before, (s) => withSignal(signal, 100 * s, 100 * s)), /^failed at 1 s/, signal);
    assert.match(check(before, (s) => withSignal(signal, 100 * s, 80 * s)), /^failed/, signal);
    assert.match(check(before, (s) => withSignal(signal, 100 * s, 30 * s)), /^passed/, signal);
    assert.match(check(before, (s) => withSignal(signal, 1_100 * s, 1_000 * s)), /^passed/, signal);
  }
});

Deno.test("a listener that has always redirected passes, and fails if it responds with 404 instead", () => {
  const serving = (redirects: number, missing: number): Script => (s) =>
    traffic([
      ...withSignal("redirects", 100 * s, redirects * s).counts,
      count(100 * s, missing * s, { signal: "client_errors" }),
    ]);
  assert.match(check(serving(100, 0), serving(100, 0)), /^passed/);
  assert.match(check(serving(100, 0), serving(0, 100)), /^failed .* were 4xx/);
});

Deno.test("requests for a missing path on an unused listener fail no change, nor keep that listener", () => {
  const scanned = (s: number) =>
    [count(20 * s, 0), count(20 * s, 20 * s, { signal: "client_errors" })]
      .map((one) => ({ ...one, scope: "unused", listener: "[::]:81" }));
  const both: Script = (s) => traffic([count(100 * s, 0), ...scanned(s)], [ADDRESS, "[::]:81"]);
  assert.match(check(healthy, both), /^passed/);
  assert.match(check(both, healthy), /^passed/);
});

Deno.test("a hostile client does not fail a change while keep-alive clients still use the predecessor", () => {
  const before: Script = (s) => ({
    ...withSignal("client_errors", 100 * s, 0),
    listeners: [{ addresses: [ADDRESS], connections: 300 }],
  });
  const moving: Script = (s) => withSignal("client_errors", 100 * elapsed(s, 4) + 50 * s, 50 * s);
  assert.match(check(before, moving), /^passed/);
  assert.match(check(before, (s) => withSignal("client_errors", 100 * s, 100 * s)), /^failed at 7 s/);
});

Deno.test("a scanner does not fail a change while other clients are as quiet as they have been before", () => {
  const before: Script = (s) => withSignal("client_errors", 20 * s + 400 * elapsed(s, 5, 20), 0);
  assert.match(check(before, (s) => withSignal("client_errors", 120 * s, 100 * s)), /^passed/);
  assert.match(check(before, (s) => withSignal("client_errors", 120 * s, 119 * s)), /^failed at 1.* s/);
});

Deno.test("a number of failures that falls and rises again counts once", () => {
  assert.match(check(healthy, (s) => traffic([count(100 * s, (4 * s) % 2 * 10)])), /^passed: 1990 of 2000/);
});

Deno.test("a renamed scope keeps its baseline", () => {
  const cluster = (scope: string, share: number): Script => (s) =>
    traffic([
      count(200 * s, 0),
      count(100 * s, 100 * s * share, { scope, signal: "upstream_responses", listener: undefined }),
    ]);
  assert.match(check(cluster("old", 1), cluster("new", 1)), /^passed/);
  assert.match(check(cluster("old", 0), cluster("new", 1)), /^failed/);
  assert.match(
    check(healthy, (s) => traffic([count(100 * s, 20 * s, { scope: "renamed" })])),
    /^failed .* before 0 of/,
  );
});

Deno.test("a listener that had traffic must still exist, under its address or a wildcard", () => {
  const moved = (address: string): Script => (s) => traffic([count(100 * s, 0, { listener: address })], [address]);
  assert.match(
    check(healthy, moved("127.0.0.1:81")),
    /^failed at 0.5 s: listener 127.0.0.1:80 had traffic and is gone/,
  );
  assert.match(check(healthy, moved("127.0.0.2:80")), /^failed/);
  assert.match(check(healthy, moved("[::]:80")), /^passed/);
});

Deno.test("a listener may be removed if its traffic ended over a minute ago", () => {
  const listListeners = (seconds: number) => buildBaseline(record((s) => healthy(Math.min(s, 10)), seconds)).listeners;
  assert.deepEqual([listListeners(50).length, listListeners(90).length], [1, 0]);
});

Deno.test("a listener that the control plane removes later does not fail the change", () => {
  const other = (s: number) => count(100 * s, 0, { scope: "other", listener: "127.0.0.1:81" });
  const both: Script = (s) => traffic([count(100 * s, 0), other(s)], [ADDRESS, "127.0.0.1:81"]);
  assert.match(check(both, (s) => s < 1 ? both(s) : healthy(s)), /^passed/);
});

Deno.test("a busy listener without any success prevents a pass, and a quiet one does not", () => {
  const both = (rate: number): Script => (s) =>
    traffic([count(100 * s, 0), count(rate * s, 0, { scope: "b", listener: "[::]:81" })], [ADDRESS, "[::]:81"]);
  assert.equal(
    check(both(5), both(0)),
    "unknown: b had traffic before the change, and no success since",
  );
  assert.match(check(both(0.2), both(0)), /^passed/);
});

Deno.test("a listener that moves from a wildcard to a loopback address is gone", () => {
  const on = (address: string): Script => (s) => traffic([count(100 * s, 0, { listener: address })], [address]);
  assert.match(check(on("0.0.0.0:80"), on("127.0.0.1:80")), /^failed at 0.5 s: listener 0.0.0.0:80 had traffic/);
  assert.match(check(on("0.0.0.0:80"), on("10.0.0.1:80")), /^passed/);
});

Deno.test("a silent stat prefix or TCP proxy prevents a pass although others succeed, unless it was renamed", () => {
  for (const more of [{}, { signal: "tcp_connections", listener: undefined }] as const) {
    const both = (scope: string, rate: number): Script => (s) =>
      traffic([count(1_000 * s, 0), count(rate * s, 0, { scope, ...more })]);
    assert.match(check(both("tenant", 20), both("tenant", 0)), /^unknown: tenant had traffic before the change/);
    assert.match(check(both("tenant", 20), both("renamed", 20)), /^passed/);
  }
});

Deno.test("a health check that succeeds does not hide requests that hang", () => {
  const serving = (rate: number, hanging: number): Script => (s) =>
    traffic([count(rate * s, 0), count(rate * s, 0, { signal: "unanswered", pending: hanging * s })]);
  assert.equal(
    check(serving(100, 0), serving(1, 100)),
    "unknown: web: 2000 requests are waiting, and only 20 got a response",
  );
});

Deno.test("failed handshakes next to a health check fail if the requests stop, and not if they continue", () => {
  const serving = (requests: number, failures: number): Script => (s) =>
    traffic([count(requests * s, 0), count((failures + 1) * s, failures * s, { signal: "connections" })]);
  assert.match(check(serving(100, 0), serving(1, 100)), /^failed at 1(\.\d+)? s: .* connections failed/);
  assert.match(check(serving(100, 0), serving(100, 100)), /^passed/);
});

Deno.test("requests that begin to hang prevent a pass", () => {
  const until = (end: number): Script => (s) => {
    const total = 100 * Math.min(s, end);
    return traffic([count(total, 0), count(total, 0, { signal: "unanswered", pending: 4 })]);
  };
  assert.equal(
    check(until(Infinity), until(2)),
    "unknown: web: 4 requests are waiting, and none got a response for 18s",
  );
});

Deno.test("gRPC calls that all fail with the status 200 are no evidence of success", () => {
  const failing: Script = (s) => withSignal("missing_clusters", 100 * s, 100 * s);
  assert.equal(check(failing, failing), "unknown: no request or TCP connection succeeded");
});

Deno.test("missing measurements prevent a pass", () => {
  assert.equal(check(healthy, (s) => ({ ...healthy(s), hidden: "it is hidden" })), "unknown: it is hidden");
  const begun = beginErrorCheck(undefined, 0);
  assert.equal(concludeErrorCheck(begun, 1_000).why, "Envoy's statistics could not be read");
  const stopped = addSample(begun, healthy(1), 1_000, 0.02);
  assert.deepEqual([2_000, 60_000].map((ms) => concludeErrorCheck(stopped, ms).outcome), ["passed", "unknown"]);
});

Deno.test("the history and the baseline are limited in size, and keep the scopes that fail", () => {
  const { intervals } = record(healthy, 600, 100);
  assert.ok(intervals.length <= 12 && intervals[0]!.startMs > 500_000, JSON.stringify(intervals));
  const many = Array.from({ length: 3_000 }, (_, at) => count(100, 0, { scope: `web${at}` }));
  const { counts } = buildBaseline(recordTraffic(undefined, EPOCH, traffic([...many, count(1, 1)]), 1_000));
  assert.deepEqual([counts.length, counts[0]?.scope], [MAX_BASELINE_ENTRIES, "web"]);
});

Deno.test("responses that are counted one sample before they are cut off are no successes", () => {
  const inStep: Script = (s) => withSignal("resets", 50 * Math.floor(s + 1), 50 * Math.floor(s + 0.5));
  assert.match(check((s) => withSignal("resets", 100 * s, 0), inStep), /^failed at [23].5 s: .* cut off/);
  assert.equal(check(undefined, inStep), "unknown: no request or TCP connection succeeded");
});

Deno.test("many streams that end together do not hide the successes that follow", () => {
  const after: Script = (s) => withSignal("cancellations", 10_000 + 100 * s, (s < 2 ? 0 : 10_000) + 4 * s);
  assert.match(check((s) => withSignal("cancellations", 100 * s, 0), after), /^passed/);
});
