import assert from "node:assert/strict";
import { listenForMetrics } from "../../../lib/api/listeners/metrics_listener.ts";
import type { EnvoyScrape } from "../../../lib/observe/telemetry_source.ts";
import { freePort } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { FakeTelemetry } from "./support/fake_telemetry.ts";

Deno.test("scrapes that are blocked on Envoy leave connections free for epochd's own metrics", async () => {
  const telemetry = new FakeTelemetry();
  const envoy = Promise.withResolvers<EnvoyScrape>();
  let waiting = 0;
  telemetry.envoyMetrics = () => (waiting++, envoy.promise);
  const port = freePort();
  const times = { requestMs: 60_000, writeMs: 60_000, stallMs: 60_000, uploadMs: 60_000 };
  const limits = { ...times, connections: 8, headBytes: 8_192, bodyBytes: 0 };
  const listener = listenForMetrics({ kind: "tcp", host: "127.0.0.1", port }, telemetry, limits, () => {});
  const fetchStatus = async (path: string) => (await fetchOnce({ port }, { path, timeoutMs: 60_000 })).status;
  const scrape = () => fetchStatus("/v1/services/edge/envoy/metrics");
  try {
    await until("the metrics server is listening", () => fetchStatus("/metrics"));
    const scrapes = Array.from({ length: 6 }, scrape);
    await until("six scrapes are pending", () => waiting === 6);
    assert.deepEqual([await scrape(), await fetchStatus("/metrics")], [503, 200]);
    envoy.resolve(telemetry.envoyScrape);
    assert.deepEqual(await Promise.all(scrapes), Array(6).fill(200));
    await until("another scrape is accepted", async () => await scrape() === 200);
  } finally {
    await listener.close();
  }
});
