/**
 * Checks which user listens on the admin address of an Envoy that epochd did not start. Such an Envoy releases the
 * address at each hot restart (1.38 to 1.40), so any local user could bind it and send fake responses.
 *
 * @module
 */

import type { AdminAddress } from "../../core/model/epoch.ts";
import { readTcpListeners, selectListenersForHost } from "./socket_tables.ts";

/**
 * Describes the owner of the admin socket if that is none of `uids`. Returns undefined if it is one of them, if nothing
 * listens, or if the kernel does not show the owner, as for an abstract socket.
 */
export async function findUntrustedAdminOwner(
  admin: AdminAddress,
  uids: readonly number[],
  netDir = "/proc/net",
): Promise<string | undefined> {
  const owners = await listOwners(admin, netDir).catch(() => []);
  const other = owners.find((uid) => !uids.includes(uid));
  if (other === undefined) return undefined;
  return `the admin address belongs to uid ${other}, but Envoy runs as uid ${uids.join(" or ")}`;
}

async function listOwners(admin: AdminAddress, netDir: string): Promise<readonly number[]> {
  if (admin.kind === "unix") {
    // Another user's symlink could lead to a trusted socket now, and to a different one later.
    return admin.path.startsWith("@") ? [] : [Deno.lstatSync(admin.path).uid!, Deno.statSync(admin.path).uid!];
  }
  const rows = [
    ...await readTcpListeners(netDir, "tcp", admin.port) ?? [],
    ...await readTcpListeners(netDir, "tcp6", admin.port) ?? [],
  ];
  return selectListenersForHost(admin.host, rows).map(({ uid }) => uid);
}
