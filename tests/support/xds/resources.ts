/**
 * Encodes the xDS resources of the test control plane as protobuf messages (v3 API, Envoy 1.38 to 1.40).
 *
 * @module
 */
import { encodeMessage } from "./wire.ts";

const TYPES = "type.googleapis.com/envoy.config";
export const CDS = `${TYPES}.cluster.v3.Cluster`;
export const LDS = `${TYPES}.listener.v3.Listener`;
export const RDS = `${TYPES}.route.v3.RouteConfiguration`;
export type TypeUrl = typeof CDS | typeof LDS | typeof RDS;

/** The configuration that the control plane serves: HTTP listeners, one route table and clusters. */
export interface Snapshot {
  readonly listenPorts: readonly number[];
  /** Endpoint port of the cluster `dynamic`, to which `/` is routed. `/direct` gets a direct response. */
  readonly upstreamPort: number;
  /** Value of the `x-generation` response header. */
  readonly generation: string;
  /** Number of clusters to serve in addition to `dynamic`. */
  readonly extraClusters?: number;
  /** The initial_fetch_timeout for RDS, after which Envoy serves without routes. Default: Envoy's 15 s. */
  readonly routesTimeoutS?: number;
  /** Makes the resources of this type invalid, so that Envoy rejects them. */
  readonly broken?: TypeUrl;
}

type Named = readonly [name: string, resource: Uint8Array];

/** Returns the encoded resources of one type, keyed by name. */
export function encodeResources(type: TypeUrl, snapshot: Snapshot): ReadonlyMap<string, Uint8Array> {
  switch (type) {
    case CDS: {
      const names = ["dynamic", ...Array.from({ length: snapshot.extraClusters ?? 0 }, (_, index) => `extra-${index}`)];
      const policy = snapshot.broken === CDS ? INVALID_LB_POLICY : undefined;
      return new Map(
        names.map((name): Named => [name, encodeAny(CDS, encodeCluster(name, snapshot.upstreamPort, policy))]),
      );
    }
    case LDS:
      return new Map(snapshot.listenPorts.map((port): Named => [
        `dynamic-${port}`,
        encodeAny(LDS, encodeListener(port, snapshot.broken === LDS ? "Ruter" : "Router", snapshot.routesTimeoutS)),
      ]));
    case RDS:
      return new Map([["routes", encodeAny(RDS, encodeRouteConfiguration(snapshot))]]);
  }
}

export function isTypeUrl(text: string): text is TypeUrl {
  return [CDS, LDS, RDS].includes(text as TypeUrl);
}

function encodeAny(type: string, value: Uint8Array): Uint8Array {
  return encodeMessage({ 1: type, 2: value });
}

/** Encodes an envoy.config.core.v3.Address on 127.0.0.1. */
function encodeLoopbackAddress(port: number): Uint8Array {
  return encodeMessage({ 1: encodeMessage({ 2: "127.0.0.1", 3: port }) });
}

function encodeDurationSeconds(value: number): Uint8Array {
  return encodeMessage({ 1: value });
}

/** A Cluster.LbPolicy value that is only valid for custom cluster types, so Envoy rejects it on a static cluster. */
const INVALID_LB_POLICY = 6;

function encodeCluster(name: string, port: number, policy?: number): Uint8Array {
  const endpoint = encodeMessage({ 1: encodeMessage({ 1: encodeLoopbackAddress(port) }) });
  const assignment = encodeMessage({ 1: name, 2: encodeMessage({ 2: endpoint }) });
  const many = encodeMessage({
    2: encodeMessage({ 1: 10_000 }),
    3: encodeMessage({ 1: 10_000 }),
    4: encodeMessage({ 1: 10_000 }),
  });
  return encodeMessage({
    1: name,
    4: encodeDurationSeconds(1),
    6: policy,
    10: encodeMessage({ 1: many }),
    33: assignment,
  });
}

function encodeListener(port: number, filter: string, routesTimeoutS: number | undefined): Uint8Array {
  const filters = "type.googleapis.com/envoy.extensions.filters";
  const router = encodeMessage({
    1: "envoy.filters.http.router",
    4: encodeAny(`${filters}.http.router.v3.${filter}`, new Uint8Array(0)),
  });
  // ConfigSource fields: 3 is ads, 4 is initial_fetch_timeout, 6 is resource_api_version (V3).
  const timeout = routesTimeoutS === undefined ? undefined : encodeDurationSeconds(routesTimeoutS);
  const source = encodeMessage({ 3: new Uint8Array(0), 4: timeout, 6: 2 });
  const manager = encodeMessage({ 2: `dynamic_${port}`, 3: encodeMessage({ 1: source, 2: "routes" }), 5: router });
  const network = encodeMessage({
    1: "envoy.filters.network.http_connection_manager",
    4: encodeAny(`${filters}.network.http_connection_manager.v3.HttpConnectionManager`, manager),
  });
  return encodeMessage({ 1: `dynamic-${port}`, 2: encodeLoopbackAddress(port), 3: encodeMessage({ 3: network }) });
}

function encodeRouteConfiguration({ generation, broken }: Snapshot): Uint8Array {
  const direct = encodeMessage({
    1: encodeMessage({ 1: "/direct" }),
    7: encodeMessage({ 1: 200, 2: encodeMessage({ 3: "direct\n" }) }),
  });
  const forward = encodeMessage({
    1: encodeMessage({ 1: "/" }),
    2: encodeMessage({ 1: "dynamic", 8: encodeDurationSeconds(0) }),
  });
  const host = encodeMessage({ 1: "all", 2: "*", 3: [direct, forward] });
  const headers = [["x-generation", generation], ["x-epoch", "%ENVIRONMENT(RESTART_EPOCH)%"]].map(([key, value]) =>
    encodeMessage({ 1: encodeMessage({ 1: key, 2: value }) })
  );
  // To make the route table invalid, give it two virtual hosts for the same domain.
  return encodeMessage({ 1: "routes", 2: broken === RDS ? [host, host] : host, 4: headers });
}
