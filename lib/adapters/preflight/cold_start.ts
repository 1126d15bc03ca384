/**
 * Finds the sockets that the serving Envoy has only because it has inherited them. The next cold start would fail.
 *
 * @module
 */

import { dirname, isAbsolute } from "node:path";
import type { StaticListener } from "../../core/model/sockets.ts";
import { isSocketFileAddress, parseInetAddress, toListenerAddress } from "../envoy/listener_addresses.ts";
import { BoundSockets } from "../sockets/bound_sockets.ts";
import { attemptBind } from "../system/bind_attempt.ts";
import { canWrite, CAP_NET_BIND_SERVICE, grantsLowPorts } from "../system/file_privileges.ts";
import { EADDRNOTAVAIL } from "../system/libc.ts";

/** Why a new Envoy could not bind an address. */
export interface ColdStartObstacle {
  readonly problem: string;
  readonly fix: string;
}

/** IP_FREEBIND and IP_TRANSPARENT and their IPv6 forms, as `level/name`. They allow any address. */
const NONLOCAL_OPTIONS = ["0/15", "0/19", "41/75", "41/78"];

/**
 * Returns the addresses that the Envoy's executable, as it is now, lacks the permission to bind.
 *
 * @param addresses As `queryListenerAddresses` returns them.
 * @throws If /proc does not show the two processes.
 */
export async function findMissingPermissions(
  addresses: readonly string[],
  pids: { readonly supervisor: number; readonly envoy: number },
): Promise<readonly ColdStartObstacle[]> {
  const obstacles = addresses.filter((path) =>
    isSocketFileAddress(path) && isAbsolute(path) && !canWrite(dirname(path))
  )
    .map((path) => ({
      problem: `uid ${Deno.uid()} cannot create the socket ${path}`,
      fix: `make ${dirname(path)} writable for that user`,
    }));
  const privileged = await findPrivilegedAddress(addresses);
  if (privileged === undefined) return obstacles;
  // Unlike the link `exe`, this is readable despite file capabilities. It also names what a wrapper script has run.
  const [executable = ""] = Deno.readTextFileSync(`/proc/${pids.envoy}/cmdline`).split("\0");
  if (mayBindLowPorts(pids.supervisor, executable)) return obstacles;
  return [...obstacles, {
    problem: `${executable} cannot bind ${privileged} without CAP_NET_BIND_SERVICE`,
    fix:
      `run \`setcap cap_net_bind_service=+ep ${executable}\`, or give epochd the ambient capability, which survives upgrades`,
  }];
}

/** Returns the addresses of static listeners that this machine no longer has. */
export function findMissingAddresses(listeners: readonly StaticListener[]): readonly ColdStartObstacle[] {
  const hosts = listeners
    .filter(({ options }) => !options.some(({ level, name }) => NONLOCAL_OPTIONS.includes(`${level}/${name}`)))
    .flatMap((listener) => parseInetAddress(toListenerAddress(listener))?.host ?? []);
  return [...new Set(hosts)].flatMap((host) => {
    const result = attemptBind({ protocol: "tcp", host, port: 0, reusePort: false, takesIpv4: true });
    if (result.kind !== "refused" || result.errno !== EADDRNOTAVAIL) return [];
    return {
      problem: `this machine does not have the address ${host}`,
      fix: "add it, or set freebind on its listener",
    };
  });
}

async function findPrivilegedAddress(addresses: readonly string[]): Promise<string | undefined> {
  const limit = await Deno.readTextFile("/proc/sys/net/ipv4/ip_unprivileged_port_start").then(Number, () => 1_024);
  const bound = new BoundSockets();
  for (const address of addresses) {
    const inet = parseInetAddress(address);
    if (inet === undefined || inet.port >= limit) continue;
    // Envoy also lists the listeners with `bind_to_port: false`.
    for (const protocol of ["tcp", "udp"] as const) {
      if ((await bound.findConflicts({ kind: "inet", protocol, ...inet })).some((one) => one.isExact)) return address;
    }
  }
  return undefined;
}

/** Follows the rules for execve(2) in capabilities(7). */
function mayBindLowPorts(parentPid: number, executable: string): boolean {
  const status = Deno.readTextFileSync(`/proc/${parentPid}/status`);
  const read = (field: string) => BigInt(`0x${new RegExp(`^${field}:\\s*(\\w+)`, "m").exec(status)?.[1] ?? 0}`);
  const has = (set: string) => (read(set) & BigInt(CAP_NET_BIND_SERVICE)) !== 0n;
  if (has(read("Uid") === 0n ? "CapEff" : "CapAmb")) return true;
  return has(read("NoNewPrivs") === 0n ? "CapBnd" : "CapPrm") && grantsLowPorts(executable);
}
