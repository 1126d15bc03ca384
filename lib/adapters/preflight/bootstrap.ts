/**
 * Extracts what epochd needs from the text of a bootstrap: the admin address, the static addresses and referenced
 * files. Validation is left to Envoy.
 *
 * @module
 */

import type { StaticListener } from "../../core/model/sockets.ts";
import { listNamedFiles, type ReferencedFile } from "../bootstrap/referenced_files.ts";
import {
  findAdminListener,
  findStaticAddresses,
  findStaticListeners,
  hasAdminSocketOptions,
  listStaticListeners,
  type StaticAddress,
} from "../bootstrap/static_addresses.ts";
import { parseBootstrapYaml } from "../bootstrap/bootstrap_yaml.ts";
import { findHealthCheckPauses, type HealthCheckPause } from "../bootstrap/health_checks.ts";
import { canStopAccepting } from "../bootstrap/overload_manager.ts";
import { maskValues } from "../reasons/mask.ts";
import { getErrorMessage } from "../../base/errors.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/** What epochd needs to know about a bootstrap. */
export interface BootstrapSummary {
  readonly admin: ReturnType<typeof findAdminListener>;
  readonly hasAdminSocketOptions: boolean;
  readonly listeners: readonly StaticListener[];
  /** Unlike `listeners`, this counts those without a fixed address too. */
  readonly hasStaticListeners: boolean;
  /** Whether listeners come from LDS. */
  readonly hasDynamicListeners: boolean;
  /** Whether it has a tracer, or an access log that is not a file. */
  readonly hasTelemetry: boolean;
  /** See `Plan.canStopAccepting`. */
  readonly canStopAccepting: boolean;
  /** See `Plan.adminLayer`. */
  readonly adminLayer: number | undefined;
  /** The addresses that Envoy binds at startup. */
  readonly addresses: readonly StaticAddress[];
  readonly namedFiles: readonly ReferencedFile[];
  /** The health checks of static clusters that pause after a handoff. */
  readonly healthCheckPauses: readonly HealthCheckPause[];
}

/** The result of parsing a bootstrap. */
export type Bootstrap =
  | ({ readonly kind: "parsed" } & BootstrapSummary)
  /** epochd cannot read the bootstrap. That does not make it invalid, because Envoy's parsers accept more. */
  | { readonly kind: "unparsed"; readonly problem: string };

/**
 * Parses a bootstrap. Like Envoy (1.38 to 1.40), it picks the format by the extension of `path`: .yaml and .yml are
 * YAML, .pb and .pb_text are protobuf, and anything else is JSON.
 *
 * @param configYaml The value of `--config-yaml`, if given.
 */
export function parseBootstrap(text: string, path: string, configYaml?: string): Bootstrap {
  const name = path.toLowerCase();
  if (name.endsWith(".pb") || name.endsWith(".pb_text")) {
    return { kind: "unparsed", problem: `epochd reads YAML and JSON, not ${name.slice(name.lastIndexOf("."))}` };
  }
  const yaml = name.endsWith(".yaml") || name.endsWith(".yml");
  const file = parseYamlOrJsonObject(text, yaml);
  if (typeof file === "string") return { kind: "unparsed", problem: file };
  const extra = configYaml ? parseYamlOrJsonObject(configYaml, true) : {};
  if (typeof extra === "string") return { kind: "unparsed", problem: `--config-yaml: ${extra}` };
  return { kind: "parsed", ...summarizeBootstrap([file, extra]) };
}

/** Summarizes a bootstrap file and the `--config-yaml` that Envoy merges over it. */
export function summarizeBootstrap(trees: readonly JsonObject[]): BootstrapSummary {
  const statics = asObjectList(trees.map((tree) => getProtoField(tree, "static_resources")));
  return {
    admin: findAdminListener(trees),
    hasAdminSocketOptions: hasAdminSocketOptions(trees),
    listeners: findStaticListeners(trees),
    hasStaticListeners: listStaticListeners(trees).length > 0,
    addresses: findStaticAddresses(trees),
    namedFiles: listNamedFiles(trees),
    healthCheckPauses: findHealthCheckPauses(asObjectList(statics.map(({ clusters }) => clusters))),
    hasTelemetry: hasTelemetry(trees),
    canStopAccepting: canStopAccepting(trees),
    adminLayer: findAdminLayer(trees),
    hasDynamicListeners: trees.some((tree) => {
      const dynamic = asJsonObject(getProtoField(tree, "dynamic_resources"));
      return Boolean(getProtoField(dynamic, "lds_config") ?? getProtoField(dynamic, "lds_resources_locator"));
    }),
  };
}

/** Whether a bootstrap has static listeners or LDS. */
export function hasListeners({ hasStaticListeners, hasDynamicListeners }: BootstrapSummary): boolean {
  return hasStaticListeners || hasDynamicListeners;
}

/** Envoy's access loggers are `envoy.extensions.access_loggers.NAME`, and its tracers `envoy.config.trace` or `tracers`. */
const BATCHING_EXTENSION =
  /\benvoy\.(extensions\.(access_loggers\.(?!file\.|stream\.|filters\.)|tracers\.)|config\.trace\.)/;

function hasTelemetry(tree: unknown, seen = new Set<unknown>()): boolean {
  if (checkAndMarkVisited(tree, seen)) return false;
  return Object.entries(tree as object).some(([key, value]) =>
    typeof value === "string"
      ? /^(@type|type_?url)$/i.test(key) && BATCHING_EXTENSION.test(value)
      : typeof value === "object" && value !== null && hasTelemetry(value, seen)
  );
}

function findAdminLayer(trees: readonly JsonObject[]): number | undefined {
  const layers = trees.flatMap((tree) => asObjectList(asJsonObject(getProtoField(tree, "layered_runtime"))?.layers));
  const index = layers.findIndex((layer) => getProtoField(layer, "admin_layer") !== undefined);
  return index < 0 ? undefined : index;
}

/** Whether epochd can parse a value of `--config-yaml`, and so can replace the admin address in it. */
export function canParseConfigYaml(configYaml: string | undefined): boolean {
  return !configYaml || typeof parseYamlOrJsonObject(configYaml, true) !== "string";
}

function parseYamlOrJsonObject(text: string, yaml: boolean): JsonObject | string {
  if (!yaml) {
    try {
      return asJsonObject(JSON.parse(text)) ?? "not a JSON object";
    } catch (error) {
      return `not JSON, which its file extension requires: ${maskValues(getErrorMessage(error), [text])}`;
    }
  }
  const read = parseBootstrapYaml(text);
  if (read.kind === "refused") return `not YAML: ${maskValues(read.problem, [text])}`;
  return asJsonObject(read.value) ?? "not a YAML map";
}

function checkAndMarkVisited(tree: unknown, seen: Set<unknown>): boolean {
  if (typeof tree !== "object" || tree === null) return false;
  const before = seen.size;
  return seen.add(tree).size === before;
}
