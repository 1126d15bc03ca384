import type { TrafficCounters } from "../../lib/core/model/traffic.ts";

/** Parses Envoy's traffic counters from a transcript line: either `none` or `FLUSH REQUESTS FAILED [SLOW]`. */
export function parseTraffic([flush, all, bad, slow]: readonly string[]): TrafficCounters | undefined {
  if (flush === "none") return undefined;
  const requests = { all: Number(all), bad: Number(bad) };
  const none = { all: 0, bad: 0 };
  return {
    flush: Number(flush),
    requests,
    slowRequests: slow === undefined ? undefined : { boundMs: 250, all: Number(all), bad: Number(slow) },
    upstreamRequests: none,
    handshakes: none,
    upstreamConnections: none,
    failedListeners: 0,
  };
}
