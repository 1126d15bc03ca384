/**
 * Inlines file-based xDS resources into a bootstrap as static resources. `envoy --mode validate` does not read such
 * files, so this is how preflight gets them validated. The rules were measured on Envoy 1.38 to 1.40.
 *
 * @module
 */

import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import {
  asJsonObject,
  asObjectList,
  getProtoBool,
  getProtoField,
  isProtoEnum,
  type JsonObject,
} from "../../base/proto_json.ts";
import type { FieldPath } from "../reasons/error_location.ts";
import { getConfigSourcePath, type ResourceFile } from "../bootstrap/resource_files.ts";

/** A bootstrap with file-based resources inlined. */
export interface InlinedBootstrap {
  readonly bootstrap: JsonObject;
  /** What remains of `--config-yaml`. Its static resources and runtime layers have moved into `bootstrap`. */
  readonly configYaml: JsonObject;
  /** The absolute paths of the inlined files. A file comes after those that it depends on or that refer to it. */
  readonly files: readonly string[];
  /** The first file that Envoy rejects for the type, name or number of its resources, which validation cannot see. */
  readonly mismatch?: { readonly path: string; readonly problem: string };
  /** Whether all clusters are known, because none come from a control plane or from a file that was not inlined. */
  readonly hasAllClusters: boolean;
  /** The same for listeners. */
  readonly hasAllListeners: boolean;
  /** Maps a path in `bootstrap` to the path in `file`, or to undefined if that part did not come from `file`. */
  toFilePath(file: string, path: FieldPath): FieldPath | undefined;
}

/**
 * Returns a copy of the bootstrap in which file-based xDS resources have become static resources.
 *
 * @param read Reads the file at an absolute path.
 * @param maxFiles Inline only the first files. With 0 the result is a control, which Envoy must accept.
 */
export function inlineFileResources(
  bootstrap: JsonObject,
  configYaml: JsonObject,
  read: (path: string) => ResourceFile,
  maxFiles = Infinity,
): InlinedBootstrap {
  return new Inliner(read, maxFiles).run(deepCopy(bootstrap), deepCopy(configYaml));
}

/** The resource type of each xDS API. */
const TYPES = {
  CDS: "envoy.config.cluster.v3.Cluster",
  ECDS: "envoy.config.core.v3.TypedExtensionConfig",
  EDS: "envoy.config.endpoint.v3.ClusterLoadAssignment",
  LDS: "envoy.config.listener.v3.Listener",
  RDS: "envoy.config.route.v3.RouteConfiguration",
  RTDS: "envoy.service.runtime.v3.Runtime",
  SDS: "envoy.extensions.transport_sockets.tls.v3.Secret",
  SRDS: "envoy.config.route.v3.ScopedRouteConfiguration",
} as const;
type Api = keyof typeof TYPES;

/** The type URL of an xDS file's content. */
export const DISCOVERY_RESPONSE_URL = "type.googleapis.com/envoy.service.discovery.v3.DiscoveryResponse";

/** Fields with free-form content, in which nothing is a config source. */
const FREE_FORM_FIELD = /^(?:metadata|filter_?[mM]etadata|static_?[lL]ayer)$/;

class Inliner {
  /** The content of each inlined file, unmodified. */
  readonly #responses = new Map<string, JsonObject>();
  readonly #origins = new Map<unknown, { readonly file: string; readonly path: FieldPath }>();
  readonly #secrets = new Map<string, JsonObject>();
  readonly #endpointClusters = new Map<string, JsonObject>();
  #mismatch: InlinedBootstrap["mismatch"];
  #hasAllClusters = true;

  constructor(private readonly read: (path: string) => ResourceFile, private readonly maxFiles: number) {}

  run(bootstrap: JsonObject, configYaml: JsonObject): InlinedBootstrap {
    // Envoy merges --config-yaml over the file: lists are appended, and a config source replaces the file's.
    const trees = [bootstrap, configYaml];
    const statics = trees.map((tree) => asJsonObject(takeField(tree, "static_resources")));
    const listStatic = (name: string) => statics.flatMap((tree) => asObjectList(getProtoField(tree, name)));
    const dynamics = trees.map((tree) => asJsonObject(getProtoField(tree, "dynamic_resources")));
    const findSource = (field: string) => dynamics.map((tree) => getProtoField(tree, field)).findLast(hasSpecifier);
    const isComplete = (api: "cds" | "lds", loaded: unknown) =>
      (loaded !== undefined || findSource(`${api}_config`) === undefined) &&
      dynamics.every((tree) => !getProtoField(tree, `${api}_resources_locator`));
    const runtimes = trees.map((tree) => asJsonObject(takeField(tree, "layered_runtime")));
    const layers = runtimes.flatMap((tree) => asObjectList(getProtoField(tree, "layers")));

    // The runtime comes first, because its values decide what else is valid.
    for (const layer of layers) this.#inlineRuntimeLayer(layer);
    const cds = this.#load("CDS", "cds_config", findSource("cds_config"));
    this.#hasAllClusters = isComplete("cds", cds);
    const lds = this.#load("LDS", "lds_config", findSource("lds_config"));
    const clusters = dropShadowed([...listStatic("clusters"), ...cds ?? []]);
    // Envoy ignores an API listener from LDS.
    const listeners = [
      ...listStatic("listeners"),
      ...dropShadowed(lds ?? [], listStatic("listeners")).filter((one) => !getProtoField(one, "api_listener")),
    ];
    const others = trees.map(({ dynamic_resources: _, dynamicResources: __, ...rest }) => rest);
    for (const tree of [...clusters, ...listeners, ...others]) this.#visit(tree);

    if (runtimes.some((tree) => tree !== undefined)) bootstrap.layered_runtime = { layers };
    // The carriers come first, so that an error in the JSON is reported with its path in the file.
    bootstrap.static_resources = {
      clusters: [...this.#buildCarriers(), ...clusters, ...this.#endpointClusters.values()],
      listeners,
      secrets: [...listStatic("secrets"), ...this.#secrets.values()],
    };
    return {
      bootstrap,
      configYaml,
      files: [...this.#responses.keys()],
      mismatch: this.#mismatch,
      hasAllClusters: this.#hasAllClusters,
      hasAllListeners: isComplete("lds", lds),
      toFilePath: (file, path) => this.#toFilePath(bootstrap, file, path),
    };
  }

  /**
   * Builds a cluster for each file that carries the whole file as metadata. Envoy parses it exactly as it would parse
   * the file, including the parts and the resource types that are not inlined.
   */
  #buildCarriers(): JsonObject[] {
    return [...this.#responses].map(([file, response], i) => {
      const content = { ...response, "@type": DISCOVERY_RESPONSE_URL };
      this.#origins.set(content, { file, path: [] });
      return { name: `epochd-file-${i}`, metadata: { typed_filter_metadata: { epochd: content } } };
    });
  }

  #toFilePath(bootstrap: JsonObject, file: string, path: FieldPath): FieldPath | undefined {
    let [value, found]: [unknown, FieldPath | undefined] = [bootstrap, undefined];
    for (const [i, step] of path.entries()) {
      value = (value as JsonObject | undefined)?.[step];
      const origin = this.#origins.get(value);
      if (origin !== undefined) found = origin.file === file ? [...origin.path, ...path.slice(i + 1)] : undefined;
    }
    return found;
  }

  /** Reads the file of a config source. Returns undefined if there is none or it cannot be inlined. */
  #open(field: string, source: unknown): { readonly file: string; readonly response: JsonObject } | undefined {
    const written = getConfigSourcePath(field, source);
    // Envoy cannot watch a path without a slash. The source stays, so that validation reports it.
    if (written === undefined || !written.includes("/")) return undefined;
    const file = resolveFromStartDirectory(written);
    if (!this.#responses.has(file) && this.#responses.size >= this.maxFiles) return undefined;
    const content = this.read(file);
    if (content.kind !== "parsed") return undefined;
    this.#responses.set(file, content.response);
    return { file, response: content.response };
  }

  /**
   * Returns copies of the resources in a config source's file, without `Resource` wrappers.
   *
   * @param onlyName The name that was subscribed to. Envoy passes the whole file to such a subscription, which rejects
   * any other resource.
   */
  #load(api: Api, field: string, source: unknown, onlyName?: unknown): JsonObject[] | undefined {
    const opened = this.#open(field, source);
    if (opened === undefined) return undefined;
    const { file, response } = opened;
    const reject = (problem: string) => void (this.#mismatch ??= { path: file, problem });
    const resources = asObjectList(deepCopy(response).resources).flatMap((item, i) => {
      const isWrapped = getTypeName(item) === "envoy.service.discovery.v3.Resource";
      const resource = isWrapped ? asJsonObject(item.resource) : item;
      const type = getTypeName(resource);
      // A wrapper may be empty. A resource without a type is reported by validating the carrier.
      if (resource === undefined || type === undefined) return [];
      if (type !== TYPES[api]) reject(`resources[${i}] has the type ${type}, but ${api} expects ${TYPES[api]}`);
      delete resource["@type"];
      const path = ["resources", ...(Array.isArray(response.resources) ? [i] : []), ...(isWrapped ? ["resource"] : [])];
      this.#origins.set(resource, { file, path });
      return [resource];
    });
    if (onlyName === undefined || resources.length === 0) return resources;
    const name = getProtoField(resources[0], api === "EDS" ? "cluster_name" : "name");
    if (resources.length > 1) reject(`it has ${resources.length} resources, but ${api} expects only '${onlyName}'`);
    else if (name !== onlyName) reject(`it has the resource '${name ?? ""}', but ${api} expects '${onlyName}'`);
    return resources;
  }

  /** Returns a field of a resource, and records where it came from. */
  #extract(resource: JsonObject, name: string): JsonObject | undefined {
    const [value, origin] = [asJsonObject(getProtoField(resource, name)), this.#origins.get(resource)!];
    const key = Object.keys(resource).find((key) => resource[key] === value);
    if (value !== undefined) this.#origins.set(value, { ...origin, path: [...origin.path, key!] });
    return value;
  }

  /** Inlines the config sources in a message and its descendants, including those in what was just inlined. */
  #visit(tree: JsonObject, isListItem = false): void {
    if (isHttpConnectionManager(tree)) {
      const routes = asJsonObject(getProtoField(tree, "route_config"));
      if (routes !== undefined && !this.#hasAllClusters) setField(routes, "validate_clusters", false);
      this.#inlineRoutes(tree);
      this.#inlineScopedRoutes(tree);
    }
    this.#inlineEndpoints(tree);
    this.#inlineSecret(tree);
    // Only filters, which are list items, can have `typed_config` in place of `config_discovery`.
    if (isListItem) this.#inlineFilterConfig(tree);
    for (const [field, value] of Object.entries(tree)) {
      if (FREE_FORM_FIELD.test(field)) continue;
      // Other types, such as Thrift routes, are only parsed.
      this.#open(field, value);
      for (const child of Array.isArray(value) ? value : [value]) {
        if (asJsonObject(child) !== undefined) this.#visit(child, Array.isArray(value) || /[fF]ilters$/.test(field));
      }
    }
  }

  #inlineRuntimeLayer(layer: JsonObject): void {
    const rtds = asJsonObject(getProtoField(layer, "rtds_layer"));
    const [runtime] = this.#load("RTDS", "rtds_config", getProtoField(rtds, "rtds_config"), rtds?.name) ?? [];
    if (runtime === undefined) return;
    takeField(layer, "rtds_layer");
    layer.static_layer = this.#extract(runtime, "layer") ?? {};
  }

  #inlineRoutes(manager: JsonObject): void {
    const rds = asJsonObject(getProtoField(manager, "rds"));
    const routes = this.#loadRoutes(getProtoField(rds, "config_source"), getProtoField(rds, "route_config_name"));
    if (routes === undefined) return;
    takeField(manager, "rds");
    manager.route_config = routes;
  }

  #loadRoutes(source: unknown, name: unknown): JsonObject | undefined {
    const [routes] = this.#load("RDS", "config_source", source, name ?? "") ?? [];
    // The default of `validate_clusters` is false for RDS, but true for static routes.
    if (routes !== undefined && (!this.#hasAllClusters || getProtoField(routes, "validate_clusters") === undefined)) {
      setField(routes, "validate_clusters", false);
    }
    return routes;
  }

  #inlineScopedRoutes(manager: JsonObject): void {
    const scoped = asJsonObject(getProtoField(manager, "scoped_routes"));
    const source = getProtoField(asJsonObject(getProtoField(scoped, "scoped_rds")), "scoped_rds_config_source");
    const scopes = this.#load("SRDS", "config_source", source);
    if (scoped === undefined || scopes === undefined || scopes.length === 0) return;
    for (const scope of scopes) {
      // A static scope must contain its routes. A scope on demand does not load them at startup.
      const name = takeField(scope, "route_configuration_name");
      const isOnDemand = getProtoBool(scope, "on_demand") === true;
      takeField(scope, "on_demand");
      const routes = isOnDemand ? undefined : this.#loadRoutes(getProtoField(scoped, "rds_config_source"), name);
      setField(scope, "route_configuration", routes ?? {});
    }
    takeField(scoped, "scoped_rds");
    scoped.scoped_route_configurations_list = { scoped_route_configurations: scopes };
  }

  /** Puts the endpoints into an extra STATIC cluster, which like EDS accepts IP addresses but no host names. */
  #inlineEndpoints(cluster: JsonObject): void {
    if (!isProtoEnum(cluster.type, "EDS", 3)) return;
    const eds = asJsonObject(getProtoField(cluster, "eds_cluster_config"));
    const name = getProtoField(eds, "service_name") || cluster.name;
    const [endpoints] = this.#load("EDS", "eds_config", getProtoField(eds, "eds_config"), name) ?? [];
    if (endpoints === undefined) return;
    const unique = `epochd-endpoints-${this.#endpointClusters.size}`;
    this.#endpointClusters.set(unique, { name: unique, type: "STATIC", load_assignment: endpoints });
  }

  #inlineSecret(reference: JsonObject): void {
    const [secret] = this.#load("SDS", "sds_config", getProtoField(reference, "sds_config"), reference.name) ?? [];
    if (secret === undefined) return;
    // Static secrets share one namespace, while two files may use the same name.
    const unique = `${reference.name} of ${this.#origins.get(secret)!.file}`;
    takeField(reference, "sds_config");
    reference.name = secret.name = unique;
    this.#secrets.set(unique, secret);
  }

  #inlineFilterConfig(filter: JsonObject): void {
    const discovery = asJsonObject(getProtoField(filter, "config_discovery"));
    const [extension] = this.#load("ECDS", "config_source", getProtoField(discovery, "config_source"), filter.name) ??
      [];
    const config = extension && this.#extract(extension, "typed_config");
    if (config === undefined) return;
    const isTypedStruct = getTypeName(config)?.endsWith(".TypedStruct") === true;
    const type = isTypedStruct ? stripTypePrefix(getProtoField(config, "type_url")) : getTypeName(config);
    if (![getProtoField(discovery, "type_urls")].flat().map(stripTypePrefix).includes(type)) {
      const problem = `the type ${type} is not among the type_urls of the filter '${filter.name}'`;
      this.#mismatch ??= { path: this.#origins.get(config)!.file, problem };
    }
    takeField(filter, "config_discovery");
    filter.typed_config = config;
  }
}

/** Whether a config source says where its resources come from, and does not just set an option. */
function hasSpecifier(source: unknown): boolean {
  const specifiers = ["path", "path_config_source", "api_config_source", "ads", "self"];
  return specifiers.some((name) => getProtoField(asJsonObject(source), name) !== undefined);
}

function isHttpConnectionManager(tree: JsonObject): boolean {
  // The value of a TypedStruct has no type of its own.
  return getTypeName(tree)?.endsWith(".HttpConnectionManager") ?? getProtoField(tree, "http_filters") !== undefined;
}

/** Drops each resource whose name is taken by an earlier one or by one of `others`, as Envoy does for LDS and CDS. */
function dropShadowed(resources: readonly JsonObject[], others: readonly JsonObject[] = []): JsonObject[] {
  const names = new Set(others.map(({ name }) => name));
  return resources.filter(({ name }) => !name || (!names.has(name) && names.add(name)));
}

function getTypeName(any: JsonObject | undefined): string | undefined {
  return stripTypePrefix(any?.["@type"]);
}

function stripTypePrefix(url: unknown): string | undefined {
  return typeof url === "string" ? url.slice(url.lastIndexOf("/") + 1) : undefined;
}

/** Removes a field in both of its spellings and returns its value. */
function takeField(tree: JsonObject, name: string): unknown {
  const value = getProtoField(tree, name);
  delete tree[name];
  delete tree[name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase())];
  return value;
}

function setField(tree: JsonObject, name: string, value: unknown): void {
  takeField(tree, name);
  tree[name] = value;
}

/** Makes a deep copy in which YAML aliases no longer share objects, so that it can be modified in place. */
function deepCopy(value: JsonObject): JsonObject {
  return JSON.parse(JSON.stringify(value));
}
