/**
 * Tests that the Envoy counters which epochd re-exports keep increasing across epochs. bench/continuity measures rates
 * under load.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parseExposition } from "../../../bench/continuity/exposition.ts";
import { REQUESTS } from "../../../bench/continuity/run.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import { fetchOnce, HttpConnection, type Target } from "../../support/traffic/http_client.ts";
import { freePort } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { createPods, findPid, handOff, LONG_DEADLINE, waitUntilOnlyOneEpochAccepts } from "../draining/helpers.ts";
import { assertNoFailures, createFixture, findEvents, waitForHandoff } from "../fixture.ts";

const HANDOFFS = 3;
const REQUEST_TIME_COUNT = 'envoy_http_downstream_rq_time_count{envoy_http_conn_manager_prefix="main"}';

/** Scrapes Envoy's metrics through epochd and returns the value of each counter and histogram series. */
async function scrapeCounters(target: Target): Promise<ReadonlyMap<string, number>> {
  const { status, body } = await fetchOnce(target, { path: "/v1/services/envoy/envoy/metrics" });
  assert.equal(status, 200, body);
  const counted = body.split(/^(?=# TYPE )/m).filter((metric) => /^# TYPE \S+ (?:counter|histogram)\n/.test(metric));
  return parseExposition(counted.join(""));
}

Deno.test(`counters include each request exactly once and never decrease across ${HANDOFFS} handoffs`, async () => {
  // Test the Envoy versions concurrently, because each run mostly waits.
  await Promise.all(ENVOY_VERSIONS.map(async (version) => {
    // Flush rarely, so that the predecessor has unflushed counts at each handoff.
    await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 1_000 } });
    const epochd = await fixture.start({
      envoyPath: envoyPath(version),
      // Idle connections keep every predecessor running for this long.
      drainTimeMs: 3_000_000,
      parentShutdownTimeMs: 3_600_000,
    });
    const seen = new Map<string, number>();
    const scrapeAndAssertMonotonic = async () => {
      const counted = await scrapeCounters({ path: epochd.apiSocket });
      for (const [series, value] of counted) {
        assert.ok(value >= (seen.get(series) ?? 0), `${series} decreased from ${seen.get(series)} to ${value}`);
        seen.set(series, value);
      }
      return counted;
    };
    let sent = 0;
    const sendRequests = async (connection: HttpConnection, times: number) => {
      for (; times > 0 && connection.reusable; times--) {
        assert.equal((await connection.request({ path: "/direct" })).status, 200);
        sent++;
      }
    };
    const untilAllAreCounted = () =>
      until("all requests are counted", async () => (await scrapeAndAssertMonotonic()).get(REQUESTS) === sent);
    const connections = [await HttpConnection.open(fixture.listener)];
    await sendRequests(connections[0]!, 50);
    assert.equal((await scrapeAndAssertMonotonic()).get(REQUESTS), sent);
    for (let number = 1; number <= HANDOFFS; number++) {
      // What the draining epochs count now has not reached the serving epoch when that is replaced.
      for (const connection of connections) await sendRequests(connection, 7);
      epochd.signal("SIGHUP");
      await waitForHandoff(epochd, number);
      // The first scrape blocks until epochd has carried the counters over to the new epoch.
      await untilAllAreCounted();
      connections.push(await HttpConnection.open(fixture.listener));
      for (const connection of connections) await sendRequests(connection, 3);
      await untilAllAreCounted();
    }
    for (const connection of connections) {
      await sendRequests(connection, 2);
      connection.close();
    }
    for (let number = 1; number <= HANDOFFS; number++) await waitForHandoff(epochd, number, "done");
    await untilAllAreCounted();
    assert.ok(
      seen.get(REQUEST_TIME_COUNT)! > 0 && seen.get(REQUEST_TIME_COUNT)! <= sent,
      "the histogram may miss a draining epoch's last requests but must not overcount",
    );
  }));
});

Deno.test(`under load, the counter error after ${HANDOFFS} handoffs is at most the requests sent during them`, async () => {
  // Flush rarely, so that the burst just before each handoff is still unflushed.
  await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 2_000 } });
  const epochd = await fixture.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 3_600_000 });
  const readRequestCounter = async () => (await scrapeCounters({ path: epochd.apiSocket })).get(REQUESTS)!;
  let [sent, tolerance] = [0, 0];
  assert.equal(await readRequestCounter().catch(() => 0), 0);
  for (let number = 1; number <= HANDOFFS; number++) {
    const burst = fixture.startTraffic({ requestsPerSecond: Infinity });
    await until("the burst has sent 2,000 requests", () => burst.snapshot().requests >= 2_000);
    sent += (await burst.stop()).requests;
    const traffic = fixture.startTraffic({ requestsPerSecond: 100 });
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, number);
    // This scrape blocks until epochd has carried the counters over to the new epoch.
    await readRequestCounter();
    tolerance += traffic.snapshot().requests;
    const report = await traffic.stop();
    assertNoFailures(report);
    sent += report.requests;
    await until(
      "the predecessor's last requests are counted",
      async () => await readRequestCounter() >= sent - tolerance,
    );
    await waitForHandoff(epochd, number, "done");
  }
  const counted = await readRequestCounter();
  assert.ok(
    Math.abs(counted - sent) <= tolerance,
    `${counted} counted, ${sent} sent, ${tolerance} of them during a handoff`,
  );
});

Deno.test("scrapes return the serving epoch's metrics while a successor starts and after it dies", async () => {
  await using controlPlane = startBlackHole(freePort());
  await using fixture = createFixture();
  const epochd = await fixture.start({
    parentShutdownTimeMs: 60_000,
    extraArguments: ["--no-watch-config", "--retry-limit", "0"],
  });
  let sent = 0;
  const sendAndCount = async () => {
    for (const until = sent + 5; sent < until; sent++) await fetchOnce(fixture.listener, { path: "/direct" });
    return (await scrapeCounters({ path: epochd.apiSocket })).get(REQUESTS);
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
  // This scrape blocks until epochd has carried the counters over to the new epoch.
  assert.equal((await scrapeCounters({ path: epochd.apiSocket })).get(REQUESTS), sent);
  assert.equal(await sendAndCount(), sent);
});

Deno.test("after a crash the counters restart at 0 without a warning, and continue across the next handoff", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ parentShutdownTimeMs: 60_000, extraArguments: ["--on-crash", "restart"] });
  const sendAndCount = async () => {
    await fetchOnce(fixture.listener, { path: "/direct" });
    return (await scrapeCounters({ path: epochd.apiSocket })).get(REQUESTS);
  };
  assert.equal(await sendAndCount(), 1);
  const since = epochd.log.nextEventIndex();
  Deno.kill(findPid(epochd, 0), "SIGKILL");
  await epochd.waitForEvent("epoch_live", undefined, { since });
  assert.equal(await sendAndCount(), 1);
  await handOff(fixture, epochd);
  await scrapeCounters({ path: epochd.apiSocket });
  assert.equal(await sendAndCount(), 2);
  assert.deepEqual(findEvents(epochd, "envoy_counters_failed"), []);
});

Deno.test("counters continue when another supervisor takes over", async () => {
  await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 100 } });
  await using pods = createPods(fixture, LONG_DEADLINE);
  const old = await pods.start();
  await fetchOnce(fixture.listener, { path: "/direct" });
  assert.equal((await scrapeCounters({ path: old.apiSocket })).get(REQUESTS), 1);
  const next = await pods.start();
  assert.equal((await scrapeCounters({ path: next.apiSocket })).get(REQUESTS), 1);
  await waitUntilOnlyOneEpochAccepts(fixture, next, 1);
  await fetchOnce(fixture.listener, { path: "/direct" });
  assert.equal((await scrapeCounters({ path: next.apiSocket })).get(REQUESTS), 2);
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
  assert.equal((await scrapeCounters({ path: epochd.apiSocket })).get(REQUESTS), 1);
});
