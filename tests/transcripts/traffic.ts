// Owns: the words of a transcript for what an Envoy has counted. Must not: know which event they belong to.

import type { TrafficCounters } from "../../lib/core/model/traffic.ts";

/** `none`, or `FLUSH REQUESTS FAILED [SLOW]`. */
export function traffic([flush, all, bad, slow]: readonly string[]): TrafficCounters | undefined {
  if (flush === "none") return undefined;
  const requests = { all: Number(all), bad: Number(bad) };
  const none = { all: 0, bad: 0 };
  return {
    flush: Number(flush),
    requests,
    ...(slow === undefined ? {} : { slowRequests: { boundMs: 250, all: Number(all), bad: Number(slow) } }),
    upstreamRequests: none,
    handshakes: none,
    upstreamConnections: none,
    failedListeners: 0,
  };
}
