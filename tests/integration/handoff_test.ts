/**
 * Tests the lifecycle of `epochd run` with a real Envoy under traffic: handoffs, shutdown, signals, crashes.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { isAlive } from "../support/system/procfs.ts";
import { until, within } from "../support/until.ts";
import { createBlockingEnvoy } from "./faults/support/envoy_wrappers.ts";
import {
  assertExitedCleanly,
  assertNoFailures,
  assertStreamCompletes,
  createFixture,
  findEvents,
  makeAccessLogBootstrapEdit,
  waitForHandoff,
} from "./fixture.ts";

/** Long enough that no deadline cuts a held stream on a busy machine. */
const NO_DEADLINE = { parentShutdownTimeMs: 300_000 };

Deno.test("SIGHUP hot restarts Envoy without failing a request or breaking an open stream", async () => {
  await using fixture = createFixture();
  // Other tests run dist/epochd, which does not contain the pinned Deno if it was built with the substitute runtime.
  const epochd = await fixture.start({ ...NO_DEADLINE, program: "source" });
  const traffic = fixture.startTraffic();
  for (const number of [1, 2]) {
    const held = traffic.hold();
    await held.opened;
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, number);
    const { epoch, state } = await serverInfo(fixture.admin);
    assert.deepEqual({ epoch, state }, { epoch: number, state: "LIVE" });
    await assertStreamCompletes(held);
    await waitForHandoff(epochd, number, "done");
    assert.equal(epochd.envoyPids().length, 1);
  }
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.epochs, [0, 1, 2]);
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assertExitedCleanly(epochd, [0, 1]);
});

Deno.test("SIGHUPs during a handoff are queued and coalesced into one more handoff", async () => {
  await using stack = new AsyncDisposableStack();
  const envoy = createBlockingEnvoy(stack, envoyPath());
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...NO_DEADLINE, drainTimeMs: 1_000, envoyPath: envoy.path });
  const traffic = fixture.startTraffic();
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 1);
  for (let i = 1; i <= 3; i++) {
    epochd.signal("SIGHUP");
    await until(`signal ${i} is received`, () => findEvents(epochd, "signal_received").length === i + 1);
  }
  envoy.releaseAll();
  for (const number of [1, 2]) await waitForHandoff(epochd, number, "done");
  assertNoFailures(await traffic.stop());
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assert.deepEqual(findEvents(epochd, "handoff_began").map(({ from, to }) => [from, to]), [[0, 1], [1, 2]]);
  assert.equal(findEvents(epochd, "trigger_coalesced").length, 2);
  assertExitedCleanly(epochd, [0, 1]);
});

for (const signal of ["SIGTERM", "SIGINT"] as const) {
  Deno.test(`${signal} drains Envoy, lets an open stream finish and exits with 0`, async () => {
    await using fixture = createFixture();
    const epochd = await fixture.start({ drainTimeMs: 10_000, parentShutdownTimeMs: 15_000 });
    const traffic = fixture.startTraffic();
    const held = traffic.hold();
    await held.opened;
    epochd.signal(signal);
    await epochd.waitForEvent("drain_began");
    // Envoy still accepts connections while it drains. The background traffic keeps the drain from ending early.
    assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).status, 200);
    await assertStreamCompletes(held);
    assertNoFailures(await traffic.stop());
    const { code, signal: endedBy } = await within("epochd's exit", epochd.exit);
    assert.deepEqual({ code, endedBy }, { code: 0, endedBy: null });
    assert.deepEqual(epochd.envoyPids(), []);
    const [ended] = findEvents(epochd, "drain_ended");
    assert.deepEqual([ended?.why, ended?.connections], ["quiet", 0]);
    assert.deepEqual(findEvents(epochd, "ended").map(({ exitCode }) => exitCode), [0]);
  });
}

Deno.test("shutdown cuts an open stream when the drain time ends or on a second SIGTERM", async () => {
  for (const signals of [1, 2]) {
    await using fixture = createFixture();
    const drainTimeMs = signals === 1 ? 1_000 : 60_000;
    const epochd = await fixture.start({ drainTimeMs, parentShutdownTimeMs: drainTimeMs + 1_000 });
    const traffic = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 });
    const held = traffic.hold({ chunks: 10_000, everyMs: 50 });
    await held.opened;
    epochd.signal("SIGTERM");
    await epochd.waitForEvent("drain_began");
    if (signals === 2) epochd.signal("SIGTERM");
    assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
    assert.equal((await held.outcome).kind, "broken");
    const [ended] = findEvents(epochd, "drain_ended");
    assert.equal(ended?.why, signals === 1 ? "time_over" : "second_signal");
  }
});

Deno.test("SIGTERM after a handoff drains the predecessor and the serving epoch at the same time", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...NO_DEADLINE, drainTimeMs: 60_000 });
  const traffic = fixture.startTraffic();
  const held = traffic.hold();
  await held.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  epochd.signal("SIGTERM");
  await epochd.waitForEvent("drain_began");
  await assertStreamCompletes(held);
  assertNoFailures(await traffic.stop());
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  assertExitedCleanly(epochd, [0]);
  assert.deepEqual(findEvents(epochd, "drain_cut"), []);
});

Deno.test("SIGUSR1 makes every epoch reopen its access log", async () => {
  await using fixture = createFixture();
  const logPath = fixture.directory.at("access.log");
  fixture.editBootstrap({ change: makeAccessLogBootstrapEdit({ path: logPath }) });
  const flags = ["--file-flush-interval-msec", "50"].flatMap((item) => ["--envoy-arg", item]);
  const epochd = await fixture.start({ ...NO_DEADLINE, extraArguments: flags });
  const rotate = async (rotation: number) => {
    await fetchOnce(fixture.listener, { path: `/direct/before-${rotation}` });
    await until("the access log is written", () => Deno.readTextFileSync(logPath).includes(`before-${rotation}`));
    Deno.renameSync(logPath, `${logPath}.${rotation}`);
    const mark = epochd.log.nextEventIndex();
    epochd.signal("SIGUSR1");
    const { epochs } = await epochd.waitForEvent("logs_reopened", undefined, { since: mark });
    await until("the reopened access log is written", async () => {
      await fetchOnce(fixture.listener, { path: `/direct/after-${rotation}` });
      return Deno.readTextFileSync(logPath).includes(`after-${rotation}`);
    });
    return epochs;
  };
  assert.deepEqual(await rotate(1), [0]);
  const traffic = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 });
  const held = traffic.hold();
  await held.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  assert.deepEqual(await rotate(2), [1, 0]);
  await assertStreamCompletes(held);
  await until("the predecessor logs to the new file", () => Deno.readTextFileSync(logPath).includes("/stream"));
});

Deno.test("epochd exits with 1 and removes the ready marker when the serving epoch dies", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  await until("the ready marker exists", () => Deno.statSync(epochd.readyMarker).isFile);
  const [pid] = epochd.envoyPids();
  assert.ok(pid !== undefined);
  Deno.kill(pid, "SIGKILL");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
  assert.deepEqual(epochd.envoyPids(), []);
  const [died] = findEvents(epochd, "serving_epoch_died");
  assert.deepEqual([died?.exitSignal, died?.answer, died?.epoch], ["SIGKILL", "exit", 0]);
  assert.throws(() => Deno.statSync(epochd.readyMarker), Deno.errors.NotFound);
});

Deno.test("killing epochd also ends Envoy, and a new epochd can reuse the base id immediately", async () => {
  await using fixture = createFixture();
  const first = await fixture.start();
  const [pid] = first.envoyPids();
  assert.ok(pid !== undefined);
  first.signal("SIGKILL");
  await first.exit;
  const second = await fixture.start({ baseId: first.baseId });
  assert.equal(isAlive(pid), false);
  assert.equal((await serverInfo(fixture.admin)).epoch, 0);
  assert.notDeepEqual(second.envoyPids(), [pid]);
});
