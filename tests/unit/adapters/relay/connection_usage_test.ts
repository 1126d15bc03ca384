import assert from "node:assert/strict";
import { countConnections, countsPendingSockets } from "../../../../lib/adapters/relay/connection_usage.ts";
import { makeReply } from "./stats_replies.ts";

const http = (prefix: string, connections: number, requests: number, bufferedBytes = 0) => ({
  [`http.${prefix}.downstream_cx_active`]: connections,
  [`http.${prefix}.downstream_rq_active`]: requests,
  [`http.${prefix}.downstream_cx_tx_bytes_buffered`]: bufferedBytes,
});

/** Each case has Envoy's own count, its gauges, and the expected numbers of connections and of busy ones. */
const CASES: Record<string, [number, Record<string, number>, number, number]> = {
  "keep-alive connections without a request are idle": [5, http("a", 5, 2), 5, 2],
  "a connection with several streams is one busy connection": [1, http("a", 1, 9), 1, 1],
  "streams on one listener do not make another's connections busy": [
    3,
    { ...http("a", 1, 9), ...http("b", 2, 0) },
    3,
    1,
  ],
  "a connection whose client is still reading a response is busy": [2, http("a", 2, 0, 4_096), 2, 1],
  "a TCP proxy connection is busy": [3, http("a", 2, 0), 3, 1],
  "an admin connection does not make another look idle": [1, http("admin", 1, 0), 1, 1],
  "with hidden statistics every connection is busy": [2, {}, 2, 2],
  "with a hidden request gauge every connection is busy": [2, { "http.a.downstream_cx_active": 2 }, 2, 2],
  "gauges that exceed Envoy's own count are not trusted": [1, http("a", 2, 0), 1, 1],
  "bytes for an upstream count although their client has gone": [0, { "tcp.a.upstream_flush_active": 1 }, 1, 1],
  "a pooled connection to an internal listener does not count": [
    1,
    {
      "listener.envoy_internal_a.downstream_cx_active": 1,
      "listener.envoy_internal_a.worker_0.downstream_cx_active": 1,
    },
    0,
    0,
  ],
  "a socket in a listener filter is a busy connection": [0, { "listener.a.downstream_pre_cx_active": 1 }, 1, 1],
};

for (const [name, [reported, gauges, connections, busyConnections]] of Object.entries(CASES)) {
  Deno.test(name, () => {
    assert.deepEqual(countConnections(makeReply({ connections: reported, gauges })), { connections, busyConnections });
  });
}

Deno.test("only a traffic listener's gauge shows that sockets in listener filters are counted", () => {
  const counts = (listener: string) =>
    countsPendingSockets(makeReply({ gauges: { [`listener.${listener}.downstream_pre_cx_active`]: 0 } }));
  assert.deepEqual([counts("0.0.0.0_80"), counts("admin")], [true, false]);
});
