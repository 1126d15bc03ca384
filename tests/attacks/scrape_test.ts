/**
 * Tests unauthenticated clients that scrape the metrics of a large Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import { createFixture, findEvents, type Fixture } from "../integration/fixture.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { freePort } from "../support/ports.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";

const SCRAPE = "/v1/services/envoy/envoy/metrics";
const timeoutMs = 120_000;

/** Creates a fixture whose bootstrap has `count` extra clusters. Each cluster adds 12 kB to a scrape. */
function createFixtureWithClusters(count: number): Fixture {
  const clusters = Array.from({ length: count }, (_, at) => ({ name: `cluster-${at}` }));
  return createFixture({
    bootstrapName: "envoy.json",
    bootstrap: { change: (bootstrap: Json) => bootstrap.static_resources.clusters.push(...clusters) },
  });
}

async function startWithMetrics(fixture: Fixture, ...extraArguments: string[]) {
  const port = freePort();
  const epochd = await fixture.start({ extraArguments: ["--metrics-listen", `127.0.0.1:${port}`, ...extraArguments] });
  await epochd.waitForEvent("metrics_listening");
  return { epochd, metrics: { port } };
}

async function sendRequestAndLeaveResponseUnread(port: number, requestLine: string): Promise<Deno.Conn> {
  const client = await Deno.connect({ hostname: "127.0.0.1", port });
  await client.write(new TextEncoder().encode(`${requestLine} HTTP/1.1\r\nhost: localhost\r\n\r\n`));
  return client;
}

const countSeries = (text: string) => text.split("\n").filter((line) => /^envoy_/.test(line)).length;

Deno.test("scrapes of an Envoy with 1,000 clusters", async (test) => {
  await using fixture = createFixtureWithClusters(1_000);
  const { epochd, metrics } = await startWithMetrics(fixture, "--on-hang", "kill");
  const countScrapedSeries = async (query = "") => {
    const response = await fetch(`http://127.0.0.1:${metrics.port}${SCRAPE}${query}`);
    assert.equal(response.status, 200);
    return countSeries(await response.text());
  };

  await test.step("clients that read nothing do not hold up another scrape", async () => {
    using clients = new DisposableStack();
    const stalled = [];
    for (const method of ["HEAD", "GET", "GET", "GET"]) {
      stalled.push(clients.use(await sendRequestAndLeaveResponseUnread(metrics.port, `${method} ${SCRAPE}`)));
    }
    assert.ok(await countScrapedSeries() > 100_000);
    // A client that read nothing must still be connected. Had it blocked the other scrape, epochd would have dropped
    // it.
    const rest = await new Response(stalled[1]!.readable).text();
    assert.ok(rest.endsWith("\r\n0\r\n\r\n"), "the stalled client still gets its whole response");
  });

  await test.step("usedonly and filter select the series that Envoy selects", async () => {
    const filter = `filter=${encodeURIComponent("^cluster\\.cluster-7\\.")}`;
    for (const query of [`?${filter}`, `?usedonly&${filter}`]) {
      const direct = await fetchOnce(fixture.admin, { path: `/stats/prometheus${query}`, timeoutMs });
      assert.equal(await countScrapedSeries(query), countSeries(direct.body));
    }
    assert.ok(await countScrapedSeries("?usedonly") < 10_000);
    const invalid = await fetchOnce(metrics, { path: `${SCRAPE}?filter=(`, timeoutMs });
    assert.equal(invalid.status, 400);
    assert.match(invalid.body, /filter=\(: expected an RE2 expression/);
  });

  await test.step("an Envoy that is busy with scrapes of its admin does not count as hung", async () => {
    const scrapeDirectly = () => fetchOnce(fixture.admin, { path: "/stats/prometheus", timeoutMs, onPiece() {} });
    await Promise.all(Array.from({ length: 30 }, scrapeDirectly));
    assert.deepEqual(findEvents(epochd, "epoch_hung", "serving_epoch_died"), []);
  });
});
