/**
 * Counts the open connections of the serving Envoy and of its draining predecessor.
 *
 * @module
 */

import type { AdminAddress } from "../../core/model/epoch.ts";
import type { RemainingConnections } from "../../core/model/event.ts";
import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import type { EnvoyEndpoint } from "../../runtime/service/ports.ts";
import type { IdlePredecessorDetector } from "../metrics/idle_predecessor.ts";
import type { StaleConnectionCounter } from "../metrics/stale_count.ts";
import { countAcceptedConnections, readListenerPresence } from "../sockets/listening_sockets.ts";
import { buildGaugesUrl, type EnvoyAdmin, parseStats, sumConnections } from "./admin.ts";

/**
 * The gauges needed to count connections. A hot restart child's listener gauges include its parent's connections, and
 * `server.parent_connections` is the parent's share. Both are updated at each stats flush, starting when the child is
 * LIVE, and keep their value after the parent exits until the next flush (Envoy 1.38.3 to 1.40.0).
 */
const CONNECTION_GAUGES = "^(server\\.parent_connections|listener\\..*\\.downstream_cx_active)$";

/**
 * Returns an Envoy's active connections and, as `draining`, those of its current or most recent predecessor. Returns
 * undefined if the admin request fails.
 *
 * @param staleCount Connections of an exited epoch that Envoy still counts as the predecessor's; see `StaleConnectionCounter`.
 */
export async function queryActiveAndDrainingConnections(
  envoy: EnvoyAdmin,
  admin: AdminAddress,
  pid: number | undefined,
  staleCount = 0,
): Promise<ConnectionCount | undefined> {
  const reply = await envoy.request(admin, pid, "GET", buildGaugesUrl(CONNECTION_GAUGES));
  const stats = reply.kind === "reply" && reply.status === 200 ? parseStats(reply.body) : undefined;
  if (stats === undefined) return undefined;
  const draining = stats.get("server.parent_connections");
  const { active } = sumConnections(stats);
  return draining === undefined ? { active } : { active, draining: Math.max(0, draining - staleCount) };
}

/**
 * Envoy updates both gauges only at a stats flush (1.40.0), so `server.uptime` tells which flush the connection count
 * is from.
 */
const FLUSH_GAUGES = "^server\\.(parent_connections|uptime)$";

/**
 * Reports whether the draining predecessor `pid` still listens and how many connections it holds.
 *
 * The listeners are read before the stats, so any later stats flush is also later than the listener check. Accepted
 * sockets are counted only if Envoy reports no connections, because that reads the socket table of the whole machine.
 */
export async function readPredecessorConnections(
  envoy: EnvoyAdmin,
  { pid, admin }: EnvoyEndpoint & { readonly pid: number },
  successor: EnvoyEndpoint,
  hasStoppedListening: boolean,
  idleDetector: IdlePredecessorDetector,
  staleCounter: StaleConnectionCounter,
): Promise<RemainingConnections | undefined> {
  const listening = hasStoppedListening ? { admin: false, traffic: false } : await readListenerPresence(pid, admin);
  const last = await readParentConnectionsGauge(
    envoy,
    successor,
    await staleCounter.countExitedGrandparentConnections((epoch) => epoch.pid === pid),
  );
  const sockets = last?.connections === 0 ? await countAcceptedConnections(pid, admin) : last?.connections;
  if (listening === undefined || last === undefined || sockets === undefined) return undefined;
  const listens = listening.admin || listening.traffic;
  const isIdle = !listens && sockets === 0 && await idleDetector.isIdle(pid);
  return { ...last, listens, sockets, ...(isIdle ? { isIdle } : {}) };
}

async function readParentConnectionsGauge(
  envoy: EnvoyAdmin,
  { admin, pid }: EnvoyEndpoint,
  staleConnectionCount: number,
): Promise<Pick<RemainingConnections, "connections" | "flush"> | undefined> {
  const reply = await envoy.request(admin, pid, "GET", buildGaugesUrl(FLUSH_GAUGES));
  const stats = reply.kind === "reply" && reply.status === 200 ? parseStats(reply.body) : undefined;
  const [connections, flush] = [stats?.get("server.parent_connections"), stats?.get("server.uptime")];
  if (connections === undefined || flush === undefined) return undefined;
  return { connections: Math.max(0, connections - staleConnectionCount), flush };
}
