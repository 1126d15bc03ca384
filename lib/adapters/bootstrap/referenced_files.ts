/**
 * Finds the files that a bootstrap refers to (certificates, xDS files, plugins) and whether Envoy reloads them.
 *
 * @module
 */

import { readTextSync } from "../../base/content.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";
import { parseBootstrapYaml } from "./bootstrap_yaml.ts";
import { getConfigSourcePath } from "./resource_files.ts";

/**
 * When Envoy reloads a file by itself, as measured with 1.38.3 and 1.40.0. It never notices an edit in place.
 * - `moved_over`: when another file is renamed over it.
 * - `moved_near`: also when kubelet swaps the `..data` link in the file's directory.
 */
export type ReloadTrigger = "never" | "moved_over" | "moved_near";

/** A file that a bootstrap refers to, directly or through a file-based xDS resource. */
export interface ReferencedFile {
  readonly path: string;
  readonly readAgain: ReloadTrigger;
  /** Whether the file holds xDS resources (such as LDS, CDS or SDS), which may refer to further files. */
  readonly hasResources: boolean;
}

/** Bootstrap fields, in snake_case, whose value is the path of a file that Envoy reads once. */
export const INPUT_FILE_FIELDS: readonly string[] = [
  "filename",
  "file_path",
  "plugin_path",
  "dso_path",
  "library_path",
  "local_rate_limit_path",
];
/** Bootstrap fields whose paths are not input files: sockets, files that Envoy writes, and watched directories. */
const NON_INPUT_FIELDS = new Set(["access_log", "admin", "pipe", "stats_sinks", "watched_directory"]);

/**
 * Lists the files referenced by the bootstrap, by `--config-yaml`, and by the xDS files that those refer to. Paths are
 * absolute. Files that cannot be read or parsed contribute no further references.
 */
export function findReferencedFiles(bootstrapPath: string, configYaml = ""): readonly ReferencedFile[] {
  return findFilesReferencedBy([readTextOrEmpty(bootstrapPath), configYaml]);
}

/** Like {@link findReferencedFiles}, for the texts of bootstraps and values of `--config-yaml`. */
export function findFilesReferencedBy(texts: readonly string[]): readonly ReferencedFile[] {
  const found = new Map<string, ReferencedFile>();
  const resources: string[] = [];
  const addFiles = (tree: unknown, isSdsSecret: boolean) => {
    for (const file of collectReferencedFiles(tree, isSdsSecret, new Set())) {
      const path = resolveFromStartDirectory(file.path);
      if (found.has(path)) continue;
      found.set(path, { ...file, path });
      if (file.hasResources) resources.push(path);
    }
  };
  for (const text of texts) addFiles(parseYamlIfItMentionsFiles(text), false);
  for (const path of resources) {
    for (
      const resource of asObjectList(getProtoField(parseYamlIfItMentionsFiles(readTextOrEmpty(path)), "resources"))
    ) {
      const of = asJsonObject(getProtoField(resource, "resource")) ?? resource;
      addFiles(of, String(of["@type"]).endsWith(".Secret"));
    }
  }
  return [...found.values()];
}

function* collectReferencedFiles(value: unknown, isSdsSecret: boolean, seen: Set<unknown>): Generator<ReferencedFile> {
  if (typeof value !== "object" || value === null || seen.has(value)) return;
  seen.add(value);
  if (Array.isArray(value)) {
    for (const item of value) yield* collectReferencedFiles(item, isSdsSecret, seen);
    return;
  }
  const isWatched = getProtoField(value as JsonObject, "watched_directory") !== undefined;
  for (const [key, inner] of Object.entries(value)) {
    const name = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    if (NON_INPUT_FIELDS.has(name)) continue;
    const path = getConfigSourcePath(key, inner);
    if (path !== undefined) {
      const source = asJsonObject(getProtoField(asJsonObject(inner), "path_config_source"));
      const hasWatchedDirectory = getProtoField(source, "watched_directory") !== undefined;
      yield { path, readAgain: hasWatchedDirectory ? "moved_near" : "moved_over", hasResources: true };
    } else if (typeof inner === "string" && INPUT_FILE_FIELDS.includes(name)) {
      if (inner !== "") {
        yield { path: inner, readAgain: isSdsSecret || isWatched ? "moved_near" : "never", hasResources: false };
      }
    } else yield* collectReferencedFiles(inner, isSdsSecret, seen);
  }
}

function parseYamlIfItMentionsFiles(text: string): JsonObject | undefined {
  // Avoid parsing if possible: it blocks the event loop for about 1 ms per kilobyte.
  if (!/file_?name|_?path|resources/i.test(text)) return undefined;
  const parsed = parseBootstrapYaml(text);
  return parsed.kind === "read" ? asJsonObject(parsed.value) : undefined;
}

function readTextOrEmpty(path: string): string {
  try {
    return readTextSync(path);
  } catch {
    // Preflight reports unreadable files.
    return "";
  }
}
