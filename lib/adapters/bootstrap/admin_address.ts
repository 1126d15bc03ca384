/**
 * Moves each Envoy's admin to a private socket, and gives an admin address to a bootstrap that has none.
 *
 * @module
 */

import { join } from "node:path";
import { readTextSync } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { findFlagValue, groupArgsIntoFlags } from "../../config/rules/envoy_args.ts";
import type { AdminAddress, Plan } from "../../core/model/epoch.ts";
import { formatHostPort } from "../../base/address.ts";
import { MAX_SOCKET_PATH_BYTES } from "./static_addresses.ts";
import { mergeAdminAddressIntoArgs } from "./config_yaml.ts";

const ADDRESS_PATH_FLAG = "--admin-address-path";

/**
 * Returns the socket path for the admin that epochd adds. It is in the state directory unless that path is too long.
 * The fallback is next to Envoy's shared memory, which all supervisors of a base id can reach.
 */
export function getAddedAdminPath(stateDir: string, baseId: number): string {
  const path = join(stateDir, `admin-${baseId}.sock`);
  return new TextEncoder().encode(path).length <= MAX_SOCKET_PATH_BYTES ? path : `/dev/shm/epochd_admin_${baseId}.sock`;
}

/** Returns the address at which to connect to a TCP listener. A wildcard host becomes a loopback address. */
export function toConnectableAddress(host: string, port: number): AdminAddress {
  if (host === "0.0.0.0") return { kind: "tcp", host: "127.0.0.1", port };
  if (!/^[0:]*:[0:]*$/.test(host)) return { kind: "tcp", host, port };
  return { kind: "tcp", host: hasIpv6Loopback() ? "::1" : "127.0.0.1", port };
}

/** Whether ::1 exists. In many containers it does not, and `::` is then only reachable through `ipv4_compat`. */
function hasIpv6Loopback(): boolean {
  return /^0{31}1 /m.test(readTextOrEmpty("/proc/net/if_inet6"));
}

/** Returns the user's Envoy arguments for a plan, with the admin moved to the private socket at `path`. */
export function buildPrivateAdminArgs(userArgs: readonly string[], plan: Plan, path: string): readonly string[] {
  const dropped = plan.derivedBootstrapPath === undefined ? [ADDRESS_PATH_FLAG] : [ADDRESS_PATH_FLAG, "--config-yaml"];
  const kept = groupArgsIntoFlags(userArgs).flatMap(({ flag, items }) => dropped.includes(flag) ? [] : items);
  // Without the exemption, clients that fill Envoy's global connection limit would lock epochd out.
  return mergeAdminAddressIntoArgs(kept, { pipe: { path, mode: 0o600 } }, { ignore_global_conn_limit: true });
}

/**
 * Writes the admin address to the file that the user has named with `--admin-address-path`, as Envoy would. Resolves to
 * an error message on failure.
 *
 * @param port The bound port, if it is known.
 */
export async function writeAdminAddressFile(
  userArgs: readonly string[],
  { sockets }: Plan,
  port: number | undefined,
): Promise<string | undefined> {
  const path = findFlagValue(userArgs, ADDRESS_PATH_FLAG);
  if (!path || sockets === undefined) return undefined;
  const { admin } = sockets;
  const text = admin.kind === "unix" ? admin.path : formatHostPort(admin.host, port ?? admin.port);
  return await Deno.writeTextFile(resolveFromStartDirectory(path), text)
    .then(() => undefined, (error) => `write ${path}: ${describeError(error)}`);
}

function readTextOrEmpty(path: string): string {
  try {
    return readTextSync(path);
  } catch {
    return "";
  }
}
