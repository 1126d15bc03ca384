/**
 * Builds Envoy bootstrap configurations for tests, as objects or as YAML or JSON text.
 *
 * @module
 */
import { stringify } from "yaml";
import { buildListeners, type Json } from "./listeners.ts";
import { dynamicResources, withHttp2ProtocolOptions, type Xds } from "../xds/xds.ts";

export type { Xds };

/** True with EPOCHD_TEST_STATS=off, which switches off all of Envoy's statistics in every test bootstrap. */
export const ARE_STATS_OFF = Deno.env.get("EPOCHD_TEST_STATS") === "off";

export interface BootstrapOptions {
  /** TCP port of the admin interface on 127.0.0.1. With neither this nor `adminPath`, Envoy has no admin interface. */
  readonly adminPort?: number;
  readonly adminPath?: string;
  readonly listenPort: number;
  readonly listenAddress?: string;
  /** Port of the upstream that `/` is routed to. Without it, Envoy sends a direct response to every request. */
  readonly upstreamPort?: number;
  /** Value of the `x-generation` response header, which identifies the configuration that served a request. */
  readonly generation?: string;
  /** Ports of additional HTTP listeners that are configured like the main one. */
  readonly extraListenPorts?: readonly number[];
  /** Port of a TCP proxy listener that forwards to the upstream. */
  readonly tcpProxyPort?: number;
  /** Adds a TLS listener that reads its certificate and key from these files. */
  readonly tls?: { readonly port: number; readonly certificatePath: string; readonly privateKeyPath: string };
  /** Adds a TLS listener that reads its secret from an SDS file. */
  readonly tlsSecret?: { readonly port: number; readonly sdsPath: string };
  /**
   * Adds the route `/file`, which responds with this file's content. Tests use it to make the bootstrap reference a
   * file.
   */
  readonly bodyPath?: string;
  /** xDS source of dynamic listeners and clusters, in addition to the static ones. */
  readonly xds?: Xds;
  readonly statsFlushIntervalMs?: number;
  /** Modifies the finished bootstrap in place, for settings that only one test needs. */
  readonly change?: (bootstrap: Json) => void;
}

export function bootstrap(options: BootstrapOptions): Json {
  const flushMs = options.statsFlushIntervalMs ?? 1_000;
  const admin = adminAddress(options);
  const result: Json = {
    node: { id: "test-node", cluster: "test-cluster" },
    ...(admin === undefined ? {} : { admin: { address: admin } }),
    stats_flush_interval: `${flushMs / 1000}s`,
    ...(ARE_STATS_OFF ? { stats_config: { stats_matcher: { reject_all: true } } } : {}),
    static_resources: { listeners: buildListeners(options), clusters: buildClusters(options) },
    ...(options.xds === undefined ? {} : { dynamic_resources: dynamicResources(options.xds) }),
  };
  options.change?.(result);
  return result;
}

/** Serialises the bootstrap as JSON if `name` ends in `.json`, and as YAML otherwise. */
export function bootstrapText(options: BootstrapOptions, name = "envoy.yaml"): string {
  const object = bootstrap(options);
  return name.endsWith(".json") ? JSON.stringify(object, null, 2) + "\n" : stringify(object);
}

/** Writes the bootstrap atomically (temporary file, then rename) and returns its path. */
export function writeBootstrap(path: string, options: BootstrapOptions): string {
  const draft = `${path}.draft-${crypto.randomUUID()}`;
  Deno.writeTextFileSync(draft, bootstrapText(options, path));
  Deno.renameSync(draft, path);
  return path;
}

function adminAddress({ adminPort, adminPath }: BootstrapOptions): Json | undefined {
  if (adminPath !== undefined) return { pipe: { path: adminPath } };
  if (adminPort === undefined) return undefined;
  return { socket_address: { address: "127.0.0.1", port_value: adminPort } };
}

function buildClusters(options: BootstrapOptions): Json[] {
  const found: Json[] = [];
  if (options.upstreamPort !== undefined) found.push(staticCluster("upstream", options.upstreamPort));
  const xds = options.xds;
  if (xds !== undefined && xds.kind !== "filesystem") {
    found.push(
      xds.kind === "ads" ? withHttp2ProtocolOptions(staticCluster("xds", xds.port)) : staticCluster("xds", xds.port),
    );
  }
  return found;
}

function staticCluster(name: string, port: number): Json {
  const address = { socket_address: { address: "127.0.0.1", port_value: port } };
  return {
    name,
    type: "STATIC",
    connect_timeout: "1s",
    // Set the limits far above the test load, so that a circuit breaker never causes a 503.
    circuit_breakers: { thresholds: [{ max_connections: 10_000, max_pending_requests: 10_000, max_requests: 10_000 }] },
    load_assignment: { cluster_name: name, endpoints: [{ lb_endpoints: [{ endpoint: { address } }] }] },
  };
}
