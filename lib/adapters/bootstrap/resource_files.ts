/**
 * Recognizes file-based xDS config sources and reads their files.
 *
 * @module
 */

import { readTextSync } from "../../base/content.ts";
import { describeError, isNotFoundError } from "../../base/errors.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";
import { parseBootstrapYaml } from "./bootstrap_yaml.ts";

/** The result of reading an xDS file. */
export type ResourceFile =
  /** `response` is the file's DiscoveryResponse. */
  | { readonly kind: "parsed"; readonly text: string; readonly response: JsonObject }
  /** epochd cannot parse the file. Envoy may be able to. */
  | { readonly kind: "unparsed"; readonly text: string }
  | { readonly kind: "missing" }
  /** `isDenied`: Envoy cannot read it either. Otherwise the cause may be a limit of epochd, such as the size. */
  | { readonly kind: "unreadable"; readonly problem: string; readonly isDenied: boolean };

/** The names that Envoy's API gives to fields of type ConfigSource, such as `lds_config` and `rds_config_source`. */
const CONFIG_SOURCE_FIELD = /^(?:[a-z]+ds_?[cC]onfig|\w*[cC]onfig_?[sS]ource|source)$/;

/**
 * Returns the file of a config source as it is written: `path_config_source.path`, or the older `path`.
 *
 * @param field The name of the field that holds `value`. It tells the older form from other messages with a `path`.
 */
export function getConfigSourcePath(field: string, value: unknown): string | undefined {
  const source = asJsonObject(value);
  const path = getProtoField(asJsonObject(getProtoField(source, "path_config_source")), "path") ??
    (CONFIG_SOURCE_FIELD.test(field) ? source?.path : undefined);
  return typeof path === "string" && path !== "" ? path : undefined;
}

/** Whether a text may contain a file-based config source. It saves parsing a large bootstrap that has none. */
export function canHaveFileSource(text: string): boolean {
  return /resources_?locator/i.test(text) || (/\bpath\b/.test(text) && /ds_?config|source\b/i.test(text));
}

/** Reads an xDS file. */
export function readResourceFile(path: string): ResourceFile {
  let text;
  try {
    text = readTextSync(path);
  } catch (error) {
    if (isNotFoundError(error)) return { kind: "missing" };
    const isDenied = error instanceof Deno.errors.PermissionDenied;
    return { kind: "unreadable", problem: describeError(error), isDenied };
  }
  const response = parseConfigFile(text, path);
  return response === undefined ? { kind: "unparsed", text } : { kind: "parsed", text, response };
}

/**
 * Returns the resources of an xDS file without their wrappers. Returns none if it cannot be read or parsed, which a
 * preflight reports.
 *
 * @param isRelevant Tests the text first, because parsing blocks the event loop for about 1 ms per kilobyte.
 */
export function readResources(path: string, isRelevant: (text: string) => boolean): readonly JsonObject[] {
  try {
    const text = readTextSync(path);
    const resources = isRelevant(text) ? parseConfigFile(text, path)?.resources : [];
    return asObjectList(resources).map((one) => asJsonObject(one.resource) ?? one);
  } catch {
    return [];
  }
}

/**
 * Parses a file in the format that Envoy infers from its extension: YAML for .yaml and .yml, protobuf for .pb and
 * .pb_text, and else JSON. Returns undefined for protobuf and for anything but a map.
 */
export function parseConfigFile(text: string, path: string): JsonObject | undefined {
  if (/\.pb(?:_text)?$/i.test(path)) return undefined;
  if (/\.ya?ml$/i.test(path)) {
    const read = parseBootstrapYaml(text);
    return read.kind === "read" ? asJsonObject(read.value) : undefined;
  }
  try {
    // A double would round a 64-bit integer. Protobuf accepts a string for any number.
    const keepDigits = (_: string, value: unknown, context?: { source?: string }) =>
      typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER ? context?.source : value;
    return asJsonObject(JSON.parse(text, keepDigits));
  } catch {
    return undefined;
  }
}
