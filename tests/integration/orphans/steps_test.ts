/**
 * Kills epochd at each step of a start, a handoff and a stop, with --on-supervisor-death serve.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readSharedMemoryFlags } from "../../support/envoy/base_ids.ts";
import { runEpochd } from "../../support/epochd.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { freePorts } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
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

Deno.test("the next epochd kills an orphaned Envoy that is not LIVE within live_timeout, without failing requests", async () => {
  await using host = await createHostFixture();
  const [xdsPort] = freePorts(1) as [number];
  await using _hole = startBlackHole(xdsPort);
  const stuck = host.node.writeBootstrap("stuck", { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } });
  const first = await host.startServing();
  const traffic = host.node.startTraffic();
  const serves = host.findEnvoys().get(0)!;
  await first.kill();
  const second = await host.start({ bootstrapPath: stuck });
  const { pid } = await second.waitForEvent("epoch_spawned") as unknown as { pid: number };
  await second.waitForEvent("epoch_progress");
  await second.kill();
  assert.ok(isAlive(pid), "the stuck Envoy must outlive its supervisor");
  const third = await host.startServing({ flags: ["--live-timeout", "2s"] });
  assert.deepEqual(
    third.eventsNamed("orphan_ending").map(({ epoch, signal, why }) => [epoch, signal, why]).slice(0, 1),
    [
      [1, "SIGKILL", "not_live"],
    ],
  );
  assert.ok(!isAlive(pid));
  await until("epoch 0 has exited", () => !isAlive(serves));
  await third.waitForEvent("ready_changed", ({ ready }) => ready === true);
  assertNoFailures(await traffic.stop());
  assert.equal(await third.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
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
  await second.waitForEvent("drain_began");
  assert.equal(await second.stop(), 0);
  assert.deepEqual(second.eventsNamed("orphan_ending").map(({ epoch, signal, why }) => [epoch, signal, why]), [
    [1, "SIGTERM", "stop"],
    [0, "SIGTERM", "stop"],
  ]);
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
  assert.deepEqual(second.eventsNamed("orphan_awaited", "orphan_ending"), []);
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

Deno.test("a supervisor kills the stuck Envoy left by a killed second supervisor and keeps serving", async () => {
  await using host = await createHostFixture();
  const [xdsPort] = freePorts(1) as [number];
  await using _hole = startBlackHole(xdsPort);
  const stuck = host.node.writeBootstrap("stuck", { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } });
  const first = await host.startServing({ flags: ["--live-timeout", "3s"] });
  const traffic = host.node.startTraffic();
  const flags = ["--ready-marker", host.node.directory.at("run/other")];
  const second = await host.start({ bootstrapPath: stuck, flags });
  await second.waitForEvent("epoch_progress");
  await second.kill();
  await first.waitForEvent("orphan_ending", ({ epoch, why }) => epoch === 1 && why === "not_live");
  // The stuck Envoy took the admin address, so a recovery handoff follows.
  await first.waitForEvent("handoff_done");
  assertNoFailures(await traffic.stop());
  assert.equal(await first.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("a paused orphaned predecessor blocks neither its successor nor a stop", async () => {
  await using host = await createHostFixture({ statsFlushIntervalMs: 200 });
  const first = await host.startServing();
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
