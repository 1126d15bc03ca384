import assert from "node:assert/strict";
import {
  buildTrafficStatsUrl,
  countSlowRequests,
  summarizeTraffic,
} from "../../../../lib/adapters/envoy/traffic_stats.ts";

/** Counter names as Envoy 1.40.0 reports them. */
const COUNTERS = {
  "cluster.outbound|80||a.b.svc.external.upstream_rq_5xx": 7,
  "cluster.outbound|80||a.b.svc.external.upstream_rq_completed": 90,
  "cluster.outbound|80||a.b.svc.upstream_cx_connect_fail": 2,
  "cluster.outbound|80||a.b.svc.upstream_cx_none_healthy": 3,
  "cluster.outbound|80||a.b.svc.upstream_cx_total": 20,
  "cluster.outbound|80||a.b.svc.upstream_rq_5xx": 7,
  "cluster.outbound|80||a.b.svc.upstream_rq_completed": 90,
  "http.admin.downstream_rq_completed": 1_000,
  "http.ingress.downstream_rq_5xx": 5,
  "http.ingress.downstream_rq_completed": 100,
  "http.ingress.no_route": 4,
  "http.other.downstream_rq_completed": 10,
  "listener.0.0.0.0_8443.no_filter_chain_match": 1,
  "listener.0.0.0.0_8443.server_ssl_socket_factory.downstream_context_secrets_not_ready": 2,
  "listener.0.0.0.0_8443.ssl.connection_error": 3,
  "listener.0.0.0.0_8443.ssl.fail_verify_no_cert": 4,
  "listener.0.0.0.0_8443.ssl.handshake": 40,
  "listener_manager.listener_create_failure": 1,
  "server.uptime": 30,
};

Deno.test("traffic totals sum all listeners and clusters, excluding admin and duplicate counters", () => {
  assert.deepEqual(summarizeTraffic(new Map(Object.entries(COUNTERS))), {
    flush: 30,
    requests: { all: 110, bad: 9 },
    upstreamRequests: { all: 90, bad: 7 },
    handshakes: { all: 50, bad: 10 },
    upstreamConnections: { all: 23, bad: 5 },
    failedListeners: 1,
  });
});

Deno.test("the stats filter matches the traffic counters and no others", () => {
  const filter = new RegExp(
    new URL(buildTrafficStatsUrl({ withFlush: true }), "http://admin").searchParams.get("filter")!,
  );
  assert.deepEqual(Object.keys(COUNTERS).filter((name) => !filter.test(name)), []);
  for (const name of ["http.ingress.downstream_cx_total", "listener.0.0.0.0_80.downstream_cx_total", "server.live"]) {
    assert.ok(!filter.test(name), name);
  }
});

Deno.test("slow requests are counted from the histogram bins at or above the threshold, excluding admin", () => {
  const bins = (...bins: [from: number, width: number, count: number][]) =>
    bins.map(([lower_bound, width, count]) => ({ lower_bound, width, count }));
  const details = [
    { name: "http.admin.downstream_rq_time", totals: bins([9_000, 100, 1_000]) },
    {
      name: "http.a.downstream_rq_time",
      totals: bins([0, 0, 1], [33, 1, 2], [110.00000000000001, 10, 4], [240, 10, 8]),
    },
    { name: "http.b.downstream_rq_time", totals: bins([250, 10, 16], [260, 10, 32], [1_200, 100, 64]) },
  ];
  const rows = [{ name: "http.a.no_route", value: 1 }, { histograms: { supported_percentiles: [50], details } }];
  const slowBy = [1, 33, 34, 110, 120, 240, 250, 254, 255, 1_200, 1_300].map((ms) => countSlowRequests(rows, ms).bad);
  assert.deepEqual(slowBy, [126, 126, 124, 124, 120, 120, 112, 112, 96, 64, 0]);
  assert.deepEqual(countSlowRequests(rows, 250), { thresholdMs: 250, all: 127, bad: 112 });
  assert.deepEqual(countSlowRequests([], 250), { thresholdMs: 250, all: 0, bad: 0 });
});

Deno.test("histograms are requested from Envoy only if a slow request threshold is set", () => {
  const requestsHistograms = (slowRequestMs?: number) => {
    const { searchParams } = new URL(
      buildTrafficStatsUrl({ slowRequestMs }),
      "http://admin",
    );
    return [
      new RegExp(searchParams.get("filter")!).test("http.a.downstream_rq_time"),
      searchParams.has("histogram_buckets"),
    ];
  };
  assert.deepEqual([requestsHistograms(), requestsHistograms(250)], [[false, false], [true, true]]);
});
