import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import type { DrainingStatus } from "../../core/status/status.ts";
import type { EnvoyEndpoint } from "../../runtime/service/ports.ts";
import type { EnvoyStats } from "./envoy_stats.ts";

/**
 * Returns the active connections of the serving Envoy and the draining ones and, as `draining`, those of the latter.
 * Returns undefined if the serving Envoy's own connections are unknown.
 */
export async function queryActiveAndDrainingConnections(
  stats: EnvoyStats,
  serving: EnvoyEndpoint,
  epochs: readonly DrainingStatus[],
): Promise<ConnectionCount | undefined> {
  const active = await stats.countActiveConnections(serving);
  if (active === undefined) return undefined;
  if (epochs.some(({ connections }) => connections === undefined)) return { active: active.count };
  const draining = epochs.reduce((sum, { connections = 0 }) => sum + connections, 0);
  return { active: active.count + (active.includesPredecessor ? 0 : draining), draining };
}
