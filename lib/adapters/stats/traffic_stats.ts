/**
 * Derives from Envoy's statistics how many of its clients' requests and connections failed. The counters behave the
 * same in Envoy 1.38.3 and 1.40.0.
 *
 * @module
 */

import type { Count, Signal } from "../../core/model/traffic.ts";

/** The start of a statistic's name. `listener_http` is one HTTP connection manager on one listener. */
type Owner = "listener" | "listener_http" | "http" | "tcp" | "cluster" | "network_rbac" | "proxy_proto";

/** The statistics of one listener, stat prefix or cluster. */
interface Scope {
  readonly owner: Owner;
  /** The listener's or cluster's name in statistics, or the stat prefix. */
  readonly name: string;
  /** The stat prefix of a `listener_http` scope. */
  readonly prefix: string | undefined;
  /** By the rest of the name. */
  readonly values: Map<string, number>;
}

/** Returns the sum of some statistics of a scope. One that does not exist is 0. */
type Read = (...names: readonly string[]) => number;

/** The statistics outside a rule's own scope. */
interface Context {
  /** Reads the statistics of the scope's HTTP connection manager, which other listeners may share. */
  readonly http: Read;
  /** The requests that Envoy itself has sent: mirrors, ext_authz, tracing, xDS. Infinity if they are not counted. */
  readonly ownRequests: number;
  readonly tcpConnections: number;
}

/** How one signal is computed for each scope of one owner. */
interface Rule {
  readonly signal: Signal;
  readonly owner: Owner;
  /** The statistics without which the result would be wrong. */
  readonly needs: readonly string[];
  readonly count: (read: Read, context: Context) => Pick<Count, "total" | "failed" | "pending">;
}

/** The listener counters for failed TLS handshakes. `connection_error` excludes the others. */
const TLS_FAILURES = [
  "ssl.connection_error",
  "ssl.fail_verify_no_cert",
  "ssl.fail_verify_error",
  "ssl.fail_verify_san",
  "ssl.fail_verify_cert_hash",
  "server_ssl_socket_factory.downstream_context_secrets_not_ready",
];
/** The counters of connections that were closed before they became part of `downstream_cx_total`. */
const REJECTIONS = ["no_filter_chain_match", "downstream_listener_filter_error"];
/** A connection is counted in one of these when its first byte arrives. */
const CODECS = ["downstream_cx_http1_total", "downstream_cx_http2_total", "downstream_cx_http3_total"];

/** Despite its name, Envoy increments this when it sends the response headers. */
const RESPONSES = "downstream_rq_completed";
const RESETS = [
  "downstream_rq_rx_reset",
  "downstream_rq_tx_reset",
  "downstream_rq_response_before_rq_complete",
  "downstream_cx_upgrades_total",
];

/** Envoy also resets a WebSocket that the upstream has closed normally. */
function countCutOff(read: Read): number {
  return Math.max(0, read("downstream_rq_tx_reset") - read("downstream_cx_upgrades_total"));
}

/** `rx_reset` counts every stream that ends early, also after Envoy's own reset or an early response. */
function countCancelled(read: Read): number {
  const notByClient = countCutOff(read) + read("downstream_rq_response_before_rq_complete");
  return Math.max(0, read("downstream_rq_rx_reset") - notByClient);
}

/** Envoy does not count the responses of the health check filter. */
function countWithoutResponse(read: Read): number {
  return Math.max(0, read("downstream_rq_total") - read(RESPONSES, "tracing.health_check"));
}

function countUnanswered(read: Read): number {
  return Math.min(countCancelled(read), countWithoutResponse(read));
}

function countWaiting(read: Read): number {
  return countWithoutResponse(read) - countUnanswered(read);
}

/** Returns the rule for a signal whose failures are a part of the responses. */
function ofResponses(signal: Signal, owner: Owner, failure: string): Rule {
  return {
    signal,
    owner,
    needs: [RESPONSES, failure],
    count: (read, { http }) => ({ total: read(RESPONSES), failed: read(failure), pending: countWaiting(http) }),
  };
}

/** Envoy itself responds to some malformed requests with 501, and counts each as a protocol error too. */
function ofServerErrors(owner: Owner): Rule {
  const rule = ofResponses("responses", owner, "downstream_rq_5xx");
  const count: Rule["count"] = (read, context) => {
    const { total, failed, pending } = rule.count(read, context);
    const malformed = Math.min(failed, context.http("downstream_cx_protocol_error"));
    return { total: total - malformed, failed: failed - malformed, pending };
  };
  return { ...rule, count };
}

/** Only the grpc_stats filter counts the statuses that an upstream sends. */
function ofGrpcStatuses(signal: Signal, statuses: readonly number[]): Rule {
  const count = (read: Read) => {
    const [total, failed] = [read("grpc.total"), read(...statuses.map((status) => `grpc.${status}`))];
    return { total, failed, pending: total > 0 ? read("upstream_rq_active") : 0 };
  };
  return { signal, owner: "cluster", needs: [], count };
}

/** Of several rules for one signal and the same requests, the first whose statistics are visible applies. */
const RULES: readonly Rule[] = [
  ofServerErrors("listener_http"),
  ofServerErrors("http"),
  ofResponses("client_errors", "listener_http", "downstream_rq_4xx"),
  ofResponses("client_errors", "http", "downstream_rq_4xx"),
  ofResponses("redirects", "listener_http", "downstream_rq_3xx"),
  ofResponses("redirects", "http", "downstream_rq_3xx"),
  {
    signal: "resets",
    owner: "http",
    needs: [RESPONSES, ...RESETS],
    count: (read) => ({ total: read(RESPONSES), failed: countCutOff(read), pending: countWaiting(read) }),
  },
  // A gRPC client gets the status 200 in the next four cases.
  ofResponses("missing_clusters", "http", "no_cluster"),
  {
    signal: "denials",
    owner: "http",
    needs: [RESPONSES, "no_route"],
    count: (read) => ({
      total: read(RESPONSES),
      failed: read("no_route", "rbac.denied", "jwt_authn.denied", "ext_authz.denied") +
        Math.max(0, read("ext_authz.error") - read("ext_authz.failure_mode_allowed")),
      pending: countWaiting(read),
    }),
  },
  {
    // These counters have the final result after retries, and include Envoy's own 503 and 504. Envoy's own requests
    // are `internal`, but so are those of clients with an internal address.
    signal: "upstream_responses",
    owner: "cluster",
    needs: ["external", "internal"].flatMap((from) => [`${from}.upstream_rq_completed`, `${from}.upstream_rq_5xx`]),
    count: (read, { ownRequests }) => {
      const ofClients = (name: string) =>
        read(`external.${name}`) + Math.max(0, read(`internal.${name}`) - ownRequests);
      const [total, failed] = [ofClients("upstream_rq_completed"), ofClients("upstream_rq_5xx")];
      return { total, failed, pending: total > 0 ? read("upstream_rq_active") : 0 };
    },
  },
  // UNKNOWN, INTERNAL, UNAVAILABLE and DATA_LOSS.
  ofGrpcStatuses("grpc_statuses", [2, 13, 14, 15]),
  // DEADLINE_EXCEEDED, PERMISSION_DENIED, UNIMPLEMENTED and UNAUTHENTICATED. The other statuses are results.
  ofGrpcStatuses("grpc_rejections", [4, 7, 12, 16]),
  {
    signal: "unanswered",
    owner: "http",
    needs: [RESPONSES, "downstream_rq_total", ...RESETS],
    count: (read) => {
      const failed = countUnanswered(read);
      return { total: read(RESPONSES) + failed, failed, pending: countWaiting(read) };
    },
  },
  {
    signal: "cancellations",
    owner: "http",
    needs: [RESPONSES, "downstream_rq_total", ...RESETS],
    count: (read) => ({ total: read(RESPONSES) + countUnanswered(read), failed: countCancelled(read) }),
  },
  {
    // Some clients finish the TLS handshake before they reject the certificate.
    signal: "unused_connections",
    owner: "http",
    needs: [RESPONSES, "downstream_cx_destroy", "downstream_cx_protocol_error", ...CODECS],
    count: (read) => {
      const failed = Math.max(0, read("downstream_cx_destroy") - read(...CODECS)) +
        read("downstream_cx_protocol_error");
      return { total: read(RESPONSES) + failed, failed };
    },
  },
  {
    signal: "connections",
    owner: "listener",
    needs: ["downstream_cx_total", "ssl.handshake", ...TLS_FAILURES, ...REJECTIONS],
    count: (read) => ({
      total: (read("ssl.handshake", ...TLS_FAILURES) || read("downstream_cx_total")) + read(...REJECTIONS),
      failed: read(...TLS_FAILURES, ...REJECTIONS),
    }),
  },
  {
    signal: "connections",
    owner: "proxy_proto",
    needs: [],
    count: (read) => ({ total: read("found", "not_found_disallowed"), failed: read("not_found_disallowed") }),
  },
  {
    signal: "connections",
    owner: "network_rbac",
    needs: [],
    count: (read) => ({ total: read("rbac.allowed", "rbac.denied"), failed: read("rbac.denied") }),
  },
  {
    // No connection counts as a success until an upstream has sent something.
    signal: "tcp_connections",
    owner: "tcp",
    needs: ["downstream_cx_total", "downstream_cx_no_route", "downstream_cx_tx_bytes_total"],
    count: (read) => {
      const [accepted, failed] = [read("downstream_cx_total"), read("downstream_cx_no_route")];
      const total = read("downstream_cx_tx_bytes_total") > 0 ? accepted : failed;
      return { total, failed, pending: Math.max(0, accepted - total) };
    },
  },
  {
    // A proxied connection is a request without a response. HTTP requests increment `none_healthy` too.
    signal: "tcp_upstreams",
    owner: "cluster",
    needs: [
      "upstream_rq_total",
      "upstream_rq_completed",
      "upstream_cx_connect_attempts_exceeded",
      "upstream_cx_none_healthy",
    ],
    count: (read, { tcpConnections }) => {
      const responses = read("upstream_rq_completed");
      const unhealthy = responses === 0 ? read("upstream_cx_none_healthy") : 0;
      const failed = Math.min(tcpConnections, read("upstream_cx_connect_attempts_exceeded") + unhealthy);
      const proxied = Math.min(tcpConnections, Math.max(0, read("upstream_rq_total") - responses));
      return { total: responses > 0 && failed === 0 ? 0 : proxied + failed, failed };
    },
  },
];

/** A statistic that the error check needs. */
export interface TrafficStat {
  readonly owner: Exclude<Owner, "network_rbac" | "proxy_proto">;
  /** The end of its name. */
  readonly name: string;
}

/** The statistics that must be visible for a probation to pass. Those of optional filters are used if they exist. */
export const TRAFFIC_STATS: readonly TrafficStat[] = (["listener", "listener_http", "http", "tcp", "cluster"] as const)
  .flatMap((owner) => {
    const names = new Set(RULES.flatMap((rule) => rule.owner === owner ? rule.needs : []));
    return [...names].map((name) => ({ owner, name }));
  });

/** The counter of the requests that Envoy itself sends. */
export const OWN_REQUESTS = "http.async-client.rq_total";

function listNeeds(owner: Owner, ...more: readonly string[]): string {
  const names = TRAFFIC_STATS.flatMap((stat) => stat.owner === owner ? stat.name.replaceAll(".", "\\.") : []);
  return [...names, ...more].join("|");
}

/**
 * The names of each owner's statistics; the first match applies. The groups `stat` and `end` make up the key in
 * `Scope.values`, so the statistics of several filters or gRPC methods are added up.
 */
const NAME_PATTERNS: readonly (readonly [Owner, string])[] = [
  ["listener_http", `listener\\.(?<name>.+?)\\.http\\.(?<prefix>.+)\\.(?<stat>${listNeeds("listener_http")})`],
  ["listener", `listener\\.(?<name>.+?)\\.(?<stat>${listNeeds("listener")})`],
  ["http", `http\\.(?<name>.+)\\.(?<stat>${listNeeds("http", "tracing\\.health_check")})`],
  [
    "http",
    "http\\.(?<name>.+?)\\.(?<stat>rbac|jwt_authn|ext_authz)(?:\\..+)?(?<end>\\.(?:denied|error|failure_mode_allowed))",
  ],
  ["tcp", `tcp\\.(?<name>.+)\\.(?<stat>${listNeeds("tcp")})`],
  ["cluster", "cluster\\.(?<name>.+?)\\.(?<stat>grpc)(?:\\..+)?(?<end>\\.(?:total|\\d+))"],
  [
    "cluster",
    `cluster\\.(?<name>.+?)\\.(?<stat>${listNeeds("cluster", "upstream_rq_active")})`,
  ],
  ["proxy_proto", "proxy_proto\\.(?:(?<name>.+?)\\.)??(?:versions\\.v\\d\\.)?(?<stat>found|not_found_disallowed)"],
  ["network_rbac", "(?<name>.+?)\\.(?<stat>rbac)(?:\\..+)?(?<end>\\.(?:allowed|denied))"],
];
const NAME_PARSERS = NAME_PATTERNS.map(([owner, pattern]) => ({ owner, pattern: new RegExp(`^${pattern}$`) }));

/** The filter for the counters that `countFailures` reads. */
export const TRAFFIC_COUNTERS_FILTER = `^(?:${
  [...NAME_PATTERNS.map(([, pattern]) => pattern.replaceAll(/\?<\w+>/g, "?:")), OWN_REQUESTS].join("|")
})$`;

/** The filter for the gauges that `countFailures` reads, and for the open connections of each listener. */
export const TRAFFIC_GAUGES_FILTER = "^(cluster\\..*\\.upstream_rq_active|listener\\..*\\.downstream_cx_active)$";

/** What is known about an Envoy apart from the values of its statistics. */
export interface StatsDescription {
  /** The first address of each listener, by the start of its statistics' names, such as `listener.0.0.0.0_80`. */
  readonly addresses: ReadonlyMap<string, string>;
  /** Whether a stats matcher hides this statistic for at least one scope. */
  readonly isHidden: (owner: string, name: string) => boolean;
}

/** Computes the counts of all signals. Those without operations, and those with a hidden statistic, are left out. */
export function countFailures(stats: ReadonlyMap<string, number>, description: StatsDescription): readonly Count[] {
  const scopes = Map.groupBy(groupByScope(stats), ({ owner }) => owner);
  const managers = new Map(scopes.get("http")?.map((scope) => [scope.name, scope]));
  const ownRequests = description.isHidden("global", OWN_REQUESTS) ? Infinity : stats.get(OWN_REQUESTS) ?? 0;
  const tcpConnections = (scopes.get("tcp") ?? []).reduce((sum, one) => sum + toReader(one)("downstream_cx_total"), 0);
  return selectRules(description).flatMap(({ signal, owner, count }) =>
    (scopes.get(owner) ?? []).flatMap((scope) => {
      const http = toReader(managers.get(scope.prefix ?? scope.name));
      const { total, failed, pending } = count(toReader(scope), { http, ownRequests, tcpConnections });
      if (total === 0 && !pending) return [];
      return [{ ...nameScope(scope, description), signal, total, failed, ...(pending ? { pending } : {}) }];
    })
  );
}

function selectRules({ isHidden }: StatsDescription): readonly Rule[] {
  const visible = RULES.filter(({ owner, needs }) => !needs.some((name) => isHidden(owner, name)));
  return visible.filter(({ signal, owner }) =>
    owner !== "http" || !visible.some((other) => other.signal === signal && other.owner === "listener_http")
  );
}

function toReader(scope: Scope | undefined): Read {
  return (...names) => names.reduce((sum, name) => sum + (scope?.values.get(name) ?? 0), 0);
}

function groupByScope(stats: ReadonlyMap<string, number>): Iterable<Scope> {
  const scopes = new Map<string, Scope>();
  for (const [fullName, value] of stats) {
    if (isIgnored(fullName, stats)) continue;
    const parser = NAME_PARSERS.find(({ pattern }) => pattern.test(fullName));
    if (parser === undefined) continue;
    const { name = "", prefix, stat, end = "" } = parser.pattern.exec(fullName)!.groups!;
    const key = `${parser.owner} ${name} ${prefix}`;
    const scope = scopes.get(key) ?? { owner: parser.owner, name, prefix, values: new Map<string, number>() };
    scopes.set(key, scope);
    scope.values.set(stat + end, (scope.values.get(stat + end) ?? 0) + value);
  }
  return scopes.values();
}

/** Whether a statistic is the admin interface's, one worker's part of another one, or only looks like network RBAC's. */
function isIgnored(name: string, stats: ReadonlyMap<string, number>): boolean {
  if (/^(http|listener)\.admin\.|^http\..*\.rbac\.(.+\.)?allowed$/.test(name)) return true;
  const whole = name.replace(/\.worker_\d+(\.downstream_cx_total)$/, "$1");
  return whole !== name && stats.has(whole);
}

function nameScope({ owner, name, prefix }: Scope, { addresses }: StatsDescription): Pick<Count, "scope" | "listener"> {
  switch (owner) {
    case "listener":
    case "listener_http": {
      const listener = addresses.get(`listener.${name}`);
      const scope = `listener ${listener ?? name}${prefix === undefined ? "" : `, stat_prefix ${prefix}`}`;
      return listener === undefined ? { scope } : { scope, listener };
    }
    case "http":
    case "tcp":
      return { scope: `stat_prefix ${name}` };
    case "cluster":
      return { scope: `cluster ${name}` };
    case "network_rbac":
      return { scope: `network filter ${name}` };
    case "proxy_proto":
      return { scope: `listener filter proxy_protocol ${name}`.trimEnd() };
  }
}
