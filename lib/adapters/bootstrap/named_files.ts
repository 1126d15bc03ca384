/**
 * Finds the files that a bootstrap refers to (certificates, xDS files, plugins) and whether Envoy reloads them.
 *
 * @module
 */

import { readTextNow } from "../../base/content.ts";
import { absolutePath } from "../../base/start_directory.ts";
import { asTree, field, list, type Tree } from "../../base/proto_json.ts";
import { readBootstrapYaml } from "../envoy/bootstrap_yaml.ts";

/**
 * When Envoy reloads a file by itself, as measured with 1.38.3 and 1.40.0. It never notices an edit in place.
 * - `moved_over`: when another file is renamed over it.
 * - `moved_near`: also when kubelet swaps the `..data` link in the file's directory.
 */
export type ReadAgain = "never" | "moved_over" | "moved_near";

/** A file that a bootstrap refers to, directly or through a file-based xDS resource. */
export interface NamedFile {
  readonly path: string;
  readonly readAgain: ReadAgain;
  /** Whether the file holds xDS resources (LDS, CDS or SDS), which may refer to further files. */
  readonly hasResources: boolean;
}

/** Bootstrap fields, in snake_case, whose value is the path of a file that Envoy reads once. */
export const READ_ONCE: readonly string[] = [
  "filename",
  "file_path",
  "plugin_path",
  "dso_path",
  "library_path",
  "local_rate_limit_path",
];
/** Bootstrap fields whose paths are not input files: sockets, files that Envoy writes, and watched directories. */
const NOT_READ = new Set(["access_log", "admin", "pipe", "stats_sinks", "watched_directory"]);

/**
 * Lists the files referenced by the bootstrap, by `--config-yaml`, and by the xDS files that those refer to. Paths are
 * absolute. Files that cannot be read or parsed contribute no further references.
 */
export function namedFiles(bootstrapPath: string, configYaml = ""): readonly NamedFile[] {
  const found = new Map<string, NamedFile>();
  const resources: string[] = [];
  const take = (tree: unknown, bySds: boolean) => {
    for (const file of filesOf(tree, bySds, new Set())) {
      const path = absolutePath(file.path);
      if (found.has(path)) continue;
      found.set(path, { ...file, path });
      if (file.hasResources) resources.push(path);
    }
  };
  for (const text of [read(bootstrapPath), configYaml]) take(parse(text), false);
  for (const path of resources) {
    for (const resource of list(field(parse(read(path)), "resources"))) {
      const of = asTree(field(resource, "resource")) ?? resource;
      take(of, String(of["@type"]).endsWith(".Secret"));
    }
  }
  return [...found.values()];
}

function* filesOf(value: unknown, bySds: boolean, seen: Set<unknown>): Generator<NamedFile> {
  if (typeof value !== "object" || value === null || seen.has(value)) return;
  seen.add(value);
  if (Array.isArray(value)) {
    for (const item of value) yield* filesOf(item, bySds, seen);
    return;
  }
  const isWatched = field(value as Tree, "watched_directory") !== undefined;
  for (const [key, inner] of Object.entries(value)) {
    const name = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    if (NOT_READ.has(name)) continue;
    if (name === "path_config_source") {
      const source = asTree(inner);
      const path = field(source, "path");
      if (typeof path !== "string" || path === "") continue;
      const isNear = field(source, "watched_directory") !== undefined;
      yield { path, readAgain: isNear ? "moved_near" : "moved_over", hasResources: true };
    } else if (typeof inner === "string" && READ_ONCE.includes(name)) {
      if (inner !== "") {
        yield { path: inner, readAgain: bySds || isWatched ? "moved_near" : "never", hasResources: false };
      }
    } else yield* filesOf(inner, bySds, seen);
  }
}

function parse(text: string): Tree | undefined {
  // Avoid parsing if possible: it blocks the event loop for about 1 ms per kilobyte.
  if (!/file_?name|_?path|resources/i.test(text)) return undefined;
  const parsed = readBootstrapYaml(text);
  return parsed.kind === "read" ? asTree(parsed.value) : undefined;
}

function read(path: string): string {
  try {
    return readTextNow(path);
  } catch {
    // Preflight reports unreadable files.
    return "";
  }
}
