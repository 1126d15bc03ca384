/**
 * Detects a `drain_time` with which a draining Envoy resets its WebSocket and CONNECT streams.
 *
 * Envoy 1.40 does that in the last third of a drain time above 15 s, whatever its parent shutdown time. 1.39 does not.
 *
 * @module
 */

import { readTextSync } from "../../base/content.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import { isEnvoyAtLeast } from "../../core/model/epoch.ts";
import { parseBootstrapYaml } from "../bootstrap/bootstrap_yaml.ts";

/** The longest drain time with which no Envoy resets streams. */
export const MAX_SAFE_DRAIN_TIME_MS = 15_000;
const RUNTIME_FLAG = "envoy.reloadable_features.use_connection_event_drain";

/** How to prevent the resets. */
export const STREAM_RESET_FIX =
  `set drain_time to 15s or less, or set ${RUNTIME_FLAG}: false in a static_layer of the bootstrap's layered_runtime`;

/** What an Envoy is started with. */
export interface DrainSetup {
  readonly version: string;
  readonly drainTimeMs: number;
  readonly bootstrapPath: string;
  readonly envoyArgs: readonly string[];
}

/** Whether this Envoy resets streams when it drains. Runtime layers from disk or xDS are not examined. */
export function resetsStreamsInDrain({ version, drainTimeMs, bootstrapPath, envoyArgs }: DrainSetup): boolean {
  if (drainTimeMs <= MAX_SAFE_DRAIN_TIME_MS || !isEnvoyAtLeast(version, 1, 40)) return false;
  // Envoy appends the layers of --config-yaml, and the last layer that has the flag wins.
  const values = [readTextOrEmpty(bootstrapPath), findFlagValue(envoyArgs, "--config-yaml") ?? ""]
    .flatMap(listFlagValues);
  return String(values.at(-1)).toLowerCase() !== "false";
}

function readTextOrEmpty(path: string): string {
  try {
    return readTextSync(path);
  } catch {
    return "";
  }
}

function listFlagValues(bootstrap: string): readonly unknown[] {
  if (!bootstrap.includes("use_connection_event_drain")) return [];
  const parsed = parseBootstrapYaml(bootstrap);
  const tree = parsed.kind === "read" ? asJsonObject(parsed.value) : undefined;
  // The only reason to name the flag in a bootstrap that epochd cannot parse is to turn it off.
  if (tree === undefined) return [false];
  const layers = asObjectList(asJsonObject(getProtoField(tree, "layered_runtime"))?.layers);
  return asObjectList(layers.map((layer) => getProtoField(layer, "static_layer")))
    .flatMap((layer) => findRuntimeValues(layer, RUNTIME_FLAG));
}

/** Looks up a runtime key, whose dot-separated parts may also be written as nested objects. */
function findRuntimeValues(layer: JsonObject, key: string): readonly unknown[] {
  return Object.entries(layer).flatMap(([name, value]) => {
    if (name === key) return [value];
    return key.startsWith(`${name}.`) ? findRuntimeValues(asJsonObject(value) ?? {}, key.slice(name.length + 1)) : [];
  });
}
