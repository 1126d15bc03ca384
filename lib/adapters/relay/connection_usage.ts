import type { EpochUsage } from "../../core/model/draining.ts";
import type { StatsReply } from "./protocol.ts";

/** Counts the accepted sockets that are still in a listener filter, which Envoy does not count as connections. */
const PENDING_SOCKETS = /^listener\.(?!admin\.).*\.downstream_pre_cx_active$/;
const HTTP_CONNECTIONS = /^(http\.(?!admin\.).*)\.downstream_cx_active$/;
/** The connections of internal listeners, whose clients are Envoy's own connection pools. */
const INTERNAL_CONNECTIONS = /^listener\.envoy_internal_(?!.*\.worker_\d+\.).*\.downstream_cx_active$/;
/** Not zero while Envoy has bytes for an upstream, even if the client that sent them has gone. */
const UPSTREAM_BYTES = /^(tcp\..*\.upstream_flush_active|cluster\..*\.upstream_cx_tx_bytes_buffered)$/;

/**
 * Counts a draining epoch's connections. One is idle only if the gauges of its HTTP connection manager show that; so
 * with hidden statistics all are busy, as TCP proxy connections always are.
 */
export function countConnections(
  { numConnections, gauges, counterDeltas }: StatsReply,
): Pick<EpochUsage, "connections" | "busyConnections"> {
  const read = (name: string) => gauges.has(name) ? Number(gauges.get(name)!.value) : undefined;
  let [connections, idle, internal, flushing] = [Number(numConnections), 0, 0, 0];
  for (const [name, { value }] of gauges) {
    if (PENDING_SOCKETS.test(name)) connections += Number(value);
    if (INTERNAL_CONNECTIONS.test(name)) internal += Number(value);
    if (UPSTREAM_BYTES.test(name) && value > 0n) flushing = 1;
    const scope = HTTP_CONNECTIONS.exec(name)?.[1];
    if (scope === undefined) continue;
    // A request is no longer active once its response is buffered, although a slow client is still reading it. An
    // HTTP/2 client sends WINDOW_UPDATEs until it has read everything, and would get a reset in return.
    const isTransferring = (read(`${scope}.downstream_cx_tx_bytes_buffered`) ?? 0) > 0 ||
      counterDeltas.has(`${scope}.downstream_cx_rx_bytes_total`);
    const requests = read(`${scope}.downstream_rq_active`) ?? Infinity;
    idle += Math.max(0, Number(value) - Math.max(requests, isTransferring ? 1 : 0));
  }
  // The gauges and `numConnections` are not read at the same moment.
  const ofClients = connections >= internal ? connections - internal : connections;
  const busy = Math.min(ofClients, connections >= idle ? connections - idle : connections);
  return { connections: Math.max(ofClients, flushing), busyConnections: Math.max(busy, flushing) };
}

/** Whether the reply counts the sockets in listener filters. It does not if those gauges are hidden or unused. */
export function countsPendingSockets({ gauges }: StatsReply): boolean {
  return gauges.keys().some((name) => PENDING_SOCKETS.test(name));
}
