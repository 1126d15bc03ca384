/**
 * Learns each epoch's admin address from Envoy itself, and gives an admin to a bootstrap that has none.
 *
 * @module
 */

import { join } from "node:path";
import { readTextSync } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { findFlagValue, replaceFlagValue } from "../../config/rules/envoy_args.ts";
import type { AdminAddress, Plan } from "../../core/model/epoch.ts";
import { parseListenAddress } from "../../settings/address.ts";
import { mergeAdminAddressIntoArgs } from "./config_yaml.ts";

/** The longest path of a unix socket. */
const MAX_SOCKET_PATH_BYTES = 107;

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

/** Parses what Envoy writes to `--admin-address-path`: `HOST:PORT`, `[IPV6]:PORT`, a path, or `@NAME`. */
function parseReportedAddress(text: string): AdminAddress | undefined {
  if (text === "") return undefined;
  const tcp = /^[\d.]+:|^\[/.test(text) ? parseListenAddress(text) : undefined;
  return tcp === undefined ? { kind: "unix", path: text } : toConnectableAddress(tcp.host, tcp.port);
}

/** The admin-related arguments of one Envoy, and access to the address that it reports. */
export interface AdminSetup {
  /** The user's Envoy arguments, with epochd's `--admin-address-path` and any change to the admin address. */
  readonly userArgs: readonly string[];
  /** Returns the address that this Envoy's admin has bound, or undefined if it has not reported one yet. */
  readonly readAddress: () => AdminAddress | undefined;
}

/**
 * The files `admin-address-BASEID.EPOCH` in the state directory. Envoy writes one through `--admin-address-path` after
 * it has closed its parent's admin and bound its own, and before it serves a request (1.38 to 1.40).
 */
export class AdminAddressFiles {
  readonly #prefix: string;
  #hasSpawned = false;

  /** @param onCopyFailed Called if the file that the user named with `--admin-address-path` cannot be written. */
  constructor(
    private readonly stateDir: string,
    baseId: number,
    private readonly onCopyFailed: (problem: string) => void = () => {},
  ) {
    this.#prefix = `admin-address-${baseId}.`;
  }

  /**
   * Prepares the start of an epoch, and removes all files except its predecessor's. Envoy accepts
   * `--admin-address-path` only once, so the user's file is written by epochd, as a copy.
   */
  prepareEpoch(epoch: number, plan: Plan, userArgs: readonly string[]): AdminSetup {
    const copyPath = findFlagValue(userArgs, "--admin-address-path");
    // At the first start, any file is left over from an earlier run.
    const previous = epoch > 0 || this.#hasSpawned ? this.readNewest()?.admin : undefined;
    this.#hasSpawned = true;
    for (const other of this.#listEpochs()) if (other !== epoch - 1) removeIfPossible(this.#getPath(other));
    let args = replaceFlagValue(userArgs, "--admin-address-path", this.#getPath(epoch));
    if (plan.adminKind === "added" && plan.admin.kind === "unix") {
      args = mergeAdminAddressIntoArgs(args, { pipe: { path: plan.admin.path, mode: 0o600 } });
    }
    // A launcher reads the port from its file only once.
    if (plan.adminKind === "any_port" && copyPath !== undefined && previous?.kind === "tcp") {
      args = mergeAdminAddressIntoArgs(args, { socket_address: { port_value: previous.port } });
    }
    let address: AdminAddress | undefined;
    const readAddress = () => {
      if (address !== undefined) return address;
      const text = readTextOrEmpty(this.#getPath(epoch));
      address = parseReportedAddress(text);
      if (address !== undefined && copyPath) {
        Deno.writeTextFile(resolveFromStartDirectory(copyPath), text)
          .catch((error) => this.onCopyFailed(`write ${copyPath}: ${describeError(error)}`));
      }
      return address;
    };
    return { userArgs: args, readAddress };
  }

  /**
   * Returns the last epoch that has bound its admin, under any supervisor of this state directory. No older epoch
   * accepts admin connections. `admin` is undefined if the file is empty, as on a full disk.
   */
  readNewest(): { readonly epoch: number; readonly admin: AdminAddress | undefined } | undefined {
    const epoch = Math.max(-1, ...this.#listEpochs());
    return epoch < 0 ? undefined : { epoch, admin: parseReportedAddress(readTextOrEmpty(this.#getPath(epoch))) };
  }

  #listEpochs(): readonly number[] {
    try {
      return [...Deno.readDirSync(this.stateDir)]
        .filter(({ name }) => name.startsWith(this.#prefix))
        .map(({ name }) => Number(name.slice(this.#prefix.length)))
        .filter(Number.isInteger);
    } catch {
      return [];
    }
  }

  #getPath(epoch: number): string {
    return join(this.stateDir, `${this.#prefix}${epoch}`);
  }
}

function readTextOrEmpty(path: string): string {
  try {
    return readTextSync(path);
  } catch {
    return "";
  }
}

function removeIfPossible(path: string): void {
  try {
    Deno.removeSync(path);
  } catch {
    // Another supervisor has removed it.
  }
}
