/**
 * The counters in these tests are those that Envoy 1.38.3 and 1.40.0 increment in each case.
 *
 * @module
 */
import assert from "node:assert/strict";
import { countFailures, TRAFFIC_COUNTERS_FILTER } from "../../../../lib/adapters/stats/traffic_stats.ts";
import { OwnCounters } from "../../../../lib/adapters/relay/own_counters.ts";

/** Sets each counter to 10, applies the admin filter, and returns the counts that have failures. */
function listFailures(names: readonly string[], hidden: readonly string[] = []): readonly string[] {
  const filter = new RegExp(TRAFFIC_COUNTERS_FILTER);
  const stats = new Map(names.filter((name) => filter.test(name)).map((name) => [name, 10]));
  const addresses = new Map([["listener.0.0.0.0_80", "0.0.0.0:80"]]);
  return countFailures(stats, { addresses, isHidden: (owner, name) => hidden.includes(`${owner} ${name}`) })
    .filter(({ failed }) => failed > 0)
    .map(({ signal, scope, failed, total }) => `${signal} of ${scope}: ${failed} of ${total}`);
}

function under(scope: string, ...names: readonly string[]): readonly string[] {
  return names.map((name) => `${scope}.${name}`);
}

const RESPONDED = under("http.a.b", "downstream_rq_total", "downstream_rq_completed");
const INTERNAL_5XX = under("cluster.up", "internal.upstream_rq_completed", "internal.upstream_rq_5xx");
const CASES: readonly (readonly [name: string, counters: readonly string[], expected: readonly string[]])[] = [
  [
    "the admin interface is ignored",
    under("listener.admin.http.admin", "downstream_rq_completed", "downstream_rq_5xx"),
    [],
  ],
  ["a failing mirror is ignored", [...INTERNAL_5XX, "http.async-client.rq_total"], []],
  ["the failures of internal clients count", INTERNAL_5XX, ["upstream_responses of cluster up: 10 of 10"]],
  [
    "a retry that succeeds is ignored",
    under("cluster.up", "external.upstream_rq_completed", "retry.upstream_rq_completed", "retry.upstream_rq_5xx"),
    [],
  ],
  [
    "a client that resets its HTTP/2 stream before the response has given up",
    under("http.a.b", "downstream_rq_total", "downstream_rq_rx_reset"),
    ["unanswered of stat_prefix a.b: 10 of 10", "cancellations of stat_prefix a.b: 10 of 10"],
  ],
  [
    "a client that leaves a stream has only cancelled it",
    [...RESPONDED, "http.a.b.downstream_rq_rx_reset"],
    ["cancellations of stat_prefix a.b: 10 of 10"],
  ],
  [
    "a response before the end of the request is no failure",
    [...RESPONDED, ...under("http.a.b", "downstream_rq_rx_reset", "downstream_rq_response_before_rq_complete")],
    [],
  ],
  [
    "a WebSocket that the upstream closes is no failure",
    [
      ...RESPONDED,
      ...under("http.a.b", "downstream_rq_rx_reset", "downstream_rq_tx_reset", "downstream_cx_upgrades_total"),
      "http.a.b.downstream_rq_response_before_rq_complete",
    ],
    [],
  ],
  [
    "a denial by a filter with its own prefix counts, and shadow rules do not",
    [...RESPONDED, ...under("http.a.b", "rbac.shadow_denied", "rbac.allowed", "ext_authz.mine.denied")],
    ["denials of stat_prefix a.b: 10 of 10"],
  ],
  [
    "an ext_authz error that lets the request pass is ignored",
    [...RESPONDED, ...under("http.a.b.ext_authz", "error", "failure_mode_allowed")],
    [],
  ],
  [
    "the gRPC statuses of all methods are added up, except results such as NOT_FOUND",
    under("cluster.up.grpc", "a.S.Get.total", "a.S.Get.5", "a.S.Put.total", "a.S.Put.14"),
    ["grpc_statuses of cluster up: 10 of 20"],
  ],
  ["network RBAC counts", ["db.rbac.denied"], ["connections of network filter db: 10 of 10"]],
  [
    "a TCP proxy without a healthy upstream fails",
    ["tcp.db.downstream_cx_total", "cluster.up.upstream_cx_none_healthy"],
    ["tcp_upstreams of cluster up: 10 of 10"],
  ],
  [
    "a mirror without a healthy upstream is not taken for a TCP proxy",
    ["tcp.db.downstream_cx_total", ...under("cluster.up", "upstream_cx_none_healthy", "upstream_rq_completed")],
    [],
  ],
  [
    "a failed handshake counts once",
    under("listener.0.0.0.0_80", "downstream_cx_total", "worker_0.downstream_cx_total", "ssl.connection_error"),
    ["connections of listener 0.0.0.0:80: 10 of 10"],
  ],
  [
    "a client without the PROXY protocol fails",
    under("proxy_proto", "not_found_disallowed", "versions.v2.found"),
    ["connections of listener filter proxy_protocol: 10 of 20"],
  ],
];

for (const [name, counters, expected] of CASES) {
  Deno.test(`countFailures: ${name}`, () => assert.deepEqual(listFailures(counters), expected));
}

Deno.test("countFailures: responses are counted by listener, or by stat prefix if that is hidden", () => {
  const counters = ["listener.0.0.0.0_80.http.a.b", "http.a.b"].flatMap((scope) =>
    under(scope, "downstream_rq_completed", "downstream_rq_5xx")
  );
  assert.deepEqual(listFailures(counters), ["responses of listener 0.0.0.0:80, stat_prefix a.b: 10 of 10"]);
  assert.deepEqual(listFailures(counters, ["listener_http downstream_rq_5xx"]), [
    "responses of stat_prefix a.b: 10 of 10",
  ]);
});

Deno.test("countFailures: a hidden statistic does not turn a mirror into a client", () => {
  assert.deepEqual(listFailures(INTERNAL_5XX, ["global http.async-client.rq_total"]), []);
});

Deno.test("OwnCounters subtracts merged deltas, and skips the interval of a reset", () => {
  const own = new OwnCounters();
  const update = (total: number, failed: number, merged: number) => {
    const counters = new Map([["total", total], ["failed", failed]]);
    return [...own.update(counters, { replies: 1, sums: new Map([["total", merged]]) }).values()];
  };
  assert.deepEqual([update(110, 1, 100), update(170, 2, 150), update(5, 3, 150), update(15, 4, 150)], [
    [10, 1],
    [20, 2],
    [20, 2],
    [30, 3],
  ]);
});
