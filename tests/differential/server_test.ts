/**
 * Settings of the whole server: statistics, the overload manager, watchdogs and the runtime.
 *
 * @module
 */
import { compareWithEnvoy } from "./compare.ts";
import {
  address,
  ADMIN,
  cluster,
  endpoints,
  extension,
  EXTENSIONS,
  grpcCluster,
  grpcService,
  LISTENERS,
  MAIN_LISTENER,
  NODE,
  PLAIN,
  resources,
  text,
  UNBINDABLE,
  UPSTREAM,
} from "./parts.ts";

const METRICS = "type.googleapis.com/envoy.config.metrics.v3";

const withMatcher = (matcher: string) => `${PLAIN}\nstats_config: {stats_matcher: ${matcher}}`;

compareWithEnvoy("server", [
  { name: "all statistics rejected", envoy: "serves", bootstrap: withMatcher("{reject_all: true}") },
  {
    name: "all statistics rejected, without admin",
    envoy: "serves",
    bootstrap: `${LISTENERS}\nstats_config: {stats_matcher: {reject_all: yes}}`,
  },
  {
    name: "an inclusion list of statistics",
    envoy: "serves",
    bootstrap: withMatcher("{inclusion_list: {patterns: [{exact: server.live}, {suffix: _rq_total}]}}"),
  },
  {
    name: "an exclusion list of statistics",
    envoy: "serves",
    bootstrap: withMatcher(
      `{exclusion_list: {patterns: [{prefix: SERVER., ignore_case: true}, {contains: _cx_},
        {safe_regex: {regex: "listener_manager.*"}}]}}`,
    ),
  },
  {
    name: "custom tags instead of the default ones",
    envoy: "serves",
    bootstrap: text`
      ${PLAIN}
      stats_config:
        use_all_default_tags: false
        stats_tags: [{tag_name: zone, fixed_value: a}, {tag_name: scope, regex: '^((server|listener_manager)\\.)'}]`,
  },
  {
    name: "statistics sinks that nobody receives",
    envoy: "serves",
    bootstrap: text`
      ${NODE}
      ${ADMIN}
      ${resources([MAIN_LISTENER], [grpcCluster("metrics", address("$CLOSED_PORT"))])}
      stats_flush_interval: 0.2s
      stats_sinks:
      - name: statsd
        typed_config: {"@type": ${METRICS}.StatsdSink, address: ${address("$CLOSED_PORT")}}
      - name: grpc
        typed_config: {"@type": ${METRICS}.MetricsServiceConfig, grpc_service: ${grpcService("metrics")}}`,
  },
  { name: "stats_flush_on_admin", envoy: "serves", bootstrap: `${PLAIN}\nstats_flush_on_admin: true` },
  {
    name: "deferred statistics and a flush every four minutes",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      ${resources([MAIN_LISTENER], [UPSTREAM])}
      deferred_stat_options: {enable_deferred_creation_stats: true}
      stats_flush_interval: {seconds: 240}`,
  },
  {
    name: "the overload manager with a connection limit",
    envoy: "serves",
    bootstrap: text`
      ${PLAIN}
      overload_manager:
        refresh_interval: 0.25s
        resource_monitors:
        - name: envoy.resource_monitors.global_downstream_max_connections
          typed_config:
            "@type": ${EXTENSIONS}.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig
            max_active_downstream_connections: 100
        - ${extension("heap", "resource_monitors.fixed_heap.v3.FixedHeapConfig", "max_heap_size_bytes: 8589934592")}
        actions:
        - {name: envoy.overload_actions.stop_accepting_requests, triggers: [{name: heap, threshold: {value: 0.95}}]}`,
  },
  {
    name: "watchdogs and dispatcher statistics",
    envoy: "serves",
    bootstrap: text`
      ${PLAIN}
      enable_dispatcher_stats: true
      watchdogs:
        main_thread_watchdog: {miss_timeout: 0.1s, kill_timeout: 60s}
        worker_watchdog: {megamiss_timeout: 2s, multikill_timeout: 60s}`,
  },
  {
    name: "static, disk and admin runtime layers",
    envoy: "serves",
    files: { "runtime/current/envoy/health_check/min_interval": "100" },
    bootstrap: text`
      ${NODE}
      ${PLAIN}
      layered_runtime:
        layers:
        - {name: static, static_layer: {re2.max_program_size.error_level: 1000, envoy: {resource_limits: {}}}}
        - {name: disk, disk_layer: {symlink_root: $DIR/runtime/current, subdirectory: envoy}}
        - {name: absent, disk_layer: {symlink_root: $DIR/runtime/absent, append_service_cluster: true}}
        - {name: admin, admin_layer: {}}`,
  },
  {
    name: "a header prefix and node metadata that looks like a bootstrap",
    envoy: "serves",
    bootstrap: text`
      ${PLAIN}
      header_prefix: x-proxy
      node:
        id: one
        metadata:
          admin: {address: ${UNBINDABLE}}
          ads_config: {api_type: GRPC}
          lds_config: {path_config_source: {path: /no/such/file}}
          certificate: {filename: /no/such/file}`,
  },
  {
    name: "clusters that are unresolvable or unhealthy",
    envoy: "serves",
    bootstrap: text`
      ${ADMIN}
      static_resources:
        listeners: [${MAIN_LISTENER}]
        clusters:
        - ${cluster("named", address("80", "absent.invalid"), "type: STRICT_DNS, wait_for_warm_on_init: false")}
        - name: down
          load_assignment: {cluster_name: down, endpoints: ${endpoints(address("$CLOSED_PORT"))}}
          health_checks:
          - {timeout: 1s, interval: 1s, unhealthy_threshold: 1, healthy_threshold: 1, tcp_health_check: {}}`,
  },
  {
    name: "2,000 clusters",
    envoy: "serves",
    bootstrap: `${ADMIN}\n` + resources(
      [MAIN_LISTENER],
      Array.from({ length: 2_000 }, (_, index) => cluster(`cluster-${index}`, address("$UPSTREAM_PORT"))),
    ),
  },
]);
