/**
 * Kills epochd at each step of a start, a handoff and a stop, with --on-supervisor-death serve.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { readSharedMemoryFlags } from "../../support/envoy/base_ids.ts";
import { ENVOY_INFO_LOG, runEpochd } from "../../support/epochd.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { freePorts } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { buildAdminTraffic } from "../pods/support/sockets.ts";
import { createHostFixture } from "./host_fixture.ts";

for (
  const fact of [
    "handoff_began",
    "preflight_passed",
    "epoch_spawned",
    "epoch_live",
    "handoff_live",
    "handoff_done",
  ]
) {
  Deno.test(`killing epochd at ${fact} of a handoff fails no request, and the next epochd takes over`, async () => {
    await using host = await createHostFixture();
    const epochd = await host.startServing();
    const traffic = host.node.startTraffic();
    const since = epochd.log.nextEventIndex();
    epochd.signal("SIGHUP");
    await epochd.log.waitFor(fact, { since });
    await epochd.kill();
    const next = await host.startServing();
    await next.waitForEvent("ready_changed", ({ ready }) => ready === true);
    assertNoFailures(await traffic.stop());
    assert.equal(readSharedMemoryFlags(host.node.baseId), 0n);
    assert.equal(await next.stop(), 0);
    assert.deepEqual([...host.findEnvoys()], []);
  });
}

for (const fact of ["supervisor_started", "start_began", "epoch_spawned", "epoch_live"]) {
  Deno.test(`after epochd is killed at ${fact} of its first start, the next one serves with a single Envoy`, async () => {
    await using host = await createHostFixture();
    const first = await host.start();
    await first.waitForEvent(fact);
    await first.kill();
    const second = await host.startServing();
    await second.waitForEvent("ready_changed", ({ ready }) => ready === true);
    await until("exactly one Envoy is running", () => host.findEnvoys().size === 1);
    assert.equal(await second.stop(), 0);
    assert.deepEqual([...host.findEnvoys()], []);
  });
}

Deno.test("the next epochd kills an orphaned first Envoy that is not LIVE within live_timeout", async () => {
  await using host = await createHostFixture();
  const [xdsPort] = freePorts(1) as [number];
  await using _hole = startBlackHole(xdsPort);
  const stuck = host.node.writeBootstrap("stuck", { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } });
  const first = await host.start({ bootstrapPath: stuck });
  await first.waitForEvent("epoch_progress");
  await first.kill();
  const pid = host.findEnvoys().get(0)!;
  assert.ok(isAlive(pid), "the stuck Envoy must outlive its supervisor");
  const second = await host.start({ flags: ["--live-timeout", "4s"] });
  const { epoch, why } = await second.waitForEvent("orphan_killed");
  assert.deepEqual([epoch, why], [0, "not_live"]);
  await second.waitForEvent("epoch_spawned");
  assert.ok(!isAlive(pid));
});

Deno.test("a LIVE successor whose epochd is killed before the commit finishes its requests and exits", async () => {
  await using host = await createHostFixture();
  const [xdsPort] = freePorts(1) as [number];
  await using _hole = startBlackHole(xdsPort);
  const slow = host.node.writeBootstrap("slow", { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 1_500 } });
  await (await host.startServing()).kill();
  const serving = [...host.findEnvoys()];
  const held = await host.node.openStream();
  const traffic = host.node.startTraffic({ keepAliveClients: 0 });
  const second = await host.start({ bootstrapPath: slow });
  await second.waitForEvent("epoch_progress");
  second.signal("SIGSTOP");
  await until("the successor accepts connections", () => traffic.snapshot().epochs.includes(1));
  await second.kill();
  await until("the successor has exited", () => !host.findEnvoys().has(1));
  assert.deepEqual([[...host.findEnvoys()], (await serverInfo({ port: host.node.adminPort })).epoch], [serving, 0]);
  const third = await host.startServing();
  await assertStreamCompletes(held);
  assertNoFailures(await traffic.stop());
  assert.equal(await third.stop(), 0);
});

Deno.test("after epochd is killed during a shutdown, the next one serves again", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing({ flags: ["--drain-time", "20s", "--parent-shutdown-time", "25s"] });
  const traffic = host.node.startTraffic({ newConnectionClients: 0 });
  first.signal("SIGTERM");
  await first.waitForEvent("drain_began");
  await first.kill();
  await host.startServing();
  assertNoFailures(await traffic.stop());
});

Deno.test("the next epochd starts at epoch 0 if the orphaned Envoy has died", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  await first.kill();
  Deno.kill(host.findEnvoys().get(0)!, "SIGKILL");
  await until("the orphaned Envoy has exited", () => host.findEnvoys().size === 0);
  const second = await host.startServing();
  assert.deepEqual(second.eventsNamed("epoch_live").map(({ epoch }) => epoch), [0]);
});

Deno.test("stopping epochd before it has taken over terminates the orphaned Envoys and exits with 0", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  await host.node.openStream();
  first.signal("SIGHUP");
  await first.waitForEvent("handoff_live");
  await first.kill();
  assert.equal(host.findEnvoys().size, 2);
  // At the limit, the new supervisor cannot take over until the draining epoch has had its drain time.
  const second = await host.start({ flags: ["--max-draining-epochs", "1", "--drain-time", "600s"] });
  await second.waitForEvent("predecessor_search_began");
  second.signal("SIGTERM");
  await second.waitForEvent("predecessor_empty", ({ epoch }) => epoch === 1);
  assert.deepEqual(second.eventsNamed("drain_cut"), []);
  assert.equal(await second.stop(), 0);
  assert.deepEqual(second.eventsNamed("drain_cut").map(({ epoch, why }) => [epoch, why]), [[0, "stop"]]);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("launch records from an earlier boot are ignored", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  assert.equal(await first.stop(), 0);
  const path = `${host.node.stateDir}/launched-0`;
  const [, , at, ...rest] = Deno.readTextFileSync(path).trim().split(" ");
  // Forge the record of a launched Envoy: its pid is that of a running process (this test), but its boot id is another
  // boot's.
  const start = Deno.readTextFileSync("/proc/self/stat").split(") ")[1]!.split(" ")[19];
  const words = [...rest.slice(0, 3), "another-boot/1"];
  Deno.writeTextFileSync(path, `${Deno.pid} ${start} ${at} ${words.join(" ")}\n`);
  const second = await host.startServing();
  assert.deepEqual(second.eventsNamed("orphan_awaited", "orphan_killed"), []);
  assert.equal(await second.stop(), 0);
});

Deno.test("a supervisor takes the service back when the supervisor that replaced it is killed", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  const traffic = host.node.startTraffic();
  // The first supervisor exits with its last epoch.
  const held = await host.node.openStream();
  const second = await host.start({ flags: ["--ready-marker", host.node.directory.at("run/other")] });
  await second.waitForEvent("epoch_live");
  await second.kill();
  await first.waitForEvent("successor_attached");
  await first.waitForEvent("epoch_live", ({ epoch }) => epoch === 2);
  await first.waitForEvent("ready_changed", ({ ready, epoch }) => ready === true && epoch === 2);
  await assertStreamCompletes(held);
  assertNoFailures(await traffic.stop());
  assert.equal(await first.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("the starting Envoy of a killed second supervisor is killed, and the serving one keeps its admin", async () => {
  await using host = await createHostFixture();
  const [xdsPort] = freePorts(1) as [number];
  await using _hole = startBlackHole(xdsPort);
  const stuck = host.node.writeBootstrap("stuck", { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } });
  const first = await host.startServing();
  const serving = [...host.findEnvoys()];
  const traffic = host.node.startTraffic();
  const admin = host.node.startTraffic(buildAdminTraffic(host.node.adminPort));
  const flags = ["--ready-marker", host.node.directory.at("run/other")];
  const second = await host.start({ bootstrapPath: stuck, flags });
  await Promise.all([second.waitForEvent("epoch_progress"), first.waitForEvent("successor_attached")]);
  await second.kill();
  await until("the starting Envoy has exited", () => !host.findEnvoys().has(1));
  await first.waitForEvent("successor_vanished");
  assert.deepEqual([[...host.findEnvoys()], first.eventsNamed("handoff_began")], [serving, []]);
  assertNoFailures(await admin.stop());
  assertNoFailures(await traffic.stop());
  assert.equal(await first.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("a paused orphaned predecessor blocks neither its successor nor a stop", async () => {
  await using host = await createHostFixture({ statsFlushIntervalMs: 200 });
  const first = await host.startServing({ flags: ENVOY_INFO_LOG });
  await host.node.openStream();
  await first.kill();
  const second = await host.startServing();
  await until("the orphan drains", () => first.log.envoyLines.some((line) => line.includes("closing and draining")));
  Deno.kill(host.findEnvoys().get(0)!, "SIGSTOP");
  second.signal("SIGHUP");
  await second.waitForEvent("handoff_done");
  await assertStreamCompletes(await host.node.openStream());
  assert.deepEqual(second.eventsNamed("epoch_hung", "serving_epoch_died"), []);
  assert.equal(await second.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("with --on-supervisor-death end, epochd exits with 3 and names the orphan that holds its base id", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  await first.kill();
  const traffic = host.node.startTraffic();
  const second = await host.start({ flags: ["--on-supervisor-death", "end"] });
  assert.equal((await within("the second epochd's exit", second.exit)).code, 3);
  const [refused] = second.eventsNamed("preflight_refused");
  assert.equal(refused?.refusal, "base_id_held");
  assert.ok(String(refused?.detail).includes(String(host.findEnvoys().get(0))), String(refused?.detail));
  assertNoFailures(await traffic.stop());
  const third = await host.startServing();
  assert.equal(await third.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("an Envoy started by restart --drained also outlives epochd", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  await until(
    "the API responds",
    async () => (await runEpochd(["status", "--api-socket", first.apiSocket])).code === 0,
  );
  const { code, stderr } = await runEpochd(["restart", "--drained", "--wait", "--api-socket", first.apiSocket]);
  assert.equal(code, 0, stderr);
  assert.deepEqual([...host.findEnvoys().keys()], [0]);
  await first.kill();
  const traffic = host.node.startTraffic();
  const second = await host.startServing();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(second.eventsNamed("epoch_live").map(({ epoch }) => epoch), [1]);
  assert.equal(await second.stop(), 0);
});
