/**
 * Works out from an Envoy configuration which of the statistics that epochd needs are hidden by stats matchers.
 *
 * The list of existing statistics cannot tell: Envoy creates some counters, such as `upstream_rq_5xx`, only when it
 * first increments them.
 *
 * @module
 */

import {
  asJsonObject,
  asObjectList,
  collectProtoFields,
  getProtoBool,
  getProtoField,
  type JsonObject,
} from "../../base/proto_json.ts";
import { evaluateStringMatcher } from "../bootstrap/string_matcher.ts";
import { getListenerStatScope, getOwnStatsMatcher, toStatScope } from "./listeners.ts";
import {
  type NeededStat,
  type Protection,
  PROTECTIONS,
  type ProtectionSettings,
  type StatOwner,
} from "./protections.ts";

/** The parts of an Envoy configuration that determine which statistics exist. */
export interface StatsConfig {
  /** The bootstrap's `stats_config.stats_matcher`. */
  readonly matcher: JsonObject | undefined;
  /** The bootstrap's `dynamic_resources`. */
  readonly dynamicResources: JsonObject;
  /** The listeners and clusters that are known. Undefined if they could not be read. */
  readonly listeners: readonly JsonObject[] | undefined;
  readonly clusters: readonly JsonObject[] | undefined;
}

/** A statistic that a protection needs and Envoy does not provide. */
export interface HiddenStat {
  readonly protection: Protection;
  readonly need: NeededStat;
  /** The full name. `*` stands for a listener or cluster whose name is not known. */
  readonly name: string;
  /** What to do, with `%` in place of the patterns, and the patterns as YAML. */
  readonly fix: { readonly action: string; readonly patterns: readonly string[] };
}

/** Extracts the stats configuration from a parsed bootstrap and the `--config-yaml` that Envoy merges over it. */
export function readStatsConfig(trees: readonly JsonObject[]): StatsConfig {
  const getSections = (name: string) => asObjectList(trees.map((tree) => getProtoField(tree, name)));
  const listResources = (name: string) => getSections("static_resources").flatMap((one) => asObjectList(one[name]));
  const matchers = asObjectList(getSections("stats_config").map((one) => getProtoField(one, "stats_matcher")));
  return {
    matcher: matchers.length === 0 ? undefined : matchers.reduce(mergeMatchers),
    dynamicResources: Object.assign({}, ...getSections("dynamic_resources")),
    listeners: listResources("listeners"),
    clusters: listResources("clusters"),
  };
}

/** Merges as protobuf does: lists of the same kind are concatenated, and another kind replaces the first. */
function mergeMatchers(first: JsonObject, second: JsonObject): JsonObject {
  const list = ["inclusion_list", "exclusion_list"].find((name) => getProtoField(second, name) !== undefined);
  if (list === undefined) return Object.keys(second).length === 0 ? first : second;
  return { [list]: { patterns: [first, second].flatMap((matcher) => listPatterns(matcher, list)) } };
}

/** Returns the hidden statistics of the protections that this configuration and these settings use. */
export function findHiddenStats(config: StatsConfig, settings: ProtectionSettings): readonly HiddenStat[] {
  const scopes = listScopes(config);
  const isUsed: Readonly<Record<Protection["usedWith"], boolean>> = {
    always: true,
    xds: scopes.subscription.length > 0,
    grpc_xds: collectProtoFields(config.dynamicResources, "grpc_services").length > 0,
    error_check: settings.rollbackOn === "errors",
  };
  return PROTECTIONS.filter(({ usedWith }) => isUsed[usedWith]).flatMap((protection) =>
    protection.needs.flatMap((need) =>
      scopes[need.owner].flatMap(({ prefix, own }) => {
        const name = prefix === "" ? need.name : `${prefix}.${need.name}`;
        const fix = findFix(own?.matcher ?? config.matcher ?? {}, own?.where ?? "stats_matcher", name, need);
        return fix === undefined ? [] : [{ protection, need, name, fix }];
      })
    )
  );
}

/** The limit of fixes in one message, because each of thousands of resources may have its own matcher. */
const MAX_FIXES = 4;

/** Returns the names of the disabled protections and one line that says how to enable them. */
export function summarizeHiddenStats(
  hidden: readonly HiddenStat[],
): { readonly protections: readonly string[]; readonly fix: string } {
  const fixes = [...Map.groupBy(hidden, ({ fix }) => fix.action)].map(([action, stats]) => {
    const patterns = [...new Set(stats.flatMap(({ fix }) => fix.patterns))].map((pattern) => `{${pattern}}`);
    return action.replace("%", () => `[${patterns.join(", ")}]`);
  });
  const rest = fixes.length > MAX_FIXES ? [`and ${fixes.length - MAX_FIXES} more`] : [];
  return {
    protections: [...new Set(hidden.map(({ protection }) => protection.name))],
    fix: [...fixes.slice(0, MAX_FIXES), ...rest].join("; "),
  };
}

/** Returns how to make a statistic visible, or undefined if it is. A pattern that epochd cannot interpret hides it. */
function findFix(matcher: JsonObject, where: string, name: string, need: NeededStat): HiddenStat["fix"] | undefined {
  const patterns = [need.pattern];
  if (getProtoBool(matcher, "reject_all") === true) {
    return { action: `in ${where}, replace reject_all with inclusion_list: {patterns: %}`, patterns };
  }
  const included = listPatterns(matcher, "inclusion_list");
  if (included.length > 0 && !included.some((pattern) => evaluateStringMatcher(pattern, name))) {
    return { action: `in ${where}, add % to inclusion_list`, patterns };
  }
  const excluding = listPatterns(matcher, "exclusion_list").filter((pattern) =>
    evaluateStringMatcher(pattern, name) !== false
  );
  if (excluding.length === 0) return undefined;
  return {
    action: `in ${where}, remove or narrow % in exclusion_list`,
    patterns: excluding.map((pattern) => JSON.stringify(pattern).slice(1, -1).replaceAll(/"(\w+)":/g, "$1: ")),
  };
}

function listPatterns(matcher: JsonObject, list: string): readonly JsonObject[] {
  return asObjectList(asJsonObject(getProtoField(matcher, list))?.patterns);
}

/** The start of the names of one resource's statistics, and the resource's own matcher if it has one. */
interface Scope {
  readonly prefix: string;
  readonly own?: { readonly matcher: JsonObject; readonly where: string };
}

function listScopes(config: StatsConfig): Readonly<Record<StatOwner, readonly Scope[]>> {
  const { listeners = [], clusters = [], dynamicResources } = config;
  const has = (tree: unknown, field: string) => collectProtoFields(tree, field).length > 0;
  const [hasLds, hasCds] = [has(dynamicResources, "lds_config"), has(dynamicResources, "cds_config")];
  // With LDS or CDS, a resource of any name can appear later.
  const [hasOtherListeners, hasOtherClusters] = [hasLds || !config.listeners, hasCds || !config.clusters];
  const scopeIf = (condition: boolean, prefix: string) => condition ? [{ prefix }] : [];
  const toScope = (kind: string, resource: JsonObject, prefix: string): Scope => {
    const matcher = getOwnStatsMatcher(resource);
    return { prefix, own: matcher && { matcher, where: `envoy.stats_matcher of ${kind} ${resource.name ?? prefix}` } };
  };
  const toClusterScope = (cluster: JsonObject) =>
    toScope("cluster", cluster, toStatScope("cluster", getProtoField(cluster, "alt_stat_name") || cluster.name));
  const listFilters = (type: string, kind: string) =>
    listeners.flatMap((listener) =>
      asObjectList(collectProtoFields(listener, "typed_config"))
        .filter((filter) => String(filter["@type"]).endsWith(type))
        .map((filter) => ({
          filter,
          listener,
          scope: toScope("listener", listener, toStatScope(kind, getProtoField(filter, "stat_prefix"))),
        }))
    );
  const managers = listFilters(".HttpConnectionManager", "http");
  const controlPlanes = collectProtoFields(dynamicResources, "cluster_name");
  return {
    global: [{ prefix: "" }],
    listener: [
      ...listeners.flatMap((listener) => {
        const prefix = getListenerStatScope(listener);
        return prefix === undefined ? [] : [toScope("listener", listener, prefix)];
      }),
      ...scopeIf(hasOtherListeners, "listener.*"),
    ],
    http: [...managers.map(({ scope }) => scope), ...scopeIf(hasOtherListeners, "http.*")],
    listener_http: [
      ...managers.flatMap(({ listener, scope }) => {
        const prefix = getListenerStatScope(listener);
        return prefix === undefined ? [] : [{ ...scope, prefix: `${prefix}.${scope.prefix}` }];
      }),
      ...scopeIf(hasOtherListeners, "listener.*.http.*"),
    ],
    tcp: [...listFilters(".TcpProxy", "tcp").map(({ scope }) => scope), ...scopeIf(hasOtherListeners, "tcp.*")],
    cluster: [...clusters.map(toClusterScope), ...scopeIf(hasOtherClusters, "cluster.*")],
    subscription: [
      ...scopeIf(hasLds, "listener_manager.lds"),
      ...scopeIf(hasCds, "cluster_manager.cds"),
      ...scopeIf(hasLds, "http.*.rds.*"),
      ...scopeIf(hasCds, "cluster.*"),
      ...scopeIf(has([listeners, clusters], "sds_config"), "sds.*"),
      ...scopeIf(has([listeners, clusters], "config_discovery"), "extension_config_discovery.*"),
      ...managers.flatMap(({ filter, scope }) => {
        const routes = getProtoField(asJsonObject(filter.rds), "route_config_name");
        return scopeIf(routes !== undefined, toStatScope(`${scope.prefix}.rds`, routes));
      }),
      ...clusters.filter((cluster) => has(cluster, "eds_config")).map(toClusterScope),
    ],
    control_plane_cluster: clusters.filter(({ name }) => controlPlanes.includes(name)).map(toClusterScope),
  };
}
