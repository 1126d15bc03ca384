/**
 * Bootstraps with a control plane. The test server speaks only state-of-the-world ADS, so the rows that imitate a
 * product use that protocol, even where the product uses another.
 *
 * @module
 */
import { compareWithEnvoy } from "./compare.ts";
import {
  address,
  ADMIN,
  ADMIN_ADDRESS,
  chains,
  cluster,
  extension,
  EXTENSIONS,
  grpcCluster,
  grpcService,
  http,
  listener,
  MAIN_ADDRESS,
  MAIN_LISTENER,
  NODE,
  resources,
  routes,
  text,
} from "./parts.ts";

const BASE = `${NODE}\n${ADMIN}`;
const XDS_CLUSTER = grpcCluster("xds", address("$XDS_PORT"));
const UNREACHABLE_CLUSTER = grpcCluster("xds", address("$CLOSED_PORT"));
const UNREACHABLE = "the control plane is unreachable from the start";
const ADS = text`
  dynamic_resources:
    ads_config: {api_type: GRPC, transport_api_version: V3, grpc_services: [${grpcService("xds")}]}
    lds_config: {ads: {}, resource_api_version: V3, initial_fetch_timeout: 0s}
    cds_config: {ads: {}, resource_api_version: V3, initial_fetch_timeout: 0s}`;

/** A listener on `$OTHER_PORT` that forwards to the admin interface, as the products have for probes and metrics. */
const ADMIN_PROXY = listener("stats", address("$OTHER_PORT"), "", http(routes("route: {cluster: admin}")));

compareWithEnvoy("control plane", [
  { name: "ADS", envoy: "serves", bootstrap: `${BASE}\n${ADS}${resources([], [XDS_CLUSTER])}` },
  {
    name: "ADS with all statistics rejected and no admin",
    envoy: "serves",
    bootstrap: `${NODE}\n${ADS}${resources([], [XDS_CLUSTER])}\nstats_config: {stats_matcher: {reject_all: true}}`,
  },
  {
    name: "ADS with Google's gRPC client and durations as objects",
    envoy: "serves",
    bootstrap: text`
      ${BASE}
      dynamic_resources:
        ads_config:
          api_type: GRPC
          grpc_services: [{google_grpc: {target_uri: "127.0.0.1:$XDS_PORT", stat_prefix: xds}}]
        lds_config: {ads: {}, initial_fetch_timeout: {seconds: 0}}
        cds_config: {ads: {}, initial_fetch_timeout: {seconds: 0}}`,
  },
  {
    name: "ADS that only a route table uses",
    envoy: "serves",
    bootstrap: text`
      ${BASE}
      dynamic_resources: {ads_config: {api_type: GRPC, grpc_services: [${grpcService("xds")}]}}
      static_resources:
        listeners:
        - ${listener("main", MAIN_ADDRESS, "", http("rds: {route_config_name: routes, config_source: {ads: {}}}"))}
        clusters: [${XDS_CLUSTER}, ${cluster("dynamic", address("$UPSTREAM_PORT"))}]`,
  },
  {
    name: "ADS that nothing uses",
    envoy: "serves",
    bootstrap: text`
      ${BASE}
      dynamic_resources: {ads_config: {api_type: GRPC, grpc_services: [${grpcService("xds")}]}}
      ${resources([MAIN_LISTENER], [XDS_CLUSTER])}`,
  },
  {
    name: "unreachable load reporting and access log services",
    envoy: "serves",
    bootstrap: text`
      ${BASE}
      cluster_manager: {load_stats_config: {api_type: GRPC, grpc_services: [${grpcService("xds")}]}}
      static_resources:
        clusters: [${UNREACHABLE_CLUSTER}]
        listeners:
        - address: ${MAIN_ADDRESS}
          filter_chains: ${chains()}
          access_log:
          - name: grpc
            typed_config:
              "@type": ${EXTENSIONS}.access_loggers.grpc.v3.TcpGrpcAccessLogConfig
              common_config: {log_name: connections, grpc_service: ${grpcService("xds")}}`,
  },
  {
    name: "unreachable delta ADS with a static listener",
    envoy: "serves",
    needsForceBecause: UNREACHABLE,
    bootstrap: text`
      ${BASE}
      dynamic_resources:
        ads_config: {api_type: DELTA_GRPC, grpc_services: [${grpcService("xds")}]}
        lds_config: {ads: {}, initial_fetch_timeout: 0.5s}
      ${resources([MAIN_LISTENER], [UNREACHABLE_CLUSTER])}`,
  },
  {
    name: "unreachable REST with a static listener",
    envoy: "serves",
    needsForceBecause: UNREACHABLE,
    bootstrap: text`
      ${BASE}
      dynamic_resources:
        cds_config:
          api_config_source: {api_type: REST, cluster_names: [xds], refresh_delay: 1s}
          initial_fetch_timeout: 0.5s
      ${resources([MAIN_LISTENER], [cluster("xds", address("$CLOSED_PORT"))])}`,
  },
  {
    name: "like Contour, with a gRPC stream for each type, unreachable",
    envoy: "serves",
    needsForceBecause: UNREACHABLE,
    args: ["--service-cluster", "ingress", "--service-node", "envoy-0"],
    bootstrap: text`
      admin: {address: {pipe: {path: $DIR/admin.sock, mode: 420}}}
      !ignore source: &source
        api_config_source: {api_type: GRPC, grpc_services: [{envoy_grpc: {cluster_name: xds, authority: contour}}]}
        initial_fetch_timeout: 0.5s
      dynamic_resources: {lds_config: *source , cds_config: *source }
      ${resources([MAIN_LISTENER], [UNREACHABLE_CLUSTER])}`,
  },
  {
    name: "like Istio, with a log format and an inclusion list",
    envoy: "serves",
    args: ["--drain-strategy", "immediate", "--local-address-ip-version", "v4", "--allow-unknown-static-fields"],
    bootstrap: text`
      application_log_config: {log_format: {text_format: "%Y-%m-%dT%T.%fZ\\t%l\\tenvoy %n\\t%v"}}
      node: {id: "sidecar~10.0.0.1~$VERSION.shop~shop.svc.cluster.local", cluster: cart.shop, metadata: {MESH_ID: a}}
      admin: {address: ${ADMIN_ADDRESS}, profile_path: $DIR/envoy.prof, ignore_global_conn_limit: true}
      layered_runtime:
        layers:
        - {name: global config, static_layer: {overload.global_downstream_max_connections: "2147483647"}}
        - {name: admin, admin_layer: {}}
      bootstrap_extensions:
      - ${extension("envoy.bootstrap.internal_listener", "bootstrap.internal_listener.v3.InternalListener")}
      stats_config:
        use_all_default_tags: false
        stats_matcher:
          inclusion_list:
            patterns: [{prefix: cluster_manager}, {prefix: listener_manager}, {prefix: server}, {prefix: cluster.xds}]
      ${ADS}
      ${resources([ADMIN_PROXY], [XDS_CLUSTER, cluster("admin", ADMIN_ADDRESS)])}`,
  },
  {
    name: "like Consul, with a token and fixed tags",
    envoy: "serves",
    bootstrap: text`
      admin: {access_log_path: /dev/null, address: ${ADMIN_ADDRESS}}
      node: {id: $VERSION-sidecar-proxy, cluster: web, metadata: {namespace: default, partition: default}}
      stats_config: {use_all_default_tags: true, stats_tags: [{tag_name: consul.source.service, fixed_value: web}]}
      ${resources([], [XDS_CLUSTER])}
      dynamic_resources:
        lds_config: {ads: {}, initial_fetch_timeout: 0s}
        cds_config: {ads: {}, initial_fetch_timeout: 0s}
        ads_config:
          api_type: GRPC
          grpc_services:
            initial_metadata: [{key: x-consul-token, value: ""}]
            envoy_grpc: {cluster_name: xds}`,
  },
  {
    name: "like Envoy Gateway, with everything on the command line",
    envoy: "serves",
    args: [
      ...["--service-cluster", "default/gateway", "--service-node", "envoy-0", "--log-level", "warn"],
      "--config-yaml",
      text`
        ${ADMIN}
        cluster_manager: {local_cluster_name: admin}
        ${ADS}
        ${resources([ADMIN_PROXY], [XDS_CLUSTER, cluster("admin", ADMIN_ADDRESS)])}`,
    ],
  },
  {
    name: "ADS without a node id",
    envoy: { rejects: /node 'id' and 'cluster' are required/ },
    bootstrap: `${ADMIN}\n${ADS}${resources([], [XDS_CLUSTER])}`,
  },
]);
