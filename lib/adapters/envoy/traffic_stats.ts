/**
 * Selects and sums the Envoy statistics that show whether a new epoch serves traffic correctly.
 *
 * @module
 */

import { asJsonObject, asObjectList, type JsonObject } from "../../base/proto_json.ts";
import type { FailureCount, SlowRequests, TrafficCounters, TrafficQuery } from "../../core/model/traffic.ts";
import { ERROR_RATE_STATS, type StatOwner, TLS_FAILURE_COUNTERS } from "../stats/protections.ts";

const LISTENERS = "listener_manager.listener_create_failure";
/**
 * Envoy updates its uptime gauge only at a stats flush, so a new value shows that the stats have been flushed again.
 */
const FLUSH = "server.uptime";

/**
 * Matches each HTTP connection manager's histogram of completed request durations, in milliseconds (Envoy 1.38.3 to
 * 1.40.0).
 */
const REQUEST_TIMES = "http\\..*\\.downstream_rq_time";

const COUNTED = [
  ...(["http", "cluster", "listener"] as const).map((owner) => `${owner}\\..*\\.(${joinStatNames(owner)})`),
  joinStatNames("global"),
  FLUSH.replaceAll(".", "\\."),
];

function joinStatNames(owner: StatOwner): string {
  return ERROR_RATE_STATS.flatMap((stat) => stat.owner === owner ? stat.name.replaceAll(".", "\\.") : []).join("|");
}

/**
 * Builds one admin URL for all traffic stats, so that no stats flush can fall between two requests. With 1,000
 * listeners and 1,000 clusters, Envoy's main thread needs 17 ms for the counters and 56 ms for all stat types (1.40.0).
 */
export function buildTrafficStatsUrl({ withFlush, slowRequestMs }: TrafficQuery): string {
  const names = slowRequestMs === undefined ? COUNTED : [...COUNTED, REQUEST_TIMES];
  const filter = encodeURIComponent(`^(${names.join("|")})$`);
  const more = slowRequestMs !== undefined ? "&histogram_buckets=detailed" : withFlush ? "" : "&type=Counters";
  return `/stats?format=json&usedonly&filter=${filter}${more}`;
}

/**
 * Sums Envoy's stats into totals and failures for requests, TLS handshakes and upstream connections. A missing stat
 * counts as 0, whether it was never incremented or is hidden; `EnvoyStats` reports which are hidden.
 */
export function summarizeTraffic(stats: ReadonlyMap<string, number>): TrafficCounters {
  const flush = stats.get(FLUSH);
  const own = [...stats].filter(([name]) =>
    !/^(http|listener)\.admin\./.test(name) && !isAlreadyCountedInAggregateStat(name, stats)
  );
  const sum = (scope: string, ...names: readonly string[]) =>
    own.reduce(
      (total, [name, value]) =>
        name.startsWith(`${scope}.`) && names.some((one) => name.endsWith(`.${one}`)) ? total + value : total,
      0,
    );
  const failed = sum("listener", ...TLS_FAILURE_COUNTERS);
  const unhealthy = sum("cluster", "upstream_cx_none_healthy");
  return {
    ...(flush === undefined ? {} : { flush }),
    requests: toFailureCounts(sum("http", "downstream_rq_completed"), sum("http", "downstream_rq_5xx", "no_route")),
    upstreamRequests: toFailureCounts(sum("cluster", "upstream_rq_completed"), sum("cluster", "upstream_rq_5xx")),
    handshakes: toFailureCounts(sum("listener", "ssl.handshake") + failed, failed),
    upstreamConnections: toFailureCounts(
      sum("cluster", "upstream_cx_total") + unhealthy,
      sum("cluster", "upstream_cx_connect_fail") + unhealthy,
    ),
    failedListeners: stats.get(LISTENERS) ?? 0,
  };
}

function toFailureCounts(all: number, bad: number): FailureCount {
  return { all, bad };
}

/** Whether a stat is a breakdown of another one by request origin, such as `cluster.NAME.external.upstream_rq_5xx`. */
function isAlreadyCountedInAggregateStat(name: string, stats: ReadonlyMap<string, number>): boolean {
  const aggregateName = name.replace(/\.(?:internal|external|canary|zone\..+)(\.upstream_rq_\w+)$/, "$1");
  return aggregateName !== name && stats.has(aggregateName);
}

/**
 * Counts all requests and those slower than `thresholdMs`, from the rows of
 * `/stats?format=json&histogram_buckets=detailed`. Those buckets have two significant digits (250 to 260 ms, 1.2 to 1.3
 * s) regardless of `histogram_bucket_settings`, and so has the threshold.
 */
export function countSlowRequests(rows: readonly unknown[], thresholdMs: number): SlowRequests {
  let [all, bad] = [0, 0];
  const histograms = asObjectList(rows).flatMap((row) => asObjectList(asJsonObject(row.histograms)?.details));
  for (const { name, totals } of histograms) {
    if (typeof name !== "string" || name.startsWith("http.admin.")) continue;
    for (const bin of asObjectList(totals)) {
      const [count, from, width] = [
        getNumberField(bin, "count"),
        getNumberField(bin, "lower_bound"),
        getNumberField(bin, "width"),
      ];
      all += count;
      // Compare the bucket's midpoint, because its bounds have rounding errors such as 110.00000000000001.
      if (from + width / 2 > thresholdMs) bad += count;
    }
  }
  return { thresholdMs, all, bad };
}

function getNumberField(tree: JsonObject, name: string): number {
  const value = tree[name];
  return typeof value === "number" ? value : 0;
}
