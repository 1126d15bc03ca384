/**
 * Compares what a statsd sink receives with what the clients did, while several epochs drain.
 *
 * @module
 */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { addStatsdSink } from "../../../bench/continuity/run.ts";
import { startStatsdReceiver } from "../../../bench/continuity/statsd.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import { adminRequest, fetchStats } from "../../support/envoy/admin.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { TYPE } from "../../support/envoy/resource_files.ts";
import { freePort } from "../../support/ports.ts";
import { argvOf } from "../../support/system/procfs.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { assertNoFailures, assertStreamCompletes, createFixture, type Fixture } from "../fixture.ts";
import {
  createPods,
  handOff,
  LONG_DEADLINE,
  openStream,
  waitForExit,
  waitUntilOnlyOneEpochAccepts,
} from "./helpers.ts";

const REQUESTS = "http.main.downstream_rq_total";
const COMPLETED = "http.main.downstream_rq_completed";
/** A draining epoch increments this when its stream ends. */
const CLOSED = "http.main.downstream_cx_destroy";
const ACTIVE = "http.main.downstream_rq_active";
const GENERATION = "server.hot_restart_generation";
const LIGHT_TRAFFIC = { requestsPerSecond: 40, timeoutMs: 60_000, keepAliveClients: 0 };

function startSink() {
  const receiver = startStatsdReceiver(freePort());
  const read = (name: string) => receiver.value(`envoy.${name}`) ?? 0;
  return {
    read,
    change: (bootstrap: Json) => addStatsdSink(bootstrap, receiver.port),
    /** Waits until the sink has exactly these values. */
    async waitFor(expected: Readonly<Record<string, number>>) {
      const readAll = () => Object.fromEntries(Object.keys(expected).map((name) => [name, read(name)]));
      await until("the sink has the expected values", () => (assert.deepEqual(readAll(), expected), true), {
        timeoutMs: 60_000,
      });
    },
    /** Waits for a flush that latches its counters after this call. */
    async waitForFlush({ admin }: Fixture) {
      const before = read("http.admin.downstream_rq_4xx");
      await adminRequest(admin, "/no_such_path");
      await until("the sink has received a flush", () => read("http.admin.downstream_rq_4xx") > before);
    },
    [Symbol.asyncDispose]: () => receiver[Symbol.asyncDispose](),
  };
}

/**
 * Sends one request to the serving epoch. Envoy flushes only the gauges that it has used itself, whatever it imports, so
 * until its first request a sink keeps the value that an older epoch has sent.
 */
async function useRequestGauges({ listener }: Fixture): Promise<void> {
  await fetchOnce(listener, { path: "/direct", timeoutMs: 60_000 });
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: a sink counts each request once, and gauges include exactly the running epochs`, async () => {
    await using sink = startSink();
    await using fixture = createFixture({ bootstrap: { change: sink.change, statsFlushIntervalMs: 500 } });
    const epochd = await fixture.start({ ...LONG_DEADLINE, envoyPath: envoyPath(version) });
    const traffic = fixture.startTraffic(LIGHT_TRAFFIC);
    const streams = [];
    for (let epoch = 0; epoch < 3; epoch++) {
      streams.push(await openStream(fixture));
      await handOff(fixture, epochd);
    }
    const report = await traffic.stop();
    assertNoFailures(report);
    await waitUntilOnlyOneEpochAccepts(fixture, epochd, 3);
    await useRequestGauges(fixture);
    const total = report.requests + 4;
    await sink.waitFor({ [REQUESTS]: total, [ACTIVE]: 3, "server.total_connections": 3, [GENERATION]: 4 });

    // The middle epoch exits first, and the one after it is killed with its stream open.
    await assertStreamCompletes(streams[1]!);
    await waitForExit(epochd, 1);
    await sink.waitFor({ [ACTIVE]: 2, [CLOSED]: total - 2 });
    Deno.kill(Number((await epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 2)).pid), "SIGKILL");
    await waitForExit(epochd, 2);
    for (let flush = 0; flush < 2; flush++) await sink.waitForFlush(fixture);
    assert.equal(sink.read(ACTIVE), 1);
    await assertStreamCompletes(streams[0]!);
    await waitForExit(epochd, 0);
    for (let flush = 0; flush < 2; flush++) await sink.waitForFlush(fixture);
    const names = [REQUESTS, CLOSED, ACTIVE, "server.total_connections", "cluster.upstream.membership_total"];
    assert.deepEqual([...names, GENERATION].map(sink.read), [total, total - 1, 0, 0, 1, 4]);
  });
}

Deno.test("a sink counts the requests of epochs that exit before their successor's first periodic flush", async () => {
  await using sink = startSink();
  await using fixture = createFixture({ bootstrap: { change: sink.change, statsFlushIntervalMs: 299_000 } });
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: ["--no-watch-config"] });
  for (const epoch of [0, 1]) {
    const held = await openStream(fixture);
    for (let sent = 0; sent < 5; sent++) await fetchOnce(fixture.listener, { path: "/direct", timeoutMs: 60_000 });
    await handOff(fixture, epochd);
    await assertStreamCompletes(held);
    await waitForExit(epochd, epoch);
  }
  fixture.editBootstrap({ statsFlushIntervalMs: 500 });
  await handOff(fixture, epochd);
  await waitForExit(epochd, 2);
  await useRequestGauges(fixture);
  await sink.waitForFlush(fixture);
  await sink.waitFor({ [REQUESTS]: 13, [COMPLETED]: 13, [CLOSED]: 13, [ACTIVE]: 0, [GENERATION]: 4 });
});

Deno.test("a sink counts each request once through a successor that hangs and one that is aborted", async () => {
  await using sink = startSink();
  await using controlPlane = startBlackHole(freePort());
  await using fixture = createFixture({ bootstrap: { change: sink.change, statsFlushIntervalMs: 200 } });
  const address = { socket_address: { address: "127.0.0.1", port_value: freePort() } };
  const listener = { "@type": TYPE.listener, name: "dynamic", address, filter_chains: [{ filters: [] }] };
  const write = (name: string, resources: Json[]) => fixture.directory.write(name, JSON.stringify({ resources }));
  const xds = { kind: "filesystem", ldsPath: write("lds.json", [listener]), cdsPath: write("cds.json", []) } as const;
  fixture.editBootstrap({ xds });
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: ["--no-watch-config", "--retry-limit", "0"] });
  const streams = [await openStream(fixture)];
  await handOff(fixture, epochd);
  streams.push(await openStream(fixture));
  await sink.waitFor({ [ACTIVE]: 2 });
  const traffic = fixture.startTraffic(LIGHT_TRAFFIC);

  // An initialising successor flushes too. The gauges of epoch 1 already include the stream of epoch 0.
  fixture.editBootstrap({ xds: { kind: "rest", port: controlPlane.port, initialFetchTimeoutMs: 0 } });
  epochd.signal("SIGHUP");
  const pid = Number((await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 2)).pid);
  const argv = await until("epoch 2 has its arguments", () => argvOf(pid).includes("--socket-path") && argvOf(pid));
  const admin = { path: join(dirname(argv[argv.indexOf("--socket-path") + 1]!), "admin") };
  await until("epoch 2 has merged requests", async () => (await fetchStats(admin, REQUESTS)).get(REQUESTS)! >= 10);
  const first = await traffic.stop();
  await until("epoch 2 counts each stream once", async () => (await fetchStats(admin, ACTIVE)).get(ACTIVE) === 2);
  await sink.waitFor({ [REQUESTS]: first.requests + 2 });
  Deno.kill(pid, "SIGKILL");
  await epochd.waitForEvent("handoff_failed");

  // Envoy does not notice a file that is rewritten in place, so only the successor lacks the listener.
  const more = fixture.startTraffic(LIGHT_TRAFFIC);
  fixture.editBootstrap({ xds });
  Deno.writeTextFileSync(xds.ldsPath, JSON.stringify({ resources: [] }));
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_failed", ({ refusal }) => refusal === "successor_incomplete");
  const second = await more.stop();
  for (const report of [first, second]) assertNoFailures(report);
  for (let flush = 0; flush < 2; flush++) await sink.waitForFlush(fixture);
  await sink.waitFor({ [REQUESTS]: first.requests + second.requests + 2, [ACTIVE]: 2, [GENERATION]: 2 });
  for (const held of streams) await assertStreamCompletes(held);
});

Deno.test("a sink counts each request once across two supervisors", async () => {
  await using sink = startSink();
  await using fixture = createFixture({ bootstrap: { change: sink.change, statsFlushIntervalMs: 500 } });
  await using pods = createPods(fixture, LONG_DEADLINE);
  const old = await pods.start();
  const traffic = fixture.startTraffic(LIGHT_TRAFFIC);
  const streams = [await openStream(fixture)];
  await handOff(fixture, old);
  streams.push(await openStream(fixture));
  const next = await pods.start();
  await waitUntilOnlyOneEpochAccepts(fixture, next, 2);
  const report = await traffic.stop();
  assertNoFailures(report);
  await useRequestGauges(fixture);
  const total = report.requests + 3;
  await sink.waitFor({ [REQUESTS]: total, [ACTIVE]: 2, [GENERATION]: 3 });
  for (const [epoch, held] of streams.entries()) {
    await assertStreamCompletes(held);
    await waitForExit(old, epoch);
  }
  await sink.waitForFlush(fixture);
  await sink.waitFor({ [REQUESTS]: total, [CLOSED]: total, [ACTIVE]: 0, [GENERATION]: 3 });
});
