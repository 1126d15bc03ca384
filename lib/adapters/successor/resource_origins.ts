/**
 * Reads from /config_dump and /server_info where an Envoy gets each of its resources.
 *
 * @module
 */

import { asJsonObject, asObjectList, collectProtoFields, type JsonObject } from "../../base/proto_json.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import {
  type Collection,
  describeResource,
  type Resource,
  type ResourceOrigins,
  type Source,
} from "../../core/handoff/comparison.ts";
import { readResourceFile } from "../bootstrap/resource_files.ts";
import { getMessage } from "../xds/config_dump.ts";
import { findConfigSources } from "../xds/config_sources.ts";
import type { AdminReader } from "./admin_reader.ts";
import { FILTERS_QUERY, ROUTES_QUERY } from "./loaded_resources.ts";

/** The bootstrap's fields that say how to reach a control plane, apart from `dynamic_resources`. */
const CONTROL_PLANE_FIELDS = ["config_sources", "default_config_source"];
const DNS_FIELDS = ["typed_dns_resolver_config", "dns_resolution_config"];
const NODE_FIELDS = ["id", "cluster", "metadata", "locality", "dynamic_parameters"];
const BOOTSTRAP_FIELDS = [
  "dynamic_resources",
  ...CONTROL_PLANE_FIELDS,
  ...DNS_FIELDS,
  ...NODE_FIELDS.map((field) => `node.${field}`),
];

/** The whole dump cannot be used: it fails if Envoy has rejected a listener with an unknown type (1.38 to 1.40). */
const QUERIES = {
  bootstrap: `mask=${BOOTSTRAP_FIELDS.map((field) => `bootstrap.${field}`).join(",")}`,
  clusters: "mask=static_clusters,dynamic_active_clusters,dynamic_warming_clusters",
  staticListeners: "resource=static_listeners",
  dynamicListeners: "resource=dynamic_listeners&mask=name,active_state,warming_state",
  scopes: "mask=inline_scoped_route_configs,dynamic_scoped_route_configs",
  routes: ROUTES_QUERY,
  filters: FILTERS_QUERY,
} as const;

type Dumps = Readonly<Record<keyof typeof QUERIES, readonly JsonObject[]>>;
type Reference = Resource & { readonly source: Source };

/** The clusters that the dynamic forward proxy and the AWS credential providers add by themselves. */
const INTERNAL_CLUSTER = /^DFPCluster:|^(sts_token_service|(ec2_instance|ecs_task)_metadata_server)_internal/;
/** The extensions whose hosts do not depend on traffic, unlike those of the dynamic forward proxy, for example. */
const CLUSTER_TYPE_WITH_HOSTS = /^envoy\.clusters?\.(static|eds|redis|(strict_|logical_)?dns)$/;
const KIND_BY_XDS_TYPE = { RDS: "routes", SDS: "secret", ECDS: "filter" } as const;

/**
 * Reads where an Envoy gets its resources. Returns undefined if /config_dump cannot be read.
 *
 * @param filesToRead The kinds of resources whose LDS or CDS file is compared with what the Envoy has loaded.
 */
export async function readResourceOrigins(
  reader: AdminReader,
  filesToRead: ReadonlySet<Resource["kind"]> = new Set(),
): Promise<ResourceOrigins | undefined> {
  const [info, ...entries] = await Promise.all([
    reader.fetchParsed("/server_info", parseJsonObject),
    ...Object.entries(QUERIES).map(async ([key, query]) => [key, await reader.fetchDump(query)] as const),
  ]);
  if (entries.some(([, dump]) => dump === undefined)) return undefined;
  return new OriginsParser(Object.fromEntries(entries) as Dumps).parse(getMessage(info, "node"), filesToRead);
}

class OriginsParser {
  readonly #bootstrap: JsonObject | undefined;
  readonly #clusterByName: ReadonlyMap<string, JsonObject>;
  /** Thousands of clusters can have the same source. */
  readonly #sourceByConfig = new Map<string, Source>();

  constructor(private readonly dumps: Dumps) {
    this.#bootstrap = getMessage(dumps.bootstrap[0], "bootstrap");
    const clusters = ["static", "dynamic_active"].flatMap((state) => this.#listClusters(state));
    this.#clusterByName = new Map(clusters.map((cluster) => [String(cluster.name), cluster]));
  }

  /** @param node From /server_info. Unlike the bootstrap's, it includes --service-node and the related flags. */
  parse(node: JsonObject | undefined, filesToRead: ReadonlySet<Resource["kind"]>): ResourceOrigins {
    const { staticListeners, dynamicListeners, routes, filters } = this.dumps;
    const clusters = [...this.#clusterByName.values()];
    const users = [...staticListeners, ...dynamicListeners, ...filters];
    const references = [
      ...[...findConfigSources([users, clusters])].map(({ type, name, source }): Reference => (
        { kind: KIND_BY_XDS_TYPE[type], name: String(name), source: this.#parseSource(source) }
      )),
      ...this.#findScopedRoutes(users),
      ...clusters.flatMap((cluster) => this.#findHosts(cluster)),
    ];
    const toNames = (list: readonly JsonObject[]) => list.map(({ name }) => String(name));
    const active = toNames(dynamicListeners.filter((one) => one.active_state !== undefined));
    // Envoy does not show whether a cluster came by CDS or on demand.
    const hasOnDemandClusters = /"odcds(_config)?":/.test(JSON.stringify([users, routes]));
    const fromCds = toNames(this.#listClusters("dynamic_active")).filter((name) => !INTERNAL_CLUSTER.test(name));
    const describe = (kind: Resource["kind"], list: readonly JsonObject[]) =>
      toNames(list).map((name) => describeResource({ kind, name }));
    return {
      node: toFingerprint(NODE_FIELDS.map((field) => (node ?? getMessage(this.#bootstrap, "node"))?.[field])),
      listeners: this.#parseCollection("lds", active, filesToRead.has("listener")),
      clusters: hasOnDemandClusters ? undefined : this.#parseCollection("cds", fromCds, filesToRead.has("cluster")),
      references: new Map(
        [...Map.groupBy(references, describeResource)].map(([key, list]) => [key, list.map(({ source }) => source)]),
      ),
      loading: new Set([
        ...describe("listener", dynamicListeners.filter((one) => one.warming_state !== undefined)),
        ...describe("cluster", this.#listClusters("dynamic_warming")),
        ...describe("hosts", clusters.filter((one) => one.wait_for_warm_on_init === false)),
      ]),
    };
  }

  #listClusters(state: string): readonly JsonObject[] {
    const entries = this.dumps.clusters.flatMap((section) => asObjectList(section[`${state}_clusters`]));
    return asObjectList(entries.map(({ cluster }) => cluster));
  }

  #parseCollection(type: "lds" | "cds", names: readonly string[], readsFile: boolean): Collection | undefined {
    const dynamic = getMessage(this.#bootstrap, "dynamic_resources");
    const [config, locator] = [getMessage(dynamic, `${type}_config`), dynamic?.[`${type}_resources_locator`]];
    if (config === undefined && locator === undefined) return undefined;
    const path = getPath(config);
    return {
      source: this.#parseSource({ ...config, locator }),
      names: new Set(names),
      isWholeFile: readsFile && path !== undefined && names.length > 0 && names.length >= countResources(path),
    };
  }

  #parseSource(config: JsonObject): Source {
    const key = JSON.stringify(config);
    const source = this.#sourceByConfig.get(key) ?? this.#buildSource(config);
    this.#sourceByConfig.set(key, source);
    return source;
  }

  #buildSource(config: JsonObject): Source {
    if (getPath(config) !== undefined) return { kind: "file", fingerprint: toFingerprint(config) };
    const server = config.api_config_source ?? [
      getMessage(this.#bootstrap, "dynamic_resources", "ads_config"),
      ...CONTROL_PLANE_FIELDS.map((field) => this.#bootstrap?.[field]),
    ];
    const names = ["cluster_name", "cluster_names"].flatMap((field) => collectProtoFields(server, field)).flat();
    const clusters = names.map((name) => this.#clusterByName.get(String(name)));
    return { kind: "control_plane", fingerprint: toFingerprint([config, server, clusters]) };
  }

  /** Returns the route configurations that routing scopes name, except those that are loaded on demand. */
  #findScopedRoutes(listeners: readonly JsonObject[]): readonly Reference[] {
    const scopes = asObjectList(collectProtoFields(this.dumps.scopes, "scoped_route_configs"));
    if (scopes.length === 0) return [];
    const configs = asObjectList(collectProtoFields(listeners, "rds_config_source"));
    return scopes.filter((scope) => scope.on_demand !== true).flatMap((scope) =>
      configs.map((config): Reference => (
        { kind: "routes", name: String(scope.route_configuration_name), source: this.#parseSource(config) }
      ))
    );
  }

  #findHosts(cluster: JsonObject): readonly Reference[] {
    const extension = getMessage(cluster, "cluster_type")?.name;
    if (cluster.type === "ORIGINAL_DST" || (extension && !CLUSTER_TYPE_WITH_HOSTS.test(String(extension)))) return [];
    const eds = getMessage(cluster, "eds_cluster_config");
    const { kind, fingerprint }: Source = eds === undefined
      ? { kind: "upstream", fingerprint: toFingerprint(DNS_FIELDS.map((field) => this.#bootstrap?.[field])) }
      : this.#parseSource(getMessage(eds, "eds_config") ?? {});
    const source = { kind, fingerprint: toFingerprint(cluster) + fingerprint };
    return [{ kind: "hosts", name: String(cluster.name), source }];
  }
}

function getPath(config: JsonObject | undefined): string | undefined {
  const path = config?.path ?? getMessage(config, "path_config_source")?.path;
  return typeof path === "string" ? path : undefined;
}

/** Returns the number of resources in an xDS file, or 0 if epochd cannot parse it. */
function countResources(path: string): number {
  const file = readResourceFile(resolveFromStartDirectory(path));
  return file.kind === "parsed" ? asObjectList(file.response.resources).length : 0;
}

/** Returns JSON with sorted keys, because each Envoy prints the entries of a map in another order. */
function toFingerprint(value: unknown): string {
  return JSON.stringify(value, (_, inner) => {
    const object = asJsonObject(inner);
    return object === undefined
      ? inner
      : Object.fromEntries(Object.keys(object).sort().map((key) => [key, object[key]]));
  });
}

function parseJsonObject(body: string): JsonObject | undefined {
  try {
    return asJsonObject(JSON.parse(body));
  } catch {
    return undefined;
  }
}
