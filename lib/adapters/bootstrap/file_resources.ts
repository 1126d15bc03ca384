/**
 * Inlines file-based xDS resources (LDS, CDS, RDS and SDS with a `path_config_source`) into a bootstrap as static
 * resources. `envoy --mode validate` does not read such files, so this is how preflight gets them validated.
 *
 * @module
 */

import { readTextNow } from "../../base/content.ts";
import { absolutePath } from "../../base/start_directory.ts";
import { isMissing, reason } from "../../base/errors.ts";
import { readBootstrapYaml } from "../envoy/bootstrap_yaml.ts";
import { asTree, field, list, type Tree } from "../../base/proto_json.ts";

/** The result of inlining file-based xDS resources into a bootstrap. */
export type Inlined =
  /** The bootstrap has no file-based xDS resources. */
  | { readonly kind: "none" }
  | { readonly kind: "inlined"; readonly bootstrap: Tree; readonly files: readonly string[] }
  | { readonly kind: "unreadable"; readonly path: string; readonly problem: string };

interface Resources {
  readonly path: string;
  readonly resources: readonly Tree[];
}

class Unreadable extends Error {
  constructor(readonly path: string, readonly problem: string) {
    super(`${path}: ${problem}`);
  }
}

/**
 * Returns a copy of the bootstrap in which file-based xDS resources have become static resources.
 *
 * @param text A bootstrap that Envoy accepts, as YAML or JSON.
 */
export function inlineFiles(text: string): Inlined {
  // Avoid parsing if possible: it blocks the event loop for about 1 ms per kilobyte.
  if (!/path_?config_?source/i.test(text)) return { kind: "none" };
  const read = readBootstrapYaml(text);
  const bootstrap = read.kind === "read" ? asTree(copy(read.value)) : undefined;
  if (bootstrap === undefined) return { kind: "none" };
  try {
    return inline(bootstrap);
  } catch (error) {
    if (error instanceof Unreadable) return { kind: "unreadable", path: error.path, problem: error.problem };
    throw error;
  }
}

function inline(bootstrap: Tree): Inlined {
  const files = new Set<string>();
  const load = (source: unknown): Resources | undefined => {
    const path = pathOf(source);
    if (path === undefined) return undefined;
    const resources = readResources(path);
    if (resources !== undefined) files.add(path);
    return resources && { path, resources };
  };
  const dynamic = asTree(field(bootstrap, "dynamic_resources"));
  const [lds, cds] = [load(field(dynamic, "lds_config")), load(field(dynamic, "cds_config"))];
  const existing = asTree(field(bootstrap, "static_resources")) ?? {};
  const secrets = [...list(field(existing, "secrets"))];
  const listeners = withoutTwins(list(field(existing, "listeners")), lds?.resources ?? []);
  const clusters = withoutTwins(list(field(existing, "clusters")), cds?.resources ?? []);
  // If clusters come from a control plane, a route to a cluster that is unknown here is not an error.
  const isOpen = field(dynamic, "cds_config") !== undefined && cds === undefined;
  for (const tree of [...listeners, ...clusters]) replaceSources(tree, load, secrets);
  if (isOpen) { for (const listener of listeners) leaveClustersOpen(listener); }
  if (files.size === 0) return { kind: "none" };
  const { staticResources: _, ...rest } = bootstrap;
  return {
    kind: "inlined",
    bootstrap: { ...rest, static_resources: { ...existing, listeners, clusters, secrets } },
    files: [...files],
  };
}

/** Appends resources from a file to the static ones. If both have the same name, the static resource wins. */
function withoutTwins(fixed: readonly Tree[], more: readonly Tree[]): readonly Tree[] {
  const names = new Set(fixed.map((tree) => tree.name));
  return [...fixed, ...more.filter(({ name }) => name === undefined || !names.has(name))];
}

type Load = (source: unknown) => Resources | undefined;

function replaceSources(tree: Tree, load: Load, secrets: Tree[]): void {
  const rds = asTree(field(tree, "rds"));
  const routes = load(field(rds, "config_source"));
  if (routes !== undefined) {
    const name = field(rds, "route_config_name");
    const found = routes.resources.find((route) => route.name === name);
    delete tree.rds;
    // Routes from RDS may refer to clusters that arrive later, so the inlined routes may too.
    tree.route_config = { ...found ?? { name }, validate_clusters: false };
  }
  const source = field(tree, "sds_config");
  const given = source === undefined ? undefined : load(source);
  if (given !== undefined) {
    const secret = given.resources.find(({ name }) => name === tree.name) ?? given.resources[0];
    const unique = `${String(tree.name)} of ${given.path}`;
    delete tree.sds_config;
    delete tree.sdsConfig;
    tree.name = unique;
    if (secret !== undefined && !secrets.some(({ name }) => name === unique)) {
      secrets.push({ ...withoutWatch(secret), name: unique });
    }
  }
  for (const value of Object.values(tree)) {
    for (const inner of Array.isArray(value) ? value : [value]) {
      const child = asTree(inner);
      if (child !== undefined) replaceSources(child, load, secrets);
    }
  }
}

function withoutWatch(secret: Tree): Tree {
  return Object.fromEntries(
    Object.entries(secret).filter(([key]) => key !== "watched_directory" && key !== "watchedDirectory").map((
      [key, value],
    ) => {
      const inner = asTree(value);
      return [key, inner === undefined ? value : withoutWatch(inner)];
    }),
  );
}

function leaveClustersOpen(tree: Tree): void {
  const routes = asTree(field(tree, "route_config"));
  if (routes !== undefined) routes.validate_clusters = false;
  for (const value of Object.values(tree)) {
    for (const inner of Array.isArray(value) ? value : [value]) {
      const child = asTree(inner);
      if (child !== undefined) leaveClustersOpen(child);
    }
  }
}

function pathOf(source: unknown): string | undefined {
  const tree = asTree(source);
  const path = field(asTree(field(tree, "path_config_source")), "path");
  return typeof path === "string" && path !== "" ? absolutePath(path) : undefined;
}

/**
 * Reads the resources of an xDS file. Returns undefined if it is not YAML or JSON, or if it is missing, which Envoy's
 * own validation reports.
 */
function readResources(path: string): readonly Tree[] | undefined {
  if (!/\.(ya?ml|json)$/i.test(path)) return undefined;
  let text;
  try {
    text = readTextNow(path);
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw new Unreadable(path, reason(error));
  }
  const read = readBootstrapYaml(text);
  if (read.kind === "refused") throw new Unreadable(path, read.problem);
  return list(field(asTree(copy(read.value)), "resources")).map((resource) => {
    const { "@type": _, ...rest } = asTree(field(resource, "resource")) ?? resource;
    return rest;
  });
}

/** Makes a deep copy in which YAML aliases no longer share objects, so that it can be modified in place. */
function copy(value: unknown): unknown {
  try {
    return JSON.parse(JSON.stringify(value ?? null));
  } catch {
    return undefined;
  }
}
