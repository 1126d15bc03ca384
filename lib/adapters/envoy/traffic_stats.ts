// Owns: which of Envoy's statistics say how its traffic fares, and how they add up. Must not: ask, or compare.

import { asTree, list, type Tree } from "../../base/proto_json.ts";
import type { Share, SlowRequests, TrafficAnswer, TrafficQuestion } from "../../core/model/traffic.ts";

const HTTP = ["downstream_rq_completed", "downstream_rq_5xx", "no_route"];
const CLUSTER = [
  "upstream_rq_completed",
  "upstream_rq_5xx",
  "upstream_cx_total",
  "upstream_cx_connect_fail",
  "upstream_cx_none_healthy",
];
/** `connection_error` has none of the others in it (1.38 to 1.40). */
const TLS_FAILED = [
  "ssl.connection_error",
  "ssl.fail_verify_no_cert",
  "ssl.fail_verify_error",
  "ssl.fail_verify_san",
  "ssl.fail_verify_cert_hash",
  "no_filter_chain_match",
  "server_ssl_socket_factory.downstream_context_secrets_not_ready",
];
const LISTENERS = "listener_manager.listener_create_failure";
/** A gauge, in seconds, which is set at a flush of statistics alone. */
const FLUSH = "server.uptime";

/** Histograms: of each connection manager, in milliseconds, of requests that were answered to their end (1.38.3 to 1.40.0). */
const REQUEST_TIMES = "http\\..*\\.downstream_rq_time";

const COUNTED = [
  `http\\..*\\.(${HTTP.join("|")})`,
  `cluster\\..*\\.(${CLUSTER.join("|")})`,
  `listener\\..*\\.(${["ssl.handshake", ...TLS_FAILED].join("|").replaceAll(".", "\\.")})`,
  `(${[LISTENERS, FLUSH].join("|").replaceAll(".", "\\.")})`,
];

/**
 * One question, so that no flush comes in between. Of 1,000 listeners and 1,000 clusters the counters alone take 17 ms of Envoy's main thread,
 * with everything else 56 ms (1.40.0); 1,000 histograms add a few.
 */
export function trafficTarget({ withFlush, slowRequestMs }: TrafficQuestion): string {
  const names = slowRequestMs === undefined ? COUNTED : [...COUNTED, REQUEST_TIMES];
  const filter = encodeURIComponent(`^(${names.join("|")})$`);
  const more = slowRequestMs !== undefined ? "&histogram_buckets=detailed" : withFlush ? "" : "&type=Counters";
  return `/stats?format=json&usedonly&filter=${filter}${more}`;
}

/** What was never counted is left out of an answer. */
export function trafficIn(stats: ReadonlyMap<string, number>): TrafficAnswer {
  const flush = stats.get(FLUSH);
  const own = [...stats].filter(([name]) => !/^(http|listener)\.admin\./.test(name) && !isPart(name, stats));
  const sum = (scope: string, ...names: readonly string[]) =>
    own.reduce(
      (total, [name, value]) =>
        name.startsWith(`${scope}.`) && names.some((one) => name.endsWith(`.${one}`)) ? total + value : total,
      0,
    );
  const failed = sum("listener", ...TLS_FAILED);
  const unhealthy = sum("cluster", "upstream_cx_none_healthy");
  return {
    ...(flush === undefined ? {} : { flush }),
    requests: share(sum("http", "downstream_rq_completed"), sum("http", "downstream_rq_5xx", "no_route")),
    upstreamRequests: share(sum("cluster", "upstream_rq_completed"), sum("cluster", "upstream_rq_5xx")),
    handshakes: share(sum("listener", "ssl.handshake") + failed, failed),
    upstreamConnections: share(
      sum("cluster", "upstream_cx_total") + unhealthy,
      sum("cluster", "upstream_cx_connect_fail") + unhealthy,
    ),
    failedListeners: stats.get(LISTENERS) ?? 0,
  };
}

function share(all: number, bad: number): Share {
  return { all, bad };
}

/** Envoy counts the answers of a cluster again by where the request came from: `cluster.NAME.external.upstream_rq_5xx`. */
function isPart(name: string, stats: ReadonlyMap<string, number>): boolean {
  const whole = name.replace(/\.(?:internal|external|canary|zone\..+)(\.upstream_rq_\w+)$/, "$1");
  return whole !== name && stats.has(whole);
}

/**
 * From rows of `/stats?format=json&histogram_buckets=detailed`. Its bins have two digits of the time (250 to 260 ms, 1.2 to 1.3 s), whatever
 * `histogram_bucket_settings` says, so the bound is rounded to two as well.
 */
export function slowRequestsIn(rows: readonly unknown[], boundMs: number): SlowRequests {
  let [all, bad] = [0, 0];
  const histograms = list(rows).flatMap((row) => list(asTree(row.histograms)?.details));
  for (const { name, totals } of histograms) {
    if (typeof name !== "string" || name.startsWith("http.admin.")) continue;
    for (const bin of list(totals)) {
      const [count, from, width] = [numberOf(bin, "count"), numberOf(bin, "lower_bound"), numberOf(bin, "width")];
      all += count;
      // Bounds are not exact: 110.00000000000001.
      if (from + width / 2 > boundMs) bad += count;
    }
  }
  return { boundMs, all, bad };
}

function numberOf(tree: Tree, name: string): number {
  const value = tree[name];
  return typeof value === "number" ? value : 0;
}
