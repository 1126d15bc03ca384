// Owns: how many connections an Envoy and the parent that it drains hold. Must not: keep connections, or judge.

import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Held } from "../../core/model/event.ts";
import type { ConnectionCount } from "../../observe/observed.ts";
import type { AskedEnvoy } from "../../runtime/service/ports.ts";
import type { IdleWitness } from "../metrics/idle_witness.ts";
import type { StaleCount } from "../metrics/stale_count.ts";
import { countAccepted, readListening } from "../sockets/listening_sockets.ts";
import { type EnvoyAdmin, gaugesTarget, parseStats, sumConnections } from "./admin.ts";

/**
 * A child's gauges hold its parent's as well, and `server.parent_connections` is the parent's part of them: both as of the last flush of
 * statistics, the first of which comes with LIVE. Once the parent has ended the number stays until the next flush (1.38.3 to 1.40.0).
 */
const FILTER = "^(server\\.parent_connections|listener\\..*\\.downstream_cx_active)$";

/** `draining` is the number of whatever parent there is, or was last. `staleCount`: see `StaleCount`. */
export async function countConnections(
  envoy: EnvoyAdmin,
  admin: AdminAddress,
  pid: number | undefined,
  staleCount = 0,
): Promise<ConnectionCount | undefined> {
  const reply = await envoy.ask(admin, pid, "GET", gaugesTarget(FILTER));
  const stats = reply.kind === "reply" && reply.status === 200 ? parseStats(reply.body) : undefined;
  if (stats === undefined) return undefined;
  const draining = stats.get("server.parent_connections");
  const { active } = sumConnections(stats);
  return draining === undefined ? { active } : { active, draining: Math.max(0, draining - staleCount) };
}

/** Both are set at a flush alone (1.40.0). */
const LAST_FLUSH = "^server\\.(parent_connections|uptime)$";

/**
 * In this order: a flush that is newer than the one found here comes after the look at what listens. Accepted sockets are looked for only
 * where Envoy knows of no connection: their table has those of all processes.
 */
export async function readHeld(
  envoy: EnvoyAdmin,
  { pid, admin }: AskedEnvoy & { readonly pid: number },
  successor: AskedEnvoy,
  isDeaf: boolean,
  witness: IdleWitness,
  stale: StaleCount,
): Promise<Held | undefined> {
  const listening = isDeaf ? { admin: false, traffic: false } : await readListening(pid, admin);
  const last = await lastFlush(envoy, successor, await stale.of((epoch) => epoch.pid === pid));
  const sockets = last?.connections === 0 ? await countAccepted(pid, admin) : last?.connections;
  if (listening === undefined || last === undefined || sockets === undefined) return undefined;
  const listens = listening.admin || listening.traffic;
  const isIdle = !listens && sockets === 0 && await witness.isIdle(pid);
  return { ...last, listens, sockets, ...(isIdle ? { isIdle } : {}) };
}

async function lastFlush(
  envoy: EnvoyAdmin,
  { admin, pid }: AskedEnvoy,
  staleCount: number,
): Promise<Pick<Held, "connections" | "flush"> | undefined> {
  const reply = await envoy.ask(admin, pid, "GET", gaugesTarget(LAST_FLUSH));
  const stats = reply.kind === "reply" && reply.status === 200 ? parseStats(reply.body) : undefined;
  const [connections, flush] = [stats?.get("server.parent_connections"), stats?.get("server.uptime")];
  if (connections === undefined || flush === undefined) return undefined;
  return { connections: Math.max(0, connections - staleCount), flush };
}
