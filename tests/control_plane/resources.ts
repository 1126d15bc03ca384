/**
 * Generates the xDS resources of a large edge proxy as protobuf JSON, covering LDS, RDS, CDS, EDS, SDS, RTDS and ECDS.
 *
 * @module
 */
import type { Json } from "../support/envoy/listeners.ts";

export interface EdgeOptions {
  readonly listeners: number;
  readonly clusters: number;
  /** Port of all listeners. Each listener binds it on a different loopback address. */
  readonly port: number;
  readonly upstreamPort: number;
  readonly certificate: { readonly chain: string; readonly key: string };
}

const API = "type.googleapis.com/envoy";
const ADS = { ads: {}, resource_api_version: "V3", initial_fetch_timeout: "0s" };

/** Returns a unique loopback address for a listener index. */
export function listenerAddress(listener: number): string {
  return `127.0.${1 + Math.floor(listener / 250)}.${1 + listener % 250}`;
}

/**
 * Returns all resources of the edge proxy. The last listener uses TLS with an SDS secret. An ECDS filter returns
 * `generation` in the `x-generation` response header.
 */
export function buildEdgeProxyResources(
  { listeners, clusters, port, upstreamPort, certificate }: EdgeOptions,
  generation: string,
): Json[] {
  const numbers = (count: number) => Array.from({ length: count }, (_, number) => number);
  return [
    ...numbers(listeners).map((number) => buildListener(number, port, number === listeners - 1)),
    ...numbers(clusters).flatMap((number) => buildClusterResources(number, upstreamPort)),
    {
      "@type": `${API}.config.route.v3.RouteConfiguration`,
      name: "routes",
      virtual_hosts: [{
        name: "all",
        domains: ["*"],
        routes: numbers(clusters).map((number) => ({
          match: { path: `/${number}` },
          route: { cluster: `cluster-${number}` },
        })),
      }],
    },
    {
      "@type": `${API}.extensions.transport_sockets.tls.v3.Secret`,
      name: "server",
      tls_certificate: {
        certificate_chain: { inline_string: certificate.chain },
        private_key: { inline_string: certificate.key },
      },
    },
    { "@type": `${API}.service.runtime.v3.Runtime`, name: "limits", layer: { "epochd.generation": generation } },
    {
      "@type": `${API}.config.core.v3.TypedExtensionConfig`,
      name: "generation",
      typed_config: {
        "@type": `${API}.extensions.filters.http.header_mutation.v3.HeaderMutation`,
        mutations: {
          response_mutations: [{ append: { header: { key: "x-generation", value: generation } } }],
        },
      },
    },
  ];
}

function buildListener(number: number, port: number, isTls: boolean): Json {
  const router = { "@type": `${API}.extensions.filters.http.router.v3.Router` };
  const mutation = `${API}.extensions.filters.http.header_mutation.v3.HeaderMutation`;
  const secret = { name: "server", sds_config: ADS };
  return {
    "@type": `${API}.config.listener.v3.Listener`,
    name: `listener-${number}`,
    address: { socket_address: { address: listenerAddress(number), port_value: port } },
    filter_chains: [{
      filters: [{
        name: "http",
        typed_config: {
          "@type": `${API}.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager`,
          stat_prefix: "edge",
          rds: { route_config_name: "routes", config_source: ADS },
          http_filters: [
            { name: "generation", config_discovery: { config_source: ADS, type_urls: [mutation] } },
            { name: "router", typed_config: router },
          ],
        },
      }],
      ...(isTls
        ? {
          transport_socket: {
            name: "tls",
            typed_config: {
              "@type": `${API}.extensions.transport_sockets.tls.v3.DownstreamTlsContext`,
              common_tls_context: { tls_certificate_sds_secret_configs: [secret] },
            },
          },
        }
        : {}),
    }],
  };
}

function buildClusterResources(number: number, upstreamPort: number): Json[] {
  const name = `cluster-${number}`;
  const address = { socket_address: { address: "127.0.0.1", port_value: upstreamPort } };
  return [
    {
      "@type": `${API}.config.cluster.v3.Cluster`,
      name,
      type: "EDS",
      connect_timeout: "5s",
      eds_cluster_config: { eds_config: ADS },
    },
    {
      "@type": `${API}.config.endpoint.v3.ClusterLoadAssignment`,
      cluster_name: name,
      endpoints: [{ lb_endpoints: [{ endpoint: { address } }] }],
    },
  ];
}

/**
 * Returns a function that configures a bootstrap to fetch everything over ADS, with a client certificate and an epoch
 * header.
 */
export function createAdsBootstrapModifier(
  port: number,
  apiType: "GRPC" | "DELTA_GRPC",
  files: { readonly certPath: string; readonly keyPath: string; readonly caPath: string },
): (bootstrap: Json) => void {
  const tls = {
    "@type": `${API}.extensions.transport_sockets.tls.v3.UpstreamTlsContext`,
    common_tls_context: {
      tls_certificates: [{
        certificate_chain: { filename: files.certPath },
        private_key: { filename: files.keyPath },
      }],
      validation_context: { trusted_ca: { filename: files.caPath } },
    },
  };
  const http2 = {
    "@type": `${API}.extensions.upstreams.http.v3.HttpProtocolOptions`,
    explicit_http_config: { http2_protocol_options: {} },
    // Add the epoch with an upstream filter, because Envoy 1.38 to 1.40 do not expand %ENVIRONMENT(...)% in
    // `initial_metadata`.
    http_filters: [
      {
        name: "epoch",
        typed_config: {
          "@type": `${API}.extensions.filters.http.header_mutation.v3.HeaderMutation`,
          mutations: {
            request_mutations: [{
              append: { header: { key: "x-envoy-epoch", value: "%ENVIRONMENT(RESTART_EPOCH)%" } },
            }],
          },
        },
      },
      { name: "codec", typed_config: { "@type": `${API}.extensions.filters.http.upstream_codec.v3.UpstreamCodec` } },
    ],
  };
  return (bootstrap) => {
    const address = { socket_address: { address: "127.0.0.1", port_value: port } };
    bootstrap.static_resources = {
      clusters: [{
        name: "xds",
        type: "STATIC",
        connect_timeout: "5s",
        transport_socket: { name: "tls", typed_config: tls },
        typed_extension_protocol_options: { "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": http2 },
        load_assignment: { cluster_name: "xds", endpoints: [{ lb_endpoints: [{ endpoint: { address } }] }] },
      }],
    };
    bootstrap.dynamic_resources = {
      ads_config: {
        api_type: apiType,
        transport_api_version: "V3",
        grpc_services: [{ envoy_grpc: { cluster_name: "xds" } }],
      },
      lds_config: ADS,
      cds_config: ADS,
    };
    bootstrap.layered_runtime = { layers: [{ name: "rtds", rtds_layer: { name: "limits", rtds_config: ADS } }] };
  };
}
