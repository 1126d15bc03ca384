/**
 * Builds a bootstrap with one listener for each common kind of address and HTTP filter.
 *
 * @module
 */
import type { Json } from "../../support/envoy/listeners.ts";
import type { Target } from "./clients.ts";

export interface FeatureOptions {
  /**
   * Directory that contains `server.crt`, `server.key`, `secrets/server.yaml`, `token.yaml`, `hmac.yaml` and
   * `filter.wasm`.
   */
  readonly directory: string;
  /** Free ports, at least one for each TCP listener. */
  readonly ports: readonly number[];
  /** A port on which nothing listens, used for unreachable collectors and gRPC servers. */
  readonly deadPort: number;
  readonly hasIpv6: boolean;
  /** False for Envoy builds without V8, which cannot load a Wasm filter. */
  readonly hasWasm: boolean;
  /** /proc/PID/ns/net of a process in another network namespace. */
  readonly otherNetwork?: string;
}

const API = "type.googleapis.com/envoy";
const EXT = `${API}.extensions`;
const SINK = { envoy_grpc: { cluster_name: "away" } };

/**
 * Returns a function that adds all features to a bootstrap, and the client targets that exercise them. Targets in the
 * other network namespace are returned separately.
 */
export function buildListenersForEnvoyFeatures(
  { directory, ports, deadPort, hasIpv6, hasWasm, otherNetwork }: FeatureOptions,
) {
  const left = [...ports];
  const listeners: Json[] = [];
  const [targets, otherNetworkTargets]: [Target[], Target[]] = [[], []];
  const buildTcpAddress = (address: string, port: number, more: Json = {}) => ({
    socket_address: { address, port_value: port, ...more },
  });
  const add = (name: string, address: Json, filters: Json[] = [], more: Json = {}, http: Json = {}) =>
    void listeners.push({
      name,
      address,
      filter_chains: [{ filters: [buildConnectionManager(filters, http)], ...more.chain }],
      ...more.listener,
    });
  const addPortListener = (
    name: string,
    filters: Json[] = [],
    more: Json = {},
    targetOptions: Partial<Target> = {},
    http: Json = {},
  ) => {
    const port = left.pop()!;
    add(name, buildTcpAddress("127.0.0.1", port), filters, more, http);
    targets.push({ name, address: "127.0.0.1", port, ...targetOptions });
  };

  add("unix socket", { pipe: { path: `${directory}/http.sock` } });
  targets.push({ name: "unix socket", address: `${directory}/http.sock` });
  add("abstract socket", { pipe: { path: `@${directory}` } });
  targets.push({ name: "abstract socket", address: `@${directory}` });
  const [first, second] = [left.pop()!, left.pop()!];
  add("additional address", buildTcpAddress("127.0.0.1", first), [], {
    listener: { additional_addresses: [{ address: buildTcpAddress("127.0.0.2", second) }] },
  });
  targets.push({ name: "additional address", address: "127.0.0.2", port: second });
  if (hasIpv6) {
    const [six, both] = [left.pop()!, left.pop()!];
    add("IPv6", buildTcpAddress("::1", six));
    targets.push({ name: "IPv6", address: "::1", port: six });
    add("dual stack", buildTcpAddress("::", both, { ipv4_compat: true }));
    targets.push({ name: "dual stack", address: "127.0.0.1", port: both });
  }
  if (otherNetwork !== undefined) {
    const port = left.pop()!;
    add("network namespace", buildTcpAddress("127.0.0.1", port, { network_namespace_filepath: otherNetwork }));
    otherNetworkTargets.push({ name: "network namespace", address: "127.0.0.1", port });
  }
  addPortListener("enable_reuse_port: false", [], { listener: { enable_reuse_port: false } });
  listeners.push({ name: "inner", internal_listener: {}, filter_chains: [{ filters: [buildConnectionManager([])] }] });
  addPortListener("internal listener", [], {}, { path: "/inner" });

  const file = (filename: string) => ({ filename: `${directory}/${filename}` });
  const pair = { certificate_chain: file("server.crt"), private_key: file("server.key") };
  addPortListener("certificate by file", [], buildTlsOptions({ tls_certificates: [pair] }), { tls: true });
  const secrets = { path: `${directory}/secrets/server.yaml`, watched_directory: { path: `${directory}/secrets` } };
  const sds = { name: "server", sds_config: { path_config_source: secrets, resource_api_version: "V3" } };
  addPortListener("secret by watched file", [], buildTlsOptions({ tls_certificate_sds_secret_configs: [sds] }), {
    tls: true,
  });

  const lua = "function envoy_on_request(handle) handle:headers():add('x-lua', 'yes') end";
  addPortListener("Lua", [buildFilter("http.lua.v3.Lua", { default_source_code: { inline_string: lua } })]);
  if (hasWasm) {
    const vm_config = { runtime: "envoy.wasm.runtime.v8", code: { local: file("filter.wasm") } };
    addPortListener("Wasm", [buildFilter("http.wasm.v3.Wasm", { config: { name: "least", vm_config } })]);
  }
  addPortListener("ext_proc with an unreachable server", [
    buildFilter("http.ext_proc.v3.ExternalProcessor", { grpc_service: SINK, failure_mode_allow: true }),
  ]);
  const buildSecretConfig = (name: string) => ({
    name,
    sds_config: { path_config_source: { path: `${directory}/${name}.yaml` }, resource_api_version: "V3" },
  });
  const oauth2 = {
    token_endpoint: { cluster: "away", uri: "http://127.0.0.1/token", timeout: "1s" },
    authorization_endpoint: "http://127.0.0.1/authorize",
    redirect_uri: "http://any/callback",
    redirect_path_matcher: { path: { exact: "/callback" } },
    signout_path: { path: { exact: "/signout" } },
    credentials: {
      client_id: "test",
      token_secret: buildSecretConfig("token"),
      hmac_secret: buildSecretConfig("hmac"),
    },
  };
  addPortListener("OAuth2 with secrets", [buildFilter("http.oauth2.v3.OAuth2", { config: oauth2 })], {}, {
    status: 302,
  });

  const common = { log_name: "test", transport_api_version: "V3", grpc_service: SINK };
  addPortListener("access logs and tracing", [], {}, {}, {
    access_log: [
      buildTypedExtension("access_loggers.file.v3.FileAccessLog", { path: `${directory}/access.log` }),
      buildTypedExtension("access_loggers.grpc.v3.HttpGrpcAccessLogConfig", { common_config: common }),
      buildTypedExtension("access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig", { common_config: common }),
    ],
    tracing: {
      provider: {
        name: "otel",
        typed_config: {
          "@type": `${API}.config.trace.v3.OpenTelemetryConfig`,
          grpc_service: SINK,
          service_name: "test",
        },
      },
    },
  });

  const change = (bootstrap: Json) => {
    bootstrap.static_resources.listeners.push(...listeners);
    bootstrap.static_resources.clusters.push(
      buildCluster("away", buildTcpAddress("127.0.0.1", deadPort)),
      buildCluster("inner", { envoy_internal_address: { server_listener_name: "inner" } }),
    );
    const extension = { "@type": `${EXT}.bootstrap.internal_listener.v3.InternalListener` };
    bootstrap.bootstrap_extensions = [{ name: "internal", typed_config: extension }];
    bootstrap.layered_runtime = {
      layers: [{ name: "disk", disk_layer: { symlink_root: `${directory}/runtime`, subdirectory: "all" } }],
    };
    const statsd = { "@type": `${API}.config.metrics.v3.StatsdSink`, address: buildTcpAddress("127.0.0.1", deadPort) };
    bootstrap.stats_sinks = [
      { name: "envoy.stat_sinks.statsd", typed_config: statsd },
      buildTypedExtension("stat_sinks.open_telemetry.v3.SinkConfig", { grpc_service: SINK }),
    ];
    const heap = { "@type": `${EXT}.resource_monitors.fixed_heap.v3.FixedHeapConfig`, max_heap_size_bytes: 2 ** 40 };
    bootstrap.overload_manager = {
      refresh_interval: "0.25s",
      resource_monitors: [{ name: "envoy.resource_monitors.fixed_heap", typed_config: heap }],
      actions: [{
        name: "envoy.overload_actions.stop_accepting_requests",
        triggers: [{ name: "envoy.resource_monitors.fixed_heap", threshold: { value: 0.95 } }],
      }],
    };
  };
  return { change, targets, otherNetworkTargets };
}

function buildConnectionManager(filters: readonly Json[], more: Json = {}): Json {
  const routes = [
    { match: { path: "/inner" }, route: { cluster: "inner", prefix_rewrite: "/" } },
    { match: { prefix: "/" }, direct_response: { status: 200 } },
  ];
  return buildTypedExtension("filters.network.http_connection_manager.v3.HttpConnectionManager", {
    stat_prefix: "feature",
    route_config: { virtual_hosts: [{ name: "all", domains: ["*"], routes }] },
    http_filters: [...filters, buildFilter("http.router.v3.Router", {})],
    ...more,
  });
}

function buildFilter(type: string, config: Json): Json {
  return buildTypedExtension(`filters.${type}`, config);
}

function buildTypedExtension(type: string, config: Json): Json {
  return { name: type, typed_config: { "@type": `${EXT}.${type}`, ...config } };
}

function buildTlsOptions(common_tls_context: Json): Json {
  const context = buildTypedExtension("transport_sockets.tls.v3.DownstreamTlsContext", { common_tls_context });
  return { chain: { transport_socket: context } };
}

function buildCluster(name: string, address: Json): Json {
  const endpoints = [{ lb_endpoints: [{ endpoint: { address } }] }];
  return { name, type: "STATIC", connect_timeout: "1s", load_assignment: { cluster_name: name, endpoints } };
}

const encodeSection = (id: number, ...bytes: number[]) => [id, bytes.length, ...bytes];
const encodeExport = (
  name: string,
  kind: number,
  index: number,
) => [name.length, ...new TextEncoder().encode(name), kind, index];

/**
 * The smallest module that Envoy accepts as a Wasm filter. It exports a memory, a `malloc` that returns a constant, and
 * the proxy ABI version.
 */
export const WASM: Uint8Array<ArrayBuffer> = new Uint8Array([
  ...[0x00, 0x61, 0x73, 0x6d, 0x01, 0x00, 0x00, 0x00],
  // Type section with two function signatures: (i32) -> i32 and () -> ().
  ...encodeSection(1, 2, 0x60, 1, 0x7f, 1, 0x7f, 0x60, 0, 0),
  ...encodeSection(3, 2, 0, 1),
  ...encodeSection(5, 1, 0, 1),
  ...encodeSection(
    7,
    3,
    ...encodeExport("memory", 2, 0),
    ...encodeExport("malloc", 0, 0),
    ...encodeExport("proxy_abi_version_0_2_1", 0, 1),
  ),
  ...encodeSection(10, 2, 5, 0, 0x41, 0x80, 0x08, 0x0b, 2, 0, 0x0b),
]);
