/**
 * Extensions that start threads, timers or requests. `envoy --mode validate`, which epochd runs before a handoff,
 * replaces parts of the server with stubs, so it can fail on a bootstrap that the real server runs.
 *
 * @module
 */
import { compareWithEnvoy } from "./compare.ts";
import {
  address,
  ADMIN,
  cluster,
  extension,
  grpcCluster,
  grpcService,
  http,
  listener,
  MAIN_ADDRESS,
  MAIN_LISTENER,
  NODE,
  resources,
  ROUTER,
  routes,
  text,
} from "./parts.ts";

const UNREACHABLE = grpcCluster("service", address("$CLOSED_PORT"));
const SERVICE = `grpc_service: ${grpcService("service")}`;
const DNS_CACHE = "dns_cache_config: {name: cache, preresolve_hostnames: [{address: localhost, port_value: 80}]}";

function withFilter(filter: string, clusters: readonly string[] = [UNREACHABLE]): string {
  return `${ADMIN}\n${resources([listener("main", MAIN_ADDRESS, "", http(routes(), filter))], clusters)}`;
}

compareWithEnvoy("extensions", [
  {
    name: "a dynamic forward proxy that resolves a name at startup",
    envoy: "serves",
    bootstrap: withFilter(
      `${extension("proxy", "filters.http.dynamic_forward_proxy.v3.FilterConfig", DNS_CACHE)}, ${ROUTER}`,
      [`{name: any, lb_policy: CLUSTER_PROVIDED,
        cluster_type: ${extension("proxy", "clusters.dynamic_forward_proxy.v3.ClusterConfig", DNS_CACHE)}}`],
    ),
  },
  {
    name: "JWT keys that are fetched at startup",
    envoy: "serves",
    bootstrap: withFilter(
      extension(
        "jwt",
        "filters.http.jwt_authn.v3.JwtAuthentication",
        `providers: {one: {remote_jwks:
          {http_uri: {uri: "http://keys/", cluster: service, timeout: 1s}, async_fetch: {}}}}`,
      ) + `, ${ROUTER}`,
    ),
  },
  {
    name: "external authorization with Google's gRPC client",
    envoy: "serves",
    bootstrap: withFilter(
      extension(
        "authz",
        "filters.http.ext_authz.v3.ExtAuthz",
        `failure_mode_allow: true, grpc_service: {google_grpc: {target_uri: "127.0.0.1:$CLOSED_PORT", stat_prefix: a}}`,
      ) + `, ${ROUTER}`,
    ),
  },
  {
    name: "OpenTelemetry tracing and statistics",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      stats_sinks: [${extension("otel", "stat_sinks.open_telemetry.v3.SinkConfig", SERVICE)}]
      !ignore tracing: &tracing
        provider:
          name: otel
          typed_config: {"@type": type.googleapis.com/envoy.config.trace.v3.OpenTelemetryConfig, ${SERVICE}}
      ${resources([listener("main", MAIN_ADDRESS, "", http(`tracing: *tracing , ${routes()}`))], [UNREACHABLE])}`,
  },
  {
    name: "getaddrinfo, and logical DNS, aggregate and original destination clusters",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      typed_dns_resolver_config:
        ${extension("resolver", "network.dns_resolver.getaddrinfo.v3.GetAddrInfoDnsResolverConfig")}
      static_resources:
        listeners: [${MAIN_LISTENER}]
        clusters:
        - ${cluster("named", address("$UPSTREAM_PORT", "localhost"), "type: LOGICAL_DNS")}
        - {name: original, type: ORIGINAL_DST, lb_policy: CLUSTER_PROVIDED}
        - name: aggregate
          lb_policy: CLUSTER_PROVIDED
          cluster_type: ${extension("aggregate", "clusters.aggregate.v3.ClusterConfig", "clusters: [named]")}`,
  },
  {
    name: "an unreachable health discovery service",
    envoy: "serves",
    bootstrap: text`
      ${NODE}
      ${ADMIN}
      hds_config: {api_type: GRPC, grpc_services: [${grpcService("service")}]}
      ${resources([MAIN_LISTENER], [UNREACHABLE])}`,
  },
  {
    name: "an overloaded server whose listener bypasses the overload manager",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      ${resources([listener("main", MAIN_ADDRESS, "bypass_overload_manager: true")])}
      overload_manager:
        refresh_interval: 0.01s
        resource_monitors:
        - ${extension("heap", "resource_monitors.fixed_heap.v3.FixedHeapConfig", "max_heap_size_bytes: 1")}
        actions:
        - {name: envoy.overload_actions.stop_accepting_requests, triggers: [{name: heap, threshold: {value: 0.9}}]}`,
  },
]);
