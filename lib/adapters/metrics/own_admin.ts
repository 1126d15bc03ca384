// Owns: a kept connection to the admin of one Envoy, and no other. Must not: know what it is asked.
// The admin's address is free for a moment in each handoff, and any user may take it.

import { readLimited } from "../../base/limited_read.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { KeptConnection } from "../http/kept_connection.ts";
import type { AdminHolder } from "../sockets/admin_holder.ts";

/** Rejects where another process listens there. `pid`: see `AdminHolder`. */
export async function openAdmin(
  holders: AdminHolder,
  admin: AdminAddress,
  pid: number | undefined,
): Promise<KeptConnection> {
  const check = async () => {
    const holder = await holders.look(admin, pid);
    if (holder.kind === "other") throw new Error(holder.detail);
  };
  await check();
  const connection = await KeptConnection.open(admin);
  try {
    await check();
    return connection;
  } catch (error) {
    connection.close();
    throw error;
  }
}

/** As for every other request to the admin, except scrapes. */
const MAX_BODY_BYTES = 8_388_608;

export function readText(connection: KeptConnection, target: string, silenceMs: number): Promise<string> {
  return readLimited(connection.get(target, silenceMs), MAX_BODY_BYTES);
}
