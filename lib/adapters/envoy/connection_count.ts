/**
 * Counts the open connections of the serving Envoy and of its draining predecessor.
 *
 * @module
 */

import type { RemainingConnections } from "../../core/model/event.ts";
import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import type { EnvoyEndpoint } from "../../runtime/service/ports.ts";
import type { IdlePredecessorDetector } from "../metrics/idle_predecessor.ts";
import type { StaleConnectionCounter } from "../metrics/stale_count.ts";
import { readAcceptedSockets, readListenerPresence } from "../sockets/listening_sockets.ts";
import type { EnvoyStats } from "../stats/envoy_stats.ts";
import { buildGaugesUrl } from "./admin.ts";

/**
 * `server.parent_connections` is the parent's share of a hot restart child's listener gauges. It is updated at each
 * stats flush, starting when the child is LIVE, and keeps its value after the parent exits until the next flush (Envoy
 * 1.38.3 to 1.40.0). `server.uptime` tells which flush the count is from.
 */
const PARENT_GAUGES_URL = buildGaugesUrl("^server\\.(parent_connections|uptime)$");

/**
 * Returns the active connections of an Envoy and its predecessor and, as `draining`, those of its current or most
 * recent predecessor. Returns undefined if the Envoy's own connections are unknown.
 *
 * @param predecessor The draining Envoy, if this supervisor started it.
 * @param staleCount Connections of an exited epoch that Envoy still counts as the predecessor's; see
 *   `StaleConnectionCounter`.
 */
export async function queryActiveAndDrainingConnections(
  stats: EnvoyStats,
  serving: EnvoyEndpoint,
  predecessor?: EnvoyEndpoint,
  staleCount = 0,
): Promise<ConnectionCount | undefined> {
  const active = await stats.countActiveConnections(serving);
  if (active === undefined) return undefined;
  const reported = (await stats.fetchStats(serving, PARENT_GAUGES_URL))?.get("server.parent_connections");
  const draining = reported === undefined
    ? predecessor && await stats.countSockets(predecessor)
    : Math.max(0, reported - staleCount);
  if (draining === undefined) return { active: active.count };
  // Envoy's gauge outlives the predecessor, so it is added only while one is known to run.
  const isAdded = !active.includesPredecessor && predecessor !== undefined;
  return { active: active.count + (isAdded ? draining : 0), draining };
}

/**
 * Reports whether the draining predecessor still listens and how many connections it holds. If the successor's gauges
 * are hidden, the kernel alone counts them.
 *
 * The listeners are read before the stats, so any later stats flush is also later than the listener check. Accepted
 * sockets are counted only if Envoy reports no connections, because that reads the socket table of the whole machine.
 */
export async function readPredecessorConnections(
  stats: EnvoyStats,
  { pid, admin }: EnvoyEndpoint & { readonly pid: number },
  successor: EnvoyEndpoint,
  hasStoppedListening: boolean,
  idleDetector: IdlePredecessorDetector,
  staleCounter: StaleConnectionCounter,
): Promise<RemainingConnections | undefined> {
  const listening = hasStoppedListening ? { admin: false, traffic: false } : await readListenerPresence(pid, admin);
  const staleCount = await staleCounter.countExitedGrandparentConnections((epoch) => epoch.pid === pid);
  const gauges = await stats.fetchStats(successor, PARENT_GAUGES_URL);
  if (listening === undefined || gauges === undefined) return undefined;
  const listens = listening.admin || listening.traffic;
  const [reported, flush] = [gauges.get("server.parent_connections"), gauges.get("server.uptime")];
  if (reported === undefined || flush === undefined) {
    const sockets = await stats.countSockets({ pid, admin });
    return sockets === undefined ? undefined : { listens, sockets };
  }
  const connections = Math.max(0, reported - staleCount);
  const sockets = connections === 0 ? (await readAcceptedSockets(pid, admin))?.count : connections;
  if (sockets === undefined) return undefined;
  const isIdle = !listens && sockets === 0 && await idleDetector.isIdle(pid);
  return { connections, flush, listens, sockets, ...(isIdle ? { isIdle } : {}) };
}
