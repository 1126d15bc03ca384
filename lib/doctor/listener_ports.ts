import { inlineFileResources } from "../adapters/preflight/file_resources.ts";
import { parseConfigFile, readResourceFile } from "../adapters/bootstrap/resource_files.ts";
import { bindsToPort } from "../adapters/bootstrap/static_addresses.ts";
import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../base/proto_json.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import { type CheckedService, type CheckResult, ok, tryReadText, unknown, warn } from "./check.ts";

/**
 * Warns about listeners on port 0. A successor asks its parent for a socket by the configured address, which matches
 * none, so it gets a new port from the kernel (measured on 1.38 to 1.40).
 */
export function checkListenerPortsAreFixed({ config: { envoyConfig, envoyArgs } }: CheckedService): CheckResult {
  const bootstrap = parseConfigFile(tryReadText(envoyConfig) ?? "", envoyConfig);
  const configYaml = parseConfigFile(findFlagValue(envoyArgs, "--config-yaml") || "{}", ".yaml");
  if (bootstrap === undefined || configYaml === undefined) {
    return unknown(`cannot read or parse ${envoyConfig}; see the preflight check`);
  }
  const inlined = inlineFileResources(bootstrap, configYaml, readResourceFile);
  const names = asObjectList(asJsonObject(inlined.bootstrap.static_resources)?.listeners)
    .filter((listener) => bindsToPort(listener) && hasPortZero(listener))
    .map(({ name }) => name ? `listener ${name}` : "an unnamed listener");
  if (names.length > 0) {
    return warn(
      `port 0 in ${names.join(", ")}: the port changes at each handoff, and the old one then refuses connections`,
      "set a fixed port_value",
    );
  }
  return ok(`no listener is on port 0${inlined.hasAllListeners ? "" : "; listeners from LDS were not checked"}`);
}

function hasPortZero(listener: JsonObject): boolean {
  return [listener, ...asObjectList(getProtoField(listener, "additional_addresses"))].some(({ address }) => {
    const socket = asJsonObject(getProtoField(asJsonObject(address), "socket_address"));
    return Number(getProtoField(socket, "port_value")) === 0;
  });
}
