/**
 * Tests which connections keep a draining epoch running.
 *
 * @module
 */
import assert from "node:assert/strict";
import { H2Connection } from "../../../bench/meter/clients/h2_connection.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import type { Epochd } from "../../support/epochd.ts";
import { freePort } from "../../support/ports.ts";
import { fetchOnce, HttpConnection } from "../../support/traffic/http_client.ts";
import { assertExitedCleanly, assertStreamCompletes, createFixture, findEvents } from "../fixture.ts";
import { handOff, listCuts, LONG_DEADLINE, openStream, waitForDrainingStatus, waitForExit } from "./helpers.ts";

const API = "type.googleapis.com/envoy";
const DIRECT = { path: "/direct", timeoutMs: 60_000 };

function addUdpStatsdSink(bootstrap: Json): void {
  const address = { socket_address: { address: "127.0.0.1", port_value: freePort() } };
  const typed_config = { "@type": `${API}.config.metrics.v3.StatsdSink`, address };
  bootstrap.stats_sinks = [{ name: "envoy.stat_sinks.statsd", typed_config }];
}

function addTlsInspector({ static_resources: { listeners: [main] } }: Json): void {
  const typed_config = { "@type": `${API}.extensions.filters.listener.tls_inspector.v3.TlsInspector` };
  main.listener_filters = [{ name: "envoy.filters.listener.tls_inspector", typed_config }];
  main.listener_filters_timeout = "3600s";
}

/** Asserts that one connection keeps the epoch running well past its `drain_time` of one second. */
async function assertHeldByOneConnection(epochd: Epochd, epoch: number): Promise<void> {
  await waitForDrainingStatus(epochd, epoch, (one) => one.busyConnections === 1 && one.drainingForMs > 3_000);
  assert.deepEqual(findEvents(epochd, "predecessor_empty").filter((event) => event.epoch === epoch), []);
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: streams and TCP proxy connections hold an epoch, and idle HTTP connections and statsd do not`, async () => {
    const tcpProxyPort = freePort();
    await using fixture = createFixture({ bootstrap: { tcpProxyPort, change: addUdpStatsdSink } });
    const epochd = await fixture.start({ ...LONG_DEADLINE, envoyPath: envoyPath(version) });
    const openIdleConnections = async () => {
      const http1 = await HttpConnection.open(fixture.listener, 60_000);
      await http1.request(DIRECT);
      const http2 = await H2Connection.open("127.0.0.1", fixture.listener.port);
      await http2.request({ path: "/direct", authority: "test", stallMs: 60_000 });
      return { [Symbol.dispose]: () => [http1, http2].forEach((one) => one.close()) };
    };

    using _onlyIdle = await openIdleConnections();
    await handOff(fixture, epochd);
    using _nextToStream = await openIdleConnections();
    const held = await openStream(fixture);
    await handOff(fixture, epochd);
    using proxied = await HttpConnection.open({ port: tcpProxyPort }, 60_000);
    await proxied.request(DIRECT);
    await handOff(fixture, epochd);

    await waitForExit(epochd, 0);
    for (const epoch of [1, 2]) await assertHeldByOneConnection(epochd, epoch);
    await assertStreamCompletes(held);
    assert.equal((await proxied.request(DIRECT)).status, 200);
    proxied.close();
    for (const epoch of [1, 2]) await waitForExit(epochd, epoch);
    const emptied = findEvents(epochd, "predecessor_empty").map((
      { epoch, idleConnections },
    ) => [epoch, idleConnections]);
    assert.deepEqual(emptied.sort(), [[0, 2], [1, 2], [2, 0]]);
    assert.deepEqual(listCuts(epochd), []);
    assertExitedCleanly(epochd, [0, 1, 2]);
  });
}

Deno.test("an epoch without connections exits without waiting for drain_time", async () => {
  await using fixture = createFixture({ bootstrap: { change: addUdpStatsdSink } });
  const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: 600_000 });
  await handOff(fixture, epochd);
  await waitForExit(epochd, 0);
  assert.equal(findEvents(epochd, "predecessor_empty").length, 1);
});

Deno.test("an upload that has paused holds an epoch", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DEADLINE);
  const released = Promise.withResolvers<void>();
  const body = (async function* () {
    yield new Uint8Array(1);
    await released.promise;
  })();
  using connection = await HttpConnection.open(fixture.listener, 60_000);
  await connection.request(DIRECT);
  const response = connection.request({ method: "POST", path: "/upload", body, timeoutMs: 600_000 });
  await handOff(fixture, epochd);
  await assertHeldByOneConnection(epochd, 0).finally(released.resolve);
  assert.equal((await response).body, "1\n");
  await waitForExit(epochd, 0);
});

for (const areStatsHidden of [false, true]) {
  Deno.test(`a stream and a client in a listener filter hold an epoch${areStatsHidden ? " without statistics" : ""}`, async () => {
    const change = (bootstrap: Json) => {
      addTlsInspector(bootstrap);
      if (areStatsHidden) bootstrap.stats_config = { stats_matcher: { reject_all: true } };
    };
    await using fixture = createFixture({ bootstrap: { change } });
    const epochd = await fixture.start(LONG_DEADLINE);
    using silent = await HttpConnection.open(fixture.listener, 60_000);
    // Envoy accepts in order, so it now has the silent connection.
    await fetchOnce(fixture.listener, DIRECT);
    await handOff(fixture, epochd);
    const held = await openStream(fixture);
    await handOff(fixture, epochd);
    for (const epoch of [0, 1]) await assertHeldByOneConnection(epochd, epoch);
    assert.equal((await silent.request(DIRECT)).headers.get("x-epoch"), "0");
    silent.close();
    await assertStreamCompletes(held);
    for (const epoch of [0, 1]) await waitForExit(epochd, epoch);
    assert.deepEqual(listCuts(epochd), []);
  });
}
