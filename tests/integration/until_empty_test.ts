/**
 * Tests `drain: until_empty`, which terminates a predecessor once it has no connections, with real Envoys.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { ServiceStatus } from "../../lib/core/status/status.ts";
import type { HandoffRecord } from "../../lib/observe/handoff_history/handoff_tracker.ts";
import { ensureStandInExecutableBuilt } from "../../tools/native/stand_in.ts";
import { ENVOY_VERSIONS, envoyPath } from "../support/envoy/envoys.ts";
import type { Epochd } from "../support/epochd.ts";
import { holdStream } from "../support/traffic/held_stream.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { isAlive } from "../support/system/procfs.ts";
import { until } from "../support/until.ts";
import { assertNoFailures, assertStreamCompletes, createFixture, findEvents, waitForHandoff } from "./fixture.ts";

await ensureStandInExecutableBuilt();

/** No test waits for it: a predecessor that ends has ended early. */
const UPPER_BOUND = { drainTimeMs: 1_000, parentShutdownTimeMs: 900_000 };
/** How long a stream is held while other handoffs are asked for: EPOCHD_STREAM_SECONDS=600 is a client of ten minutes. */
const STREAM_SECONDS = Number(Deno.env.get("EPOCHD_STREAM_SECONDS") ?? 2);
const CHUNK_MS = 50;

async function fetchServiceStatus(epochd: Epochd): Promise<ServiceStatus> {
  const { services } = await epochd.status() as { services: Record<string, ServiceStatus> };
  return services.envoy!;
}

Deno.test("until_empty: an idle predecessor ends long before its time, one that holds a client lives on, nothing fails", async () => {
  await using fixture = createFixture({ bootstrap: { change: addTlsInspectorToListeners } });
  const epochd = await fixture.start({ ...UPPER_BOUND, extraArguments: ["--drain", "until_empty"] });
  const traffic = fixture.startTraffic({ requestsPerSecond: 100 });
  const holdsOne = (epoch: number) =>
    until(`epoch ${epoch} is held by one connection`, async () => {
      const { drain } = await fetchServiceStatus(epochd);
      return drain?.epoch === epoch && drain.heldBy === "connections" && drain.connections === 1;
    });
  for (const number of [1, 2]) {
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, number, "done");
  }

  // Envoy does not count it as long as a listener filter waits for its first bytes.
  const silent = await Deno.connect({ port: fixture.listener.port });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 3);
  await holdsOne(2);
  silent.close();
  await waitForHandoff(epochd, 3, "done");

  const held = traffic.hold({ everyMs: CHUNK_MS });
  await held.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 4);
  const longEnough = held.received + STREAM_SECONDS * 1_000 / CHUNK_MS;
  while (held.received < longEnough) {
    epochd.signal("SIGHUP");
    await epochd.waitForEvent("trigger_deferred", ({ reason }) => reason === "predecessor_drains");
    await holdsOne(3);
    const { received } = held;
    await until("the stream flows on", () => held.received > received + 1_000 / CHUNK_MS);
  }
  assert.deepEqual(findEvents(epochd, "handoff_done").map(({ handoff }) => handoff), [1, 2, 3]);
  await assertStreamCompletes(held);
  // The one that waited, for all of them.
  await waitForHandoff(epochd, 5, "done");

  let standIn: number | undefined;
  await until(
    "a stand-in answers",
    async () => (standIn = (await fetchServiceStatus(epochd)).standIn?.pid) !== undefined,
  );
  const since = epochd.log.events.length;
  Deno.kill(standIn!, "SIGKILL");
  const { pid } = await epochd.waitForEvent("stand_in_began", undefined, { since });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 6, "done");
  await until("its successor has told it to terminate", () => !isAlive(Number(pid)));

  assertNoFailures(await traffic.stop());
  assert.deepEqual(findEvents(epochd, "predecessor_empty").map(({ epoch }) => epoch), [0, 1, 2, 3, 4, 5]);
  assert.deepEqual(findEvents(epochd, "serving_epoch_died", "predecessor_kept"), []);
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
});

Deno.test("until_empty: kill -9 of the successor, then of epochd, beside a stand-in + the next Envoy serves, and nothing is left behind", async () => {
  await using fixture = createFixture();
  const options = { ...UPPER_BOUND, extraArguments: ["--drain", "until_empty", "--on-crash", "restart"] };
  const epochd = await fixture.start(options);
  const standsIn = async (number: number) => {
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, number, "done");
    return await until("a stand-in answers", async () => (await fetchServiceStatus(epochd)).standIn?.pid);
  };
  const first = await standsIn(1);
  const { pid } = await epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 1);
  Deno.kill(Number(pid), "SIGKILL");
  await epochd.waitForEvent("serving_epoch_died");
  await until(
    "epoch 0 serves again",
    async () => (await fetchServiceStatus(epochd)).epochs.some(({ epoch, role }) => epoch === 0 && role === "newest"),
  );
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).status, 200);
  await until("its stand-in is gone", () => !isAlive(first));

  const second = await standsIn(2);
  epochd.signal("SIGKILL");
  await epochd.exit;
  await until("no Envoy and no stand-in is left", () => !isAlive(second) && epochd.envoyPids().length === 0);
  const next = await fixture.start({ ...options, baseId: epochd.baseId });
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).status, 200);
  next.signal("SIGTERM");
  assert.equal((await next.exit).code, 0);
});

Deno.test("until_empty: a stop waits for the last stream of the predecessor, not for its time, and ends with 0", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...UPPER_BOUND, extraArguments: ["--drain", "until_empty"] });
  const held = holdStream({ target: fixture.listener, everyMs: CHUNK_MS });
  await held.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  epochd.signal("SIGTERM");
  await epochd.waitForEvent("drain_ended", ({ epoch }) => epoch === 1);
  await assertStreamCompletes(held);
  assert.equal((await epochd.exit).code, 0);
  const ends = findEvents(epochd, "epoch_exited").map(({ epoch, exitCode }) => [epoch, exitCode]);
  assert.deepEqual(ends, [[0, 0], [1, 0]]);
});

Deno.test("epochd drain --finish + what drains ends with the stream that it holds, its successor serves on, and the next handoff begins", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(UPPER_BOUND);
  const nothing = await epochd.command("drain", "--finish");
  assert.deepEqual([nothing.code, /no epoch drains/.test(nothing.stderr)], [1, true], nothing.stderr);
  const held = holdStream({ target: fixture.listener, chunks: 1_000_000, everyMs: 50 });
  await held.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("trigger_deferred", ({ reason }) => reason === "predecessor_drains");
  const finished = await epochd.command("drain", "--finish", "--reason", "a client that never ends");
  assert.deepEqual([finished.code, finished.stdout], [0, "service envoy: terminating epoch 0\n"], finished.stderr);
  await waitForHandoff(epochd, 1, "done");
  assert.equal((await held.outcome).kind, "broken");
  await waitForHandoff(epochd, 2);
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).status, 200);
  assert.deepEqual(findEvents(epochd, "serving_epoch_died"), []);
});

for (const version of ENVOY_VERSIONS) {
  Deno.test(`until_empty, Envoy ${version}: a handoff right after a drain that cut a stream + that stream is not counted again`, async () => {
    // Envoy's default: the second handoff begins before epoch 1 flushes again.
    await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 5_000 } });
    const extraArguments = ["--drain", "until_empty"];
    const epochd = await fixture.start({ ...UPPER_BOUND, envoyPath: envoyPath(version), extraArguments });
    const cut = holdStream({ target: fixture.listener, everyMs: CHUNK_MS });
    await cut.opened;
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1);
    epochd.signal("SIGHUP");
    assert.equal((await epochd.command("drain", "--finish")).code, 0);
    assert.equal((await cut.outcome).kind, "broken");
    await waitForHandoff(epochd, 2, "done");
    const second = await fetchHandoffRecord(epochd, 2);
    assert.deepEqual([second?.connectionsAtDrain, second?.connectionsAtEnd], [0, 0]);
  });
}

Deno.test("until_empty: a handoff right after a drain that cut a stream + the predecessor's own stream counts, and is whole", async () => {
  await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 5_000 } });
  const epochd = await fixture.start({ ...UPPER_BOUND, extraArguments: ["--drain", "until_empty"] });
  const cut = holdStream({ target: fixture.listener, everyMs: CHUNK_MS });
  await cut.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  assert.equal((await epochd.command("drain", "--finish")).code, 0);
  await waitForHandoff(epochd, 1, "done");
  assert.equal((await cut.outcome).kind, "broken");
  const held = holdStream({ target: fixture.listener, everyMs: CHUNK_MS });
  await held.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 2);
  await until("one connection drains", async () => (await fetchHandoffRecord(epochd, 2))?.connectionsAtEnd === 1);
  await assertStreamCompletes(held);
  await waitForHandoff(epochd, 2, "done");
});

async function fetchHandoffRecord(epochd: Epochd, number: number): Promise<HandoffRecord | undefined> {
  const { stdout } = await epochd.command("history", "--json", "--kind", "handoff");
  return (JSON.parse(stdout) as HandoffRecord[]).find(({ handoff }) => handoff === number);
}

function addTlsInspectorToListeners(bootstrap: Record<string, unknown>): void {
  const { listeners } = bootstrap.static_resources as { listeners: Record<string, unknown>[] };
  const type = "type.googleapis.com/envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector";
  for (const listener of listeners) {
    listener.listener_filters = [{ name: "envoy.filters.listener.tls_inspector", typed_config: { "@type": type } }];
    listener.listener_filters_timeout = "3600s";
  }
}
