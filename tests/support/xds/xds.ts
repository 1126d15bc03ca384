/**
 * The xDS section of test bootstraps, and a server that never responds.
 *
 * @module
 */
import type { Json } from "../envoy/listeners.ts";

export type Xds =
  /** ADS over gRPC from a port on 127.0.0.1. */
  | { readonly kind: "ads"; readonly port: number; readonly initialFetchTimeoutMs?: number; readonly isDelta?: boolean }
  | { readonly kind: "rest"; readonly port: number; readonly initialFetchTimeoutMs?: number }
  /** File-based LDS and CDS. Each file holds a DiscoveryResponse in YAML or JSON. */
  | { readonly kind: "filesystem"; readonly ldsPath: string; readonly cdsPath: string };

export function dynamicResources(xds: Xds): Json {
  if (xds.kind === "filesystem") {
    const source = (path: string) => ({ path_config_source: { path }, resource_api_version: "V3" });
    return { lds_config: source(xds.ldsPath), cds_config: source(xds.cdsPath) };
  }
  // If initial_fetch_timeout is unset, Envoy uses 15 s. A value of 0 disables the timeout.
  const timeout = xds.initialFetchTimeoutMs === undefined
    ? {}
    : { initial_fetch_timeout: `${xds.initialFetchTimeoutMs / 1000}s` };
  const common = { resource_api_version: "V3", ...timeout };
  if (xds.kind === "ads") {
    const source = { ads: {}, ...common };
    const services = [{ envoy_grpc: { cluster_name: "xds" } }];
    return {
      ads_config: {
        api_type: xds.isDelta ? "DELTA_GRPC" : "GRPC",
        transport_api_version: "V3",
        grpc_services: services,
      },
      lds_config: source,
      cds_config: source,
    };
  }
  const rest = {
    api_type: "REST",
    transport_api_version: "V3",
    cluster_names: ["xds"],
    refresh_delay: "1s",
    request_timeout: "1s",
  };
  return {
    lds_config: { api_config_source: rest, ...common },
    cds_config: { api_config_source: rest, ...common },
  };
}

export function withHttp2ProtocolOptions(cluster: Json): Json {
  const options = {
    "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
    explicit_http_config: { http2_protocol_options: {} },
  };
  return {
    ...cluster,
    typed_extension_protocol_options: { "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": options },
  };
}

export interface BlackHole extends AsyncDisposable {
  readonly port: number;
  readonly connections: number;
}

/** Starts a TCP server that accepts connections and never responds, to simulate a hung control plane. */
export function startBlackHole(port: number): BlackHole {
  const listener = Deno.listen({ hostname: "127.0.0.1", port });
  const open = new Set<Deno.TcpConn>();
  let connections = 0;
  const discardInput = async (conn: Deno.TcpConn) => {
    open.add(conn);
    connections++;
    const bytes = new Uint8Array(4096);
    try {
      while (await conn.read(bytes) !== null);
    } catch { /* either side closed the connection */ }
    open.delete(conn);
    try {
      conn.close();
    } catch { /* already closed */ }
  };
  const readers: Promise<void>[] = [];
  const accepting = (async () => {
    for await (const conn of listener) readers.push(discardInput(conn));
  })();
  return {
    port,
    get connections() {
      return connections;
    },
    async [Symbol.asyncDispose]() {
      listener.close();
      for (const conn of open) conn.close();
      await accepting;
      await Promise.all(readers);
    },
  };
}
