/**
 * Tests the scrapes of Envoy's metrics through epochd.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parseExposition } from "../../../bench/continuity/exposition.ts";
import { REQUESTS } from "../../../bench/continuity/run.ts";
import { fetchOnce, type Target } from "../../support/traffic/http_client.ts";
import { freePort } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { createFixture } from "../fixture.ts";

const EPOCH = "envoy_server_hot_restart_epoch{}";

/** Scrapes Envoy's metrics through epochd and returns the value of each series. */
async function scrapeMetrics(target: Target): Promise<ReadonlyMap<string, number>> {
  const { status, body } = await fetchOnce(target, { path: "/v1/services/envoy/envoy/metrics" });
  assert.equal(status, 200, body);
  return parseExposition(body);
}

Deno.test("scrapes return the serving epoch's metrics while a successor starts, after it dies and after a handoff", async () => {
  await using controlPlane = startBlackHole(freePort());
  await using fixture = createFixture();
  const epochd = await fixture.start({
    parentShutdownTimeMs: 60_000,
    extraArguments: ["--no-watch-config", "--retry-limit", "0"],
  });
  let sent = 0;
  const sendAndCount = async () => {
    for (const until = sent + 5; sent < until; sent++) await fetchOnce(fixture.listener, { path: "/direct" });
    return (await scrapeMetrics({ path: epochd.apiSocket })).get(REQUESTS);
  };
  assert.equal(await sendAndCount(), sent);
  fixture.editBootstrap({ xds: { kind: "rest", port: controlPlane.port, initialFetchTimeoutMs: 55_000 } });
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("epoch_progress", ({ epoch }) => epoch === 1);
  assert.equal(await sendAndCount(), sent);
  const { pid } = await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 1);
  Deno.kill(Number(pid), "SIGKILL");
  await epochd.waitForEvent("handoff_failed");
  assert.equal(await sendAndCount(), sent);
  fixture.editBootstrap({});
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_live");
  const scrapeEpoch = async () => (await scrapeMetrics({ path: epochd.apiSocket })).get(EPOCH);
  await until("the scrape shows epoch 1", async () => await scrapeEpoch() === 1);
});

Deno.test("a HEAD request and clients that disconnect early do not block later scrapes", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  for (const method of ["HEAD", "GET", "GET", "GET"]) {
    using client = await Deno.connect({ transport: "unix", path: epochd.apiSocket });
    const request = `${method} /v1/services/envoy/envoy/metrics HTTP/1.1\r\nhost: localhost\r\n\r\n`;
    await client.write(new TextEncoder().encode(request));
    if (method === "HEAD") await client.read(new Uint8Array(1));
  }
  await fetchOnce(fixture.listener, { path: "/direct" });
  assert.equal((await scrapeMetrics({ path: epochd.apiSocket })).get(REQUESTS), 1);
});
