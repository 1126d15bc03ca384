/**
 * Extracts what epochd needs from the text of a bootstrap: the admin address, the static addresses and referenced
 * files. Validation is left to Envoy.
 *
 * @module
 */

import { findBlockedAdminPaths } from "../bootstrap/admin_paths.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { INPUT_FILE_FIELDS } from "../bootstrap/referenced_files.ts";
import { findStaticAddresses, type StaticAddress } from "../bootstrap/static_addresses.ts";
import { parseBootstrapYaml } from "./bootstrap_yaml.ts";
import { maskValues } from "../reasons/mask.ts";
import { getErrorMessage } from "../../base/errors.ts";
import { asJsonObject, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/** The result of parsing a bootstrap. */
export type Bootstrap =
  | {
    readonly kind: "parsed";
    readonly admin: AdminLookup;
    readonly namedFiles: readonly string[];
    /** Whether listeners come from LDS. */
    readonly hasDynamicListeners: boolean;
    /** The admin endpoints that epochd needs but `admin.allow_paths` blocks. */
    readonly missingAdminPaths: readonly string[];
    /** The addresses that Envoy binds at startup. */
    readonly addresses: readonly StaticAddress[];
  }
  /** The bootstrap is text or binary protobuf, which Envoy can read but epochd cannot. */
  | { readonly kind: "opaque"; readonly why: string }
  | { readonly kind: "malformed"; readonly problem: string };

/** The admin address of a bootstrap, or the reason why it has none that epochd can use. */
export type AdminLookup =
  | { readonly kind: "found"; readonly address: AdminAddress }
  | {
    readonly kind: "missing";
    readonly why: string;
    /** The admin host, if the only problem is `port_value: 0` (a port chosen by the kernel). */
    readonly anyPortOf?: string;
  };

/**
 * Parses a bootstrap. Like Envoy (1.38 to 1.40), it picks the format by the extension of `path`: .yaml and .yml are
 * YAML, .pb and .pb_text are protobuf, and anything else is JSON.
 *
 * @param configYaml The value of `--config-yaml`, if given.
 */
export function parseBootstrap(text: string, path: string, configYaml?: string): Bootstrap {
  const name = path.toLowerCase();
  if (name.endsWith(".pb") || name.endsWith(".pb_text")) {
    return { kind: "opaque", why: `epochd reads YAML and JSON, not ${name.slice(name.lastIndexOf("."))}` };
  }
  const yaml = name.endsWith(".yaml") || name.endsWith(".yml");
  const file = parseYamlOrJsonObject(text, yaml);
  if (typeof file === "string") return { kind: "malformed", problem: file };
  const extra = configYaml === undefined ? {} : parseYamlOrJsonObject(configYaml, true);
  if (typeof extra === "string") return { kind: "malformed", problem: `--config-yaml: ${extra}` };
  // Envoy merges --config-yaml over the file, field by field.
  const [overridden, own] = [findAdminAddress(extra), findAdminAddress(file)];
  const isOverridden = overridden.kind === "found" ||
    (own.kind === "missing" && asJsonObject(extra.admin) !== undefined);
  return {
    kind: "parsed",
    admin: isOverridden ? overridden : own,
    missingAdminPaths: findBlockedAdminPaths([file, extra]),
    addresses: findStaticAddresses([file, extra]),
    namedFiles: [...new Set([...collectInputFiles(file), ...collectInputFiles(extra)])],
    hasDynamicListeners: [file, extra].some((tree) =>
      getProtoField(asJsonObject(getProtoField(tree, "dynamic_resources")), "lds_config") !== undefined
    ),
  };
}

function parseYamlOrJsonObject(text: string, yaml: boolean): JsonObject | string {
  if (!yaml) {
    try {
      return asJsonObject(JSON.parse(text)) ?? "not a JSON object";
    } catch (error) {
      return `not JSON, which its file extension requires: ${maskValues(getErrorMessage(error), [text])}`;
    }
  }
  // Parse as leniently as Envoy does: duplicate keys and additional YAML documents are accepted.
  const read = parseBootstrapYaml(text);
  if (read.kind === "refused") return `not YAML: ${maskValues(read.problem, [text])}`;
  return asJsonObject(read.value) ?? "not a YAML map";
}

function findAdminAddress(bootstrap: JsonObject): AdminLookup {
  const missing = (why: string): AdminLookup => ({ kind: "missing", why });
  const admin = asJsonObject(bootstrap.admin);
  if (admin === undefined) return missing("it has no admin");
  const address = asJsonObject(admin.address);
  if (address === undefined) return missing("its admin has no address");
  const pipe = asJsonObject(address.pipe);
  if (pipe !== undefined) {
    if (typeof pipe.path !== "string" || pipe.path === "") return missing("its admin's pipe has no path");
    return pipe.path.startsWith("@")
      ? missing(`its admin listens on the abstract socket ${pipe.path}, which epochd cannot connect to`)
      : { kind: "found", address: { kind: "unix", path: pipe.path } };
  }
  const socket = asJsonObject(getProtoField(address, "socket_address"));
  const [host, port] = [socket?.address, Number(getProtoField(socket ?? {}, "port_value") ?? 0)];
  if (typeof host !== "string" || host === "") {
    return missing("its admin's address has neither socket_address.address nor pipe.path");
  }
  if (!(Number.isInteger(port) && port >= 1 && port <= 65535)) {
    const why = `its admin's port_value is ${port}, which is not a fixed port`;
    return port === 0 ? { kind: "missing", why, anyPortOf: host } : missing(why);
  }
  return { kind: "found", address: { kind: "tcp", host: wildcardToLoopback(host), port } };
}

/** Maps a wildcard listen address (0.0.0.0 or ::) to the loopback address. Returns any other host unchanged. */
function wildcardToLoopback(host: string): string {
  if (host === "0.0.0.0") return "127.0.0.1";
  return /^[0:]+$/.test(host) && host.includes(":") ? "::1" : host;
}

/** Bootstrap fields whose value is the path of a file that Envoy reads. */
const FILE_KEYS = new Set([...INPUT_FILE_FIELDS, "path"]);
const NON_INPUT_FIELDS = new Set(["access_log", "accessLog", "admin", "pipe", "stats_sinks", "statsSinks"]);

/**
 * Yields the paths of all input files in a parsed bootstrap, skipping sockets and files that Envoy writes.
 *
 * @param seen The objects already visited. Without it, nested YAML aliases could take exponential time.
 */
export function* collectInputFiles(tree: unknown, seen = new Set<unknown>()): Generator<string> {
  if (checkAndMarkVisited(tree, seen)) return;
  if (Array.isArray(tree)) {
    for (const item of tree) yield* collectInputFiles(item, seen);
    return;
  }
  for (const [key, value] of Object.entries(asJsonObject(tree) ?? {})) {
    if (NON_INPUT_FIELDS.has(key)) continue;
    if (typeof value !== "string") yield* collectInputFiles(value, seen);
    else if (FILE_KEYS.has(key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`))) yield value;
  }
}

function checkAndMarkVisited(tree: unknown, seen: Set<unknown>): boolean {
  if (typeof tree !== "object" || tree === null) return false;
  const before = seen.size;
  return seen.add(tree).size === before;
}
