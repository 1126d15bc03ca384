import type { EpochUsage } from "../../core/model/draining.ts";
import type { StatsReply } from "./protocol.ts";

/** Counts the accepted sockets that are still in a listener filter, which Envoy does not count as connections. */
const PENDING_SOCKETS = /^listener\.(?!admin\.).*\.downstream_pre_cx_active$/;
const HTTP_CONNECTIONS = /^(http\.(?!admin\.).*)\.downstream_cx_active$/;

/**
 * Counts a draining epoch's connections. One is idle only if the gauges of its HTTP connection manager show that; so
 * with hidden statistics all are busy, as TCP proxy connections always are.
 */
export function countConnections(
  { numConnections, gauges }: StatsReply,
): Pick<EpochUsage, "connections" | "busyConnections"> {
  const read = (name: string) => gauges.has(name) ? Number(gauges.get(name)!.value) : undefined;
  let [connections, idle] = [Number(numConnections), 0];
  for (const [name, { value }] of gauges) {
    if (PENDING_SOCKETS.test(name)) connections += Number(value);
    const scope = HTTP_CONNECTIONS.exec(name)?.[1];
    if (scope === undefined) continue;
    // A request is no longer active once its response is buffered, although a slow client is still reading it.
    const isWriting = (read(`${scope}.downstream_cx_tx_bytes_buffered`) ?? 0) > 0;
    const requests = read(`${scope}.downstream_rq_active`) ?? Infinity;
    idle += Math.max(0, Number(value) - Math.max(requests, isWriting ? 1 : 0));
  }
  // The gauges and `numConnections` are not read at the same moment.
  return { connections, busyConnections: connections >= idle ? connections - idle : connections };
}

/** Whether the reply counts the sockets in listener filters. It does not if those gauges are hidden or unused. */
export function countsPendingSockets({ gauges }: StatsReply): boolean {
  return gauges.keys().some((name) => PENDING_SOCKETS.test(name));
}
