import { inlineFileResources } from "../adapters/preflight/file_resources.ts";
import { parseConfigFile, readResourceFile } from "../adapters/bootstrap/resource_files.ts";
import { bindsToPort } from "../adapters/bootstrap/static_addresses.ts";
import { listSocketInodes } from "../adapters/sockets/listening_sockets.ts";
import { describeError } from "../base/errors.ts";
import {
  asJsonObject,
  asObjectList,
  getProtoBool,
  getProtoField,
  isProtoEnum,
  type JsonObject,
} from "../base/proto_json.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import { type CheckedService, type CheckResult, ok, tryReadText, unknown, warn } from "./check.ts";

/**
 * Warns about listeners on port 0. A successor asks its parent for a socket by the configured address, which matches
 * none, so it gets a new port from the kernel (measured on 1.38 to 1.40).
 */
export function checkListenerPortsAreFixed({ config }: CheckedService): CheckResult {
  const found = readListeners(config);
  if ("verdict" in found) return found;
  const names = found.listeners.filter(hasPortZero).map(nameListener);
  if (names.length > 0) {
    return warn(
      `port 0 in ${names.join(", ")}: the port changes at each handoff, and the old one then refuses connections`,
      "set a fixed port_value",
    );
  }
  return ok(`no listener is on port 0${found.caveat}`);
}

/** Reports the listeners whose accept queue the watchdog cannot read. A hang that affects only those goes unnoticed. */
export function checkListenersAreWatched({ config, serving, root }: CheckedService): CheckResult {
  const found = readListeners(config);
  if ("verdict" in found) return found;
  try {
    if (serving !== undefined) listSocketInodes(`${root}/proc/${serving.pid}/fd`);
  } catch (error) {
    return unknown(`cannot read Envoy's sockets; if epochd cannot either, none is watched: ${describeError(error)}`);
  }
  const unwatched = found.listeners.flatMap((listener) => {
    const why = describeUnreadableQueue(listener);
    return why === undefined ? [] : `${nameListener(listener)} (${why})`;
  });
  if (unwatched.length > 0) return unknown(`not watched for blocked workers: ${unwatched.join(", ")}${found.caveat}`);
  return ok(`the accept queues of TCP listeners are watched${found.caveat}`);
}

function describeUnreadableQueue(listener: JsonObject): string | undefined {
  const sockets = listSocketAddresses(listener);
  if (sockets.includes(undefined)) return "unix socket";
  if (sockets.some((socket) => isProtoEnum(socket?.protocol, "UDP", 1))) return "UDP";
  if (sockets.some((socket) => getProtoField(socket, "network_namespace_filepath"))) return "another network namespace";
  return getProtoBool(listener, "transparent") ? "transparent" : undefined;
}

/** Returns the listeners of the bootstrap and its xDS files that bind an address. */
function readListeners(
  { envoyConfig, envoyArgs }: CheckedService["config"],
): { readonly listeners: readonly JsonObject[]; readonly caveat: string } | CheckResult {
  const bootstrap = parseConfigFile(tryReadText(envoyConfig) ?? "", envoyConfig);
  const configYaml = parseConfigFile(findFlagValue(envoyArgs, "--config-yaml") || "{}", ".yaml");
  if (bootstrap === undefined || configYaml === undefined) {
    return unknown(`cannot read or parse ${envoyConfig}; see the preflight check`);
  }
  const inlined = inlineFileResources(bootstrap, configYaml, readResourceFile);
  return {
    listeners: asObjectList(asJsonObject(inlined.bootstrap.static_resources)?.listeners).filter(bindsToPort),
    caveat: inlined.hasAllListeners ? "" : "; listeners from LDS were not checked",
  };
}

function nameListener({ name }: JsonObject): string {
  return name ? `listener ${name}` : "an unnamed listener";
}

function hasPortZero(listener: JsonObject): boolean {
  return listSocketAddresses(listener).some((socket) => Number(getProtoField(socket, "port_value")) === 0);
}

/** Returns undefined in place of a pipe. */
function listSocketAddresses(listener: JsonObject): readonly (JsonObject | undefined)[] {
  return [listener, ...asObjectList(getProtoField(listener, "additional_addresses"))]
    .map(({ address }) => asJsonObject(getProtoField(asJsonObject(address), "socket_address")));
}
