/**
 * Reads from /config_dump where a running Envoy gets its resources: the xDS settings of its bootstrap, and the
 * subscriptions that its listeners and clusters declare.
 *
 * @module
 */

import { asJsonObject, asObjectList, type JsonObject } from "../../base/proto_json.ts";
import type { XdsType } from "../../core/model/xds.ts";
import { findLatestMs, getLastUpdatedMs, getMessage } from "./config_dump.ts";
import { toStatName } from "./subscriptions.ts";

/** Envoy's default `initial_fetch_timeout` (1.38 to 1.40). */
export const DEFAULT_FETCH_TIMEOUT_MS = 15_000;

/** The admin URL whose response `parseXdsSettings` reads. */
export const XDS_SETTINGS_URL = "/config_dump?mask=bootstrap.dynamic_resources,bootstrap.stats_config.stats_matcher";

/** How one subscription fetches its resources. */
export interface ConfigSource {
  /** How long a starting Envoy waits for the first response: 0 for a file, and Infinity if it never gives up. */
  readonly fetchTimeoutMs: number;
  readonly isDelta: boolean;
  /** The file that it reads, as written in the configuration. */
  readonly path?: string;
}

/** The parts of an Envoy's bootstrap that concern xDS. */
export interface XdsSettings {
  readonly lds?: ConfigSource;
  readonly cds?: ConfigSource;
  /** For each gRPC stream, the clusters that it may use. Empty for Google's gRPC client, which uses no cluster. */
  readonly grpcStreams: readonly (readonly string[])[];
  readonly mayHideStats: boolean;
}

/** Parses the entries of the response to `XDS_SETTINGS_URL`. */
export function parseXdsSettings(dump: readonly JsonObject[]): XdsSettings {
  const bootstrap = dump.map((entry) => getMessage(entry, "bootstrap")).find((one) => one !== undefined);
  const dynamic = getMessage(bootstrap, "dynamic_resources");
  const [ads, lds, cds] = ["ads_config", "lds_config", "cds_config"].map((field) => getMessage(dynamic, field));
  const grpcServices = [ads, getMessage(lds, "api_config_source"), getMessage(cds, "api_config_source")]
    .map((api) => asObjectList(api?.grpc_services))
    .filter((services) => services.length > 0);
  return {
    lds: lds && parseConfigSource(lds, ads),
    cds: cds && parseConfigSource(cds, ads),
    grpcStreams: grpcServices.map((services) =>
      services.map((one) => getMessage(one, "envoy_grpc")?.cluster_name).filter((name) => typeof name === "string")
    ),
    mayHideStats: getMessage(bootstrap, "stats_config", "stats_matcher") !== undefined,
  };
}

function parseConfigSource(source: JsonObject, ads?: JsonObject): ConfigSource {
  const path = source.path ?? getMessage(source, "path_config_source")?.path;
  if (typeof path === "string") return { fetchTimeoutMs: 0, isDelta: false, path };
  const seconds = parseFloat(String(source.initial_fetch_timeout));
  return {
    fetchTimeoutMs: Number.isNaN(seconds) ? DEFAULT_FETCH_TIMEOUT_MS : seconds === 0 ? Infinity : seconds * 1_000,
    isDelta: String((getMessage(source, "api_config_source") ?? ads)?.api_type).includes("DELTA"),
  };
}

/** The admin URL whose response `findDeclaredSubscriptions` reads. With a large configuration it is slow. */
export const FULL_DUMP_URL = "/config_dump?include_eds";

/** A subscription that a listener or a cluster declares. */
export interface DeclaredSubscription extends Pick<ConfigSource, "fetchTimeoutMs" | "path"> {
  readonly type: XdsType;
  /** The resource's name as it appears in statistics. */
  readonly resource: string;
  readonly declaredIn: "cluster" | "listener";
  /** When the resource was loaded, in Unix milliseconds. Absent if it has not been. */
  readonly acceptedAtMs?: number;
}

/** Lists the RDS, EDS, SDS and ECDS subscriptions in the entries of the response to `FULL_DUMP_URL`. */
export function findDeclaredSubscriptions(dump: readonly JsonObject[]): readonly DeclaredSubscription[] {
  const list = (...fields: string[]) => dump.flatMap((entry) => fields.flatMap((field) => asObjectList(entry[field])));
  const indexByName = (entries: readonly JsonObject[], field: string) =>
    new Map(entries.map((entry) => [getMessage(entry, field)?.name, getLastUpdatedMs(entry)]));
  const loadedAtMs = {
    RDS: indexByName(list("dynamic_route_configs"), "route_config"),
    SDS: indexByName(list("dynamic_active_secrets"), "secret"),
    ECDS: indexByName(list("ecds_filters"), "ecds_filter"),
  };
  const declaredIn = (where: DeclaredSubscription["declaredIn"], entries: readonly JsonObject[]) =>
    [...findConfigSources(entries)].map(({ type, name, source }): DeclaredSubscription => ({
      type,
      resource: toStatName(String(name)),
      declaredIn: where,
      ...parseConfigSource(source),
      acceptedAtMs: loadedAtMs[type].get(name),
    }));
  const listeners = list("dynamic_listeners").flatMap((one) => asObjectList([one.active_state, one.warming_state]));
  const activeClusters = list("dynamic_active_clusters");
  const otherClusters = list("static_clusters", "dynamic_warming_clusters");
  const withEndpoints = new Set(
    list("static_endpoint_configs", "dynamic_endpoint_configs").map((entry) => getMessage(entry, "endpoint_config"))
      .filter((assignment) => assignment?.endpoints !== undefined).map((assignment) => assignment?.cluster_name),
  );
  return [
    ...declaredIn("cluster", [...activeClusters, ...otherClusters]),
    ...declaredIn("listener", [...list("static_listeners"), ...listeners]),
    // An active cluster without endpoints has received an empty list or has given up. It waits for nothing.
    ...findEdsSubscriptions(activeClusters, withEndpoints).filter(({ acceptedAtMs }) => acceptedAtMs !== undefined),
    ...findEdsSubscriptions(otherClusters, withEndpoints),
  ];
}

/** Returns when Envoy last loaded a cluster by CDS, from the entries of the response to `FULL_DUMP_URL`. */
export function findLastClusterUpdateMs(dump: readonly JsonObject[]): number | undefined {
  const clusters = dump.flatMap((entry) => [entry.dynamic_active_clusters, entry.dynamic_warming_clusters]);
  return findLatestMs(clusters.flatMap(asObjectList).map(getLastUpdatedMs));
}

function findEdsSubscriptions(
  clusterEntries: readonly JsonObject[],
  withEndpoints: ReadonlySet<unknown>,
): readonly DeclaredSubscription[] {
  return clusterEntries.flatMap((entry) => {
    const cluster = getMessage(entry, "cluster");
    const eds = getMessage(cluster, "eds_cluster_config");
    const source = getMessage(eds, "eds_config");
    if (source === undefined) return [];
    const hasEndpoints = withEndpoints.has(eds?.service_name) || withEndpoints.has(cluster?.name);
    return {
      type: "EDS",
      resource: toStatName(String(cluster?.alt_stat_name ?? cluster?.name)),
      declaredIn: "cluster",
      ...parseConfigSource(source),
      // The dump has no timestamp for endpoints. They cannot have arrived before their cluster.
      acceptedAtMs: hasEndpoints ? getLastUpdatedMs(entry) : undefined,
    };
  });
}

/** Yields the RDS, SDS and ECDS subscriptions that are declared anywhere in a part of /config_dump. */
export function* findConfigSources(
  value: unknown,
): Generator<{ readonly type: "RDS" | "SDS" | "ECDS"; readonly name: unknown; readonly source: JsonObject }> {
  if (typeof value !== "object" || value === null) return;
  const message = asJsonObject(value);
  const rds = getMessage(message, "rds", "config_source");
  const sds = getMessage(message, "sds_config");
  const ecds = getMessage(message, "config_discovery", "config_source");
  if (rds !== undefined) yield { type: "RDS", name: getMessage(message, "rds")?.route_config_name, source: rds };
  if (sds !== undefined) yield { type: "SDS", name: message?.name, source: sds };
  if (ecds !== undefined) yield { type: "ECDS", name: message?.name, source: ecds };
  for (const inner of Object.values(value)) yield* findConfigSources(inner);
}
