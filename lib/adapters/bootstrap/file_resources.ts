/**
 * Inlines file-based xDS resources (LDS, CDS, RDS and SDS with a `path_config_source`) into a bootstrap as static
 * resources. `envoy --mode validate` does not read such files, so this is how preflight gets them validated.
 *
 * @module
 */

import { readTextSync } from "../../base/content.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { describeError, isNotFoundError } from "../../base/errors.ts";
import { parseBootstrapYaml } from "../envoy/bootstrap_yaml.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/** The result of inlining file-based xDS resources into a bootstrap. */
export type InlineResult =
  /** The bootstrap has no file-based xDS resources. */
  | { readonly kind: "none" }
  | { readonly kind: "inlined"; readonly bootstrap: JsonObject; readonly files: readonly string[] }
  | { readonly kind: "unreadable"; readonly path: string; readonly problem: string };

interface ResourceFile {
  readonly path: string;
  readonly resources: readonly JsonObject[];
}

class UnreadableResourceFile extends Error {
  constructor(readonly path: string, readonly problem: string) {
    super(`${path}: ${problem}`);
  }
}

/**
 * Returns a copy of the bootstrap in which file-based xDS resources have become static resources.
 *
 * @param text A bootstrap that Envoy accepts, as YAML or JSON.
 */
export function inlineFileResources(text: string): InlineResult {
  // Avoid parsing if possible: it blocks the event loop for about 1 ms per kilobyte.
  if (!/path_?config_?source/i.test(text)) return { kind: "none" };
  const read = parseBootstrapYaml(text);
  const bootstrap = read.kind === "read" ? asJsonObject(deepCopy(read.value)) : undefined;
  if (bootstrap === undefined) return { kind: "none" };
  try {
    return inlineIntoBootstrap(bootstrap);
  } catch (error) {
    if (error instanceof UnreadableResourceFile) {
      return { kind: "unreadable", path: error.path, problem: error.problem };
    }
    throw error;
  }
}

function inlineIntoBootstrap(bootstrap: JsonObject): InlineResult {
  const files = new Set<string>();
  const load = (source: unknown): ResourceFile | undefined => {
    const path = getConfigSourcePath(source);
    if (path === undefined) return undefined;
    const resources = readXdsResourceFile(path);
    if (resources !== undefined) files.add(path);
    return resources && { path, resources };
  };
  const dynamic = asJsonObject(getProtoField(bootstrap, "dynamic_resources"));
  const [lds, cds] = [load(getProtoField(dynamic, "lds_config")), load(getProtoField(dynamic, "cds_config"))];
  const existing = asJsonObject(getProtoField(bootstrap, "static_resources")) ?? {};
  const secrets = [...asObjectList(getProtoField(existing, "secrets"))];
  const listeners = appendResourcesWithNewNames(
    asObjectList(getProtoField(existing, "listeners")),
    lds?.resources ?? [],
  );
  const clusters = appendResourcesWithNewNames(asObjectList(getProtoField(existing, "clusters")), cds?.resources ?? []);
  // If clusters come from a control plane, a route to a cluster that is unknown here is not an error.
  const hasRemoteClusters = getProtoField(dynamic, "cds_config") !== undefined && cds === undefined;
  for (const tree of [...listeners, ...clusters]) inlineRoutesAndSecrets(tree, load, secrets);
  if (hasRemoteClusters) { for (const listener of listeners) disableRouteClusterValidation(listener); }
  if (files.size === 0) return { kind: "none" };
  const { staticResources: _, ...rest } = bootstrap;
  return {
    kind: "inlined",
    bootstrap: { ...rest, static_resources: { ...existing, listeners, clusters, secrets } },
    files: [...files],
  };
}

/** Appends resources from a file to the static ones. If both have the same name, the static resource wins. */
function appendResourcesWithNewNames(
  staticResources: readonly JsonObject[],
  fileResources: readonly JsonObject[],
): readonly JsonObject[] {
  const names = new Set(staticResources.map((tree) => tree.name));
  return [...staticResources, ...fileResources.filter(({ name }) => name === undefined || !names.has(name))];
}

type LoadResourceFile = (source: unknown) => ResourceFile | undefined;

function inlineRoutesAndSecrets(tree: JsonObject, load: LoadResourceFile, secrets: JsonObject[]): void {
  const rds = asJsonObject(getProtoField(tree, "rds"));
  const routes = load(getProtoField(rds, "config_source"));
  if (routes !== undefined) {
    const name = getProtoField(rds, "route_config_name");
    const found = routes.resources.find((route) => route.name === name);
    delete tree.rds;
    // Routes from RDS may refer to clusters that arrive later, so the inlined routes may too.
    tree.route_config = { ...found ?? { name }, validate_clusters: false };
  }
  const source = getProtoField(tree, "sds_config");
  const given = source === undefined ? undefined : load(source);
  if (given !== undefined) {
    const secret = given.resources.find(({ name }) => name === tree.name) ?? given.resources[0];
    const unique = `${String(tree.name)} of ${given.path}`;
    delete tree.sds_config;
    delete tree.sdsConfig;
    tree.name = unique;
    if (secret !== undefined && !secrets.some(({ name }) => name === unique)) {
      secrets.push({ ...omitWatchedDirectoryFields(secret), name: unique });
    }
  }
  for (const value of Object.values(tree)) {
    for (const inner of Array.isArray(value) ? value : [value]) {
      const child = asJsonObject(inner);
      if (child !== undefined) inlineRoutesAndSecrets(child, load, secrets);
    }
  }
}

function omitWatchedDirectoryFields(secret: JsonObject): JsonObject {
  return Object.fromEntries(
    Object.entries(secret).filter(([key]) => key !== "watched_directory" && key !== "watchedDirectory").map((
      [key, value],
    ) => {
      const inner = asJsonObject(value);
      return [key, inner === undefined ? value : omitWatchedDirectoryFields(inner)];
    }),
  );
}

function disableRouteClusterValidation(tree: JsonObject): void {
  const routes = asJsonObject(getProtoField(tree, "route_config"));
  if (routes !== undefined) routes.validate_clusters = false;
  for (const value of Object.values(tree)) {
    for (const inner of Array.isArray(value) ? value : [value]) {
      const child = asJsonObject(inner);
      if (child !== undefined) disableRouteClusterValidation(child);
    }
  }
}

function getConfigSourcePath(source: unknown): string | undefined {
  const tree = asJsonObject(source);
  const path = getProtoField(asJsonObject(getProtoField(tree, "path_config_source")), "path");
  return typeof path === "string" && path !== "" ? resolveFromStartDirectory(path) : undefined;
}

/**
 * Reads the resources of an xDS file. Returns undefined if it is not YAML or JSON, or if it is missing, which Envoy's
 * own validation reports.
 */
function readXdsResourceFile(path: string): readonly JsonObject[] | undefined {
  if (!/\.(ya?ml|json)$/i.test(path)) return undefined;
  let text;
  try {
    text = readTextSync(path);
  } catch (error) {
    if (isNotFoundError(error)) return undefined;
    throw new UnreadableResourceFile(path, describeError(error));
  }
  const read = parseBootstrapYaml(text);
  if (read.kind === "refused") throw new UnreadableResourceFile(path, read.problem);
  return asObjectList(getProtoField(asJsonObject(deepCopy(read.value)), "resources")).map((resource) => {
    const { "@type": _, ...rest } = asJsonObject(getProtoField(resource, "resource")) ?? resource;
    return rest;
  });
}

/** Makes a deep copy in which YAML aliases no longer share objects, so that it can be modified in place. */
function deepCopy(value: unknown): unknown {
  try {
    return JSON.parse(JSON.stringify(value ?? null));
  } catch {
    return undefined;
  }
}
