/**
 * Finds the files that a bootstrap refers to (certificates, xDS files, plugins) and whether Envoy reloads them.
 *
 * @module
 */

import { globSync } from "node:fs";
import { basename, dirname } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { asJsonObject, getProtoField, type JsonObject, toSnakeCase } from "../../base/proto_json.ts";
import { canHaveFileSource, getConfigSourcePath, readResources } from "./resource_files.ts";

/** A file that a bootstrap refers to, directly or through a file-based xDS resource. Paths are absolute. */
export interface ReferencedFile {
  readonly path: string;
  /**
   * Envoy reloads the file when something is renamed into this directory, under `name` if that is set (1.38.3 to
   * 1.40.2). It resolves the directory only once. Absent if Envoy is not known to reload the file.
   */
  readonly reloadedOn?: { readonly directory: string; readonly name?: string };
  /** Whether the file holds xDS resources (such as LDS, CDS or SDS), which may refer to further files. */
  readonly hasResources: boolean;
}

/**
 * The string fields that name an input file: those in the API of Envoy 1.40.2, then those of extensions outside it. It
 * is a list and not a guess, because a watch on a file that Envoy writes would cause handoffs without end.
 */
const INPUT_FIELD = new RegExp(
  "filename|proto_?descriptor|access_?token_?file|library|package_?c?paths|" +
    "(?:descriptor|bpf_?program|(?:anon|asn|city|country|isp)_?db|library|plugin|dso|file|local_?rate_?limit)_?path",
  "i",
);
const WHOLE_INPUT_FIELD = new RegExp(`^(?:${INPUT_FIELD.source})$`);
/** Fields whose keys are the user's own. */
const FREE_FORM_FIELD = /^(?:node|filter_metadata|static_layer|(?:typed_)?json_format)$/;
/** Extensions whose `filename` holds state that changes while Envoy runs. */
const STATE_FILE_TYPE = /\.(?:FileBasedKeyValueStoreConfig|InjectedResourceConfig)$/;
/**
 * The files of an SDS secret that Envoy watches. Session ticket keys, an OCSP staple and PKCS #12 are not among them.
 */
const WATCHED_IN_SECRET = /^(?:certificate_chain|private_key|trusted_ca|crl|secret)$/;
/**
 * The data sources, as `parent.field`, whose own `watched_directory` has an effect. A static certificate's has none.
 */
const RELOADABLE_SOURCE = /^direct_response\.body$|\.(?:trust_bundles|(?:web_identity_token|credentials)_data_source)$/;

/** A message, and the field of its parent that holds it. */
interface Node {
  readonly message: JsonObject;
  readonly field: string;
  readonly parent?: Node;
}

/** Lists the files that parsed bootstraps or xDS files name themselves. */
export function listNamedFiles(trees: readonly (JsonObject | undefined)[]): readonly ReferencedFile[] {
  const found: ReferencedFile[] = [];
  const seen = new Set<unknown>();
  const visit = (value: unknown, field: string, parent?: Node): void => {
    if (typeof value !== "object" || value === null || FREE_FORM_FIELD.test(field)) return;
    const message = asJsonObject(value);
    if (STATE_FILE_TYPE.test(String(getProtoField(message, "type_url") ?? message?.["@type"]))) return;
    const node = message && { message, field, parent };
    if (node !== undefined) found.push(...listOwnFiles(node));
    // Nested YAML aliases would take exponential time.
    if (seen.has(value)) return;
    seen.add(value);
    for (const [key, inner] of Object.entries(value)) visit(inner, node ? toSnakeCase(key) : field, node ?? parent);
  };
  visit(trees, "");
  return mergeByPath(found);
}

/** Adds the files that the xDS files among `named` refer to, at any depth. */
export function addNestedFiles(named: readonly ReferencedFile[], read = readNamedFiles): readonly ReferencedFile[] {
  const [found, opened] = [[...named], new Set<string>()];
  for (const { path, hasResources } of found) {
    if (!hasResources || opened.has(path)) continue;
    opened.add(path);
    found.push(...read(path));
  }
  return mergeByPath(found);
}

/** Lists the files that an xDS file names. One that cannot be read or parsed names none. */
export function readNamedFiles(path: string): readonly ReferencedFile[] {
  return listNamedFiles(
    readResources(path, (text) => INPUT_FIELD.test(text) || /dynamic_?module/i.test(text) || canHaveFileSource(text)),
  );
}

function* listOwnFiles(node: Node): Generator<ReferencedFile> {
  const { message, field } = node;
  const source = getConfigSourcePath(field, message);
  if (source !== undefined && field !== "path_config_source") {
    const path = resolveFromStartDirectory(source);
    const watched = getWatchedDirectory(asJsonObject(getProtoField(message, "path_config_source")));
    yield { path, reloadedOn: watched ?? { directory: dirname(path), name: basename(path) }, hasResources: true };
  }
  if (field === "dynamic_module_config" && typeof message.name === "string") {
    const directory = Deno.env.get("ENVOY_DYNAMIC_MODULES_SEARCH_PATH") ?? ".";
    yield { path: resolveFromStartDirectory(`${directory}/lib${message.name}.so`), hasResources: false };
  }
  for (const [key, value] of Object.entries(message)) {
    if (!WHOLE_INPUT_FIELD.test(key.toLowerCase())) continue;
    for (const written of [value].flat()) {
      if (typeof written !== "string" || written === "") continue;
      const path = resolveFromStartDirectory(written);
      if (key.startsWith("package")) yield* listLuaModules(path);
      else yield { path, reloadedOn: findReloadTrigger(node, path), hasResources: false };
    }
  }
}

/** Lists the modules `a` and `a.b` that exist for a search pattern such as `/etc/envoy/?.lua`. */
function listLuaModules(pattern: string): readonly ReferencedFile[] {
  return globSync(["*", "*/*"].map((name) => pattern.replaceAll("?", name))).sort()
    .map((path) => ({ path, hasResources: false }));
}

function findReloadTrigger({ message, field, parent }: Node, path: string): ReferencedFile["reloadedOn"] {
  if (RELOADABLE_SOURCE.test(`${parent?.field}.${field}`)) return getWatchedDirectory(message);
  const isSds = String(parent?.parent?.message["@type"]).endsWith(".Secret");
  if (!isSds || !WATCHED_IN_SECRET.test(field)) return undefined;
  return getWatchedDirectory(parent?.message) ?? { directory: dirname(path) };
}

function getWatchedDirectory(message: JsonObject | undefined): ReferencedFile["reloadedOn"] {
  const path = asJsonObject(getProtoField(message, "watched_directory"))?.path;
  return typeof path === "string" ? { directory: resolveFromStartDirectory(path) } : undefined;
}

/** A file with several uses counts as reloaded only if the same event reloads all of them. */
function mergeByPath(files: readonly ReferencedFile[]): readonly ReferencedFile[] {
  return [...Map.groupBy(files, ({ path }) => path)].map(([path, uses]) => {
    const { reloadedOn } = uses[0]!;
    const isSame = uses.every((use) => isDeepStrictEqual(use.reloadedOn, reloadedOn));
    return { path, reloadedOn: isSame ? reloadedOn : undefined, hasResources: uses.some((use) => use.hasResources) };
  });
}
