/**
 * Tests epochd with Envoys whose statistics are hidden by a stats matcher.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parse } from "yaml";
import type { Json } from "../support/envoy/listeners.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { type Epochd, runEpochd } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import { fetchOnce, HttpConnection } from "../support/traffic/http_client.ts";
import { until, within } from "../support/until.ts";
import { createFixture, findEvents, waitForHandoff } from "./fixture.ts";

type Edit = (bootstrap: Json) => void;

const setMatcher = (stats_matcher: Json): Edit => (bootstrap) => bootstrap.stats_config = { stats_matcher };
const REJECT_ALL = setMatcher({ reject_all: true });
const LONG_DRAIN = { drainTimeMs: 300_000, parentShutdownTimeMs: 400_000 };

/** Ways to hide the connections of the main listener. */
const HIDING_EDITS: Readonly<Record<string, Edit>> = {
  "reject_all": REJECT_ALL,
  "an inclusion list": setMatcher({ inclusion_list: { patterns: [{ prefix: "server" }, { prefix: "cluster" }] } }),
  "an exclusion of one listener": (bootstrap) => {
    bootstrap.static_resources.listeners[0].stat_prefix = "quiet";
    setMatcher({ exclusion_list: { patterns: [{ prefix: "listener.quiet." }] } })(bootstrap);
  },
  "a listener's own matcher": ({ static_resources: { listeners } }) => {
    const matcher = { "@type": "type.googleapis.com/envoy.config.metrics.v3.StatsMatcher", reject_all: true };
    listeners[0].metadata = { typed_filter_metadata: { "envoy.stats_matcher": matcher } };
  },
  "the stat_prefix admin": ({ static_resources: { listeners } }) => listeners[0].stat_prefix = "admin",
};

async function openConnection(port: number): Promise<HttpConnection> {
  const connection = await HttpConnection.open({ port });
  await connection.request({ path: "/direct" });
  return connection;
}

async function stopAndAwaitDrain(epochd: Epochd): Promise<readonly unknown[]> {
  epochd.signal("SIGTERM");
  const { why, connections } = await epochd.waitForEvent("drain_ended");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  return [why, connections];
}

async function fetchFromApi(epochd: Epochd, path: string): Promise<string> {
  return (await fetchOnce({ path: epochd.apiSocket }, { path })).body;
}

async function fetchConnections(epochd: Epochd): Promise<Json | undefined> {
  return JSON.parse(await fetchFromApi(epochd, "/v1/status?connections=true")).connections.envoy;
}

for (const [name, change] of Object.entries(HIDING_EDITS)) {
  Deno.test(`with ${name}, an open connection is counted and keeps the stop drain going`, async () => {
    await using fixture = createFixture({ bootstrap: { change, extraListenPorts: [freePort()] } });
    const epochd = await fixture.start({ drainTimeMs: 3_000 });
    using _connection = await openConnection(fixture.listener.port);
    assert.deepEqual(await fetchConnections(epochd), { active: 1 });
    assert.deepEqual(await stopAndAwaitDrain(epochd), ["time_over", 1]);
  });
}

Deno.test("with reject_all, an empty Envoy that sends to statsd stops without waiting for the drain time", async () => {
  const change: Edit = (bootstrap) => {
    REJECT_ALL(bootstrap);
    const address = { socket_address: { address: "127.0.0.1", port_value: freePort(), protocol: "UDP" } };
    const typed_config = { "@type": "type.googleapis.com/envoy.config.metrics.v3.StatsdSink", address };
    bootstrap.stats_sinks = [{ name: "statsd", typed_config }];
  };
  await using fixture = createFixture({ bootstrap: { change } });
  const epochd = await fixture.start(LONG_DRAIN);
  // This leaves an idle upstream connection, which must not count.
  await fetchOnce(fixture.listener, { path: "/" });
  assert.deepEqual(await stopAndAwaitDrain(epochd), ["quiet", 0]);
});

Deno.test("with reject_all, clients that reconnect for every request keep the stop drain going", async () => {
  await using fixture = createFixture({ bootstrap: { change: REJECT_ALL } });
  const epochd = await fixture.start({ drainTimeMs: 3_000 });
  fixture.startTraffic({ keepAliveClients: 0, newConnectionClients: 1, requestsPerSecond: 20 });
  assert.equal((await stopAndAwaitDrain(epochd))[0], "time_over");
});

Deno.test("a UDP listener makes the connection count unknown only if its statistics are hidden", async () => {
  for (const isHidden of [true, false]) {
    const change: Edit = (bootstrap) => {
      if (isHidden) setMatcher({ exclusion_list: { patterns: [{ prefix: "listener.udp." }] } })(bootstrap);
      const types = "type.googleapis.com/envoy.extensions.filters.udp.udp_proxy.v3";
      const typed_config = { "@type": `${types}.UdpProxyConfig`, stat_prefix: "udp", cluster: "upstream" };
      const { listeners } = bootstrap.static_resources;
      // It has the TCP listener's address, as an HTTP/3 listener does.
      const address = { socket_address: { ...listeners[0].address.socket_address, protocol: "UDP" } };
      listeners.push({ name: "udp", stat_prefix: "udp", address, listener_filters: [{ name: "udp", typed_config }] });
    };
    await using fixture = createFixture({ bootstrap: { change } });
    const epochd = await fixture.start(isHidden ? {} : LONG_DRAIN);
    assert.deepEqual(await fetchConnections(epochd), isHidden ? undefined : { active: 0 });
    assert.deepEqual(await stopAndAwaitDrain(epochd), isHidden ? ["time_over", undefined] : ["quiet", 0]);
  }
});

Deno.test("with reject_all, a draining epoch's connection is counted, and the epoch exits when it is empty", async () => {
  await using fixture = createFixture({ bootstrap: { change: REJECT_ALL } });
  const epochd = await fixture.start(LONG_DRAIN);
  {
    using _connection = await openConnection(fixture.listener.port);
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1);
    await until("status shows what holds the predecessor", async () => {
      const { draining } = (await epochd.status() as Json).services.envoy;
      return draining[0]?.connections === 1;
    });
    assert.deepEqual(await fetchConnections(epochd), { active: 1, draining: 1 });
    assert.match(await fetchFromApi(epochd, "/metrics"), /^epochd_connections_draining\{.*\} 1$/m);
    assert.deepEqual(findEvents(epochd, "predecessor_empty"), []);
  }
  await epochd.waitForEvent("predecessor_empty");
});

Deno.test("a probation ends unknown if the error counter is hidden, and the logged patterns repair that", async () => {
  const patterns: Json[] = [{ suffix: ".downstream_rq_completed" }];
  const change = setMatcher({ inclusion_list: { patterns } });
  await using fixture = createFixture({ bootstrap: { change } });
  const flags = ["--rollback-on", "errors", "--probation", "2s"];
  const epochd = await fixture.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, extraArguments: flags });
  const { protections, fix } = await epochd.waitForEvent("stats_hidden");
  assert.ok(String(protections).includes("check errors during a probation"));
  fixture.startTraffic({ requestsPerSecond: 50 });
  epochd.signal("SIGHUP");
  const hidden = await epochd.waitForEvent("probation_ended");
  assert.equal(hidden.outcome, "unknown");
  assert.match(String(hidden.why), /^a stats_matcher hides /);

  patterns.push(...parse(/add (\[.*\]) to inclusion_list$/.exec(String(fix))![1]!));
  fixture.editBootstrap({ change });
  assert.equal((await epochd.waitForEvent("probation_ended", ({ epoch }) => epoch === 2)).outcome, "passed");
  assert.equal(findEvents(epochd, "stats_hidden").length, 1);
});

Deno.test("a handoff that introduces a matcher is logged, and doctor gives the same fix without Envoy", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  fixture.editBootstrap({ change: setMatcher({ exclusion_list: { patterns: [{ prefix: "http." }] } }) });
  const { epoch, fix } = await epochd.waitForEvent("stats_hidden");
  assert.deepEqual([epoch, fix], [1, 'in stats_matcher, remove or narrow [{prefix: "http."}] in exclusion_list']);
  await stopAndAwaitDrain(epochd);
  const flags = ["--envoy-path", envoyPath(), "--envoy-config", fixture.bootstrapPath];
  const { stdout } = await runEpochd(["doctor", ...flags, "--base-id", String(epochd.baseId)]);
  assert.ok(stdout.replaceAll(/\s+/g, " ").includes(String(fix)), stdout);
});
