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
export const EDS = `${TYPES}.endpoint.v3.ClusterLoadAssignment`;
export const ECDS = `${TYPES}.core.v3.TypedExtensionConfig`;
const TYPE_URLS = [CDS, LDS, RDS, EDS, ECDS] as const;
export type TypeUrl = typeof TYPE_URLS[number];

const FILTERS = "type.googleapis.com/envoy.extensions.filters";
const LUA = `${FILTERS}.http.lua.v3.Lua`;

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
  /** Serves the clusters' endpoints by EDS, and a Lua filter named `lua` by ECDS. */
  readonly usesEdsAndEcds?: boolean;
  /** Makes the resources of this type invalid, so that Envoy rejects them. */
  readonly broken?: TypeUrl;
  /** Limits `broken` to the resource of this name. */
  readonly brokenName?: string;
  /** The listeners, clusters and endpoints of these names get a harmless change. */
  readonly changedNames?: readonly string[];
}

/** Returns the encoded resources of one type, keyed by name. */
export function encodeResources(type: TypeUrl, snapshot: Snapshot): ReadonlyMap<string, Uint8Array> {
  const encodeEach = (names: readonly string[], encode: (resource: Resource, snapshot: Snapshot) => Uint8Array) =>
    new Map(names.map((name) => {
      const isBroken = snapshot.broken === type && (snapshot.brokenName ?? name) === name;
      const isChanged = snapshot.changedNames?.includes(name) === true;
      return [name, encodeAny(type, encode({ name, isBroken, isChanged }, snapshot))];
    }));
  const clusters = ["dynamic", ...Array.from({ length: snapshot.extraClusters ?? 0 }, (_, index) => `extra-${index}`)];
  switch (type) {
    case CDS:
      return encodeEach(clusters, encodeCluster);
    case EDS:
      return encodeEach(clusters, encodeEndpoints);
    case LDS:
      return encodeEach(snapshot.listenPorts.map((port) => `dynamic-${port}`), encodeListener);
    case RDS:
      return encodeEach(["routes"], encodeRouteConfiguration);
    case ECDS:
      return encodeEach(["lua"], encodeLuaFilter);
  }
}

export function isTypeUrl(text: string): text is TypeUrl {
  return TYPE_URLS.includes(text as TypeUrl);
}

interface Resource {
  readonly name: string;
  readonly isBroken: boolean;
  readonly isChanged: boolean;
}

function encodeAny(type: string, value: Uint8Array): Uint8Array {
  return encodeMessage({ 1: type, 2: value });
}

/** Encodes an envoy.config.core.v3.Address. */
function encodeAddress(port: number, host = "127.0.0.1"): Uint8Array {
  return encodeMessage({ 1: encodeMessage({ 2: host, 3: port }) });
}

/** Encodes a ConfigSource. Its fields: 3 is ads, 4 is initial_fetch_timeout, 6 is resource_api_version (V3). */
function encodeAdsSource(timeoutS?: number): Uint8Array {
  const timeout = timeoutS === undefined ? undefined : encodeDurationSeconds(timeoutS);
  return encodeMessage({ 3: new Uint8Array(0), 4: timeout, 6: 2 });
}

/** Encodes `per_connection_buffer_limit_bytes`, the field in which a changed listener or cluster differs. */
function encodeBufferLimit({ isChanged }: Resource): Uint8Array | undefined {
  return isChanged ? encodeMessage({ 1: 2 ** 21 }) : undefined;
}

function encodeDurationSeconds(value: number): Uint8Array {
  return encodeMessage({ 1: value });
}

/** A Cluster.LbPolicy value that is only valid for custom cluster types, so Envoy rejects it on a static cluster. */
const INVALID_LB_POLICY = 6;

const EDS_DISCOVERY_TYPE = 3;

function encodeCluster(resource: Resource, snapshot: Snapshot): Uint8Array {
  const many = encodeMessage({
    2: encodeMessage({ 1: 10_000 }),
    3: encodeMessage({ 1: 10_000 }),
    4: encodeMessage({ 1: 10_000 }),
  });
  const endpoints = snapshot.usesEdsAndEcds
    ? { 2: EDS_DISCOVERY_TYPE, 3: encodeMessage({ 1: encodeAdsSource() }) }
    : { 33: encodeEndpoints({ ...resource, isBroken: false }, snapshot) };
  return encodeMessage({
    1: resource.name,
    4: encodeDurationSeconds(1),
    5: encodeBufferLimit(resource),
    6: resource.isBroken ? INVALID_LB_POLICY : undefined,
    10: encodeMessage({ 1: many }),
    ...endpoints,
  });
}

/** A broken endpoint has a host name as its address, which EDS does not allow. */
function encodeEndpoints({ name, isBroken, isChanged }: Resource, { upstreamPort }: Snapshot): Uint8Array {
  const address = encodeAddress(upstreamPort, isBroken ? "upstream.example" : undefined);
  const endpoint = encodeMessage({ 1: encodeMessage({ 1: address }), 4: encodeMessage({ 1: isChanged ? 2 : 1 }) });
  return encodeMessage({ 1: name, 2: encodeMessage({ 2: endpoint }) });
}

function encodeLuaFilter({ name, isBroken }: Resource): Uint8Array {
  const code = `function envoy_on_request(handle) ${isBroken ? "" : "end"}`;
  return encodeMessage({ 1: name, 2: encodeAny(LUA, encodeMessage({ 3: encodeMessage({ 3: code }) })) });
}

function encodeListener(resource: Resource, { routesTimeoutS, usesEdsAndEcds }: Snapshot): Uint8Array {
  const port = Number(resource.name.split("-")[1]);
  const lua = encodeMessage({ 1: "lua", 5: encodeMessage({ 1: encodeAdsSource(), 4: LUA }) });
  const router = encodeMessage({
    1: "envoy.filters.http.router",
    4: encodeAny(`${FILTERS}.http.router.v3.${resource.isBroken ? "Ruter" : "Router"}`, new Uint8Array(0)),
  });
  const manager = encodeMessage({
    2: `dynamic_${port}`,
    3: encodeMessage({ 1: encodeAdsSource(routesTimeoutS), 2: "routes" }),
    5: usesEdsAndEcds ? [lua, router] : router,
  });
  const network = encodeMessage({
    1: "envoy.filters.network.http_connection_manager",
    4: encodeAny(`${FILTERS}.network.http_connection_manager.v3.HttpConnectionManager`, manager),
  });
  return encodeMessage({
    1: resource.name,
    2: encodeAddress(port),
    3: encodeMessage({ 3: network }),
    5: encodeBufferLimit(resource),
  });
}

function encodeRouteConfiguration({ isBroken }: Resource, { generation }: Snapshot): Uint8Array {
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
  return encodeMessage({ 1: "routes", 2: isBroken ? [host, host] : host, 4: headers });
}
