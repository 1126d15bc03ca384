/**
 * Epochs that are paused or unresponsive. See stuck.ts for successors that are slow to start.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../../support/envoy/admin.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { createBlockingEnvoy } from "../support/envoy_wrappers.ts";
import { mountSmallFileSystem } from "../support/small_file_system.ts";
import { MAX_RECOVERY_MS, type Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

const SHORT_WATCHDOG = ["--watchdog", "1s"];
const KILL_ON_HANG = ["--on-hang", "kill"];

/**
 * Sends SIGSTOP to a process. It is resumed by `resume()` or on disposal, so a failed scenario leaves nothing paused.
 */
function pauseProcess(pid: number): Disposable & { resume(): void } {
  Deno.kill(pid, "SIGSTOP");
  let isStopped = true;
  const resume = () => {
    if (isStopped) Deno.kill(pid, "SIGCONT");
    isStopped = false;
  };
  const resumeIfAlive = () => {
    try {
      resume();
    } catch {
      // The process has been killed.
    }
  };
  return { resume, [Symbol.dispose]: resumeIfAlive };
}

/**
 * Waits until epochd reports the epoch as hung and not ready, asserts that this was timely for the given watchdog
 * timeout, and returns the elapsed milliseconds.
 */
async function waitForHangDetection(fixture: ScenarioFixture, since: number, watchdogMs: number): Promise<number> {
  const stoppedAtMs = Date.now();
  const hung = await fixture.waitForEvent("epoch_hung", undefined, since);
  await fixture.waitForEvent("ready_changed", ({ ready }) => ready === false, since);
  // With `on_hang: kill`, the Envoy that replaces the hung one may recreate the ready marker before this test sees it
  // missing.
  await until(
    "the ready marker is removed",
    () => !fixture.hasReadyMarker() || fixture.countEvents("epoch_live", since) > 0,
  );
  const tookMs = hung.receivedAtMs - stoppedAtMs;
  // epochd polls at least three times per watchdog period.
  assert.ok(tookMs < watchdogMs * 2 + MAX_RECOVERY_MS, `the hang was detected only after ${tookMs} ms`);
  return Math.round(tookMs);
}

/**
 * Shortens the watchdog only until the hang is detected, so that a healthy but CPU-starved replacement is not killed.
 */
async function detectHangWithShortWatchdog(fixture: ScenarioFixture, since: number): Promise<void> {
  await fixture.patchSettings({ watchdog: "1s" });
  const relaxed = fixture.waitForEvent("epoch_hung", undefined, since).then(() =>
    fixture.patchSettings({ watchdog: "30s" })
  );
  await Promise.all([waitForHangDetection(fixture, since, 1_000), relaxed]);
}

export const scenarios: readonly Scenario[] = [{
  name: "a serving epoch paused by SIGSTOP becomes not ready, and ready again after SIGCONT",
  async run(context) {
    const fixture = await context.startServing();
    const since = fixture.getLogPosition();
    const stopped = context.use(pauseProcess(fixture.getEpochPid(0)));
    // The clients give up after 10 s, which is also the default.
    await fixture.patchSettings({ watchdog: "2s" });
    const tookMs = await waitForHangDetection(fixture, since, 2_000);
    const { ready, note } = await fixture.fetchStatus();
    assert.deepEqual([ready, note], [false, "the serving epoch is hung: its process is stopped"]);
    await fixture.waitForEvent("admin_silent", undefined, since);
    const again = fixture.getLogPosition();
    stopped.resume();
    await fixture.waitForEvent("admin_restored", undefined, again);
    await fixture.waitForEvent("ready_changed", (event) => event.ready === true, again);
    await fixture.assertHealthy(0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return `detected after ${tookMs} ms; ready again after SIGCONT; requests were only delayed`;
  },
}, {
  name: "on_hang kill: a paused serving epoch is killed and restarted in place",
  crashes: 1,
  mayFail: ["timeout"],
  async run(context) {
    const fixture = await context.startServing({ extraArguments: [...KILL_ON_HANG, "--on-crash", "restart"] });
    await fixture.waitForKeptSockets();
    const since = fixture.getLogPosition();
    context.use(pauseProcess(fixture.getEpochPid(0)));
    await detectHangWithShortWatchdog(fixture, since);
    assert.equal((await fixture.waitForEvent("serving_epoch_died", undefined, since)).exitSignal, "SIGKILL");
    await fixture.waitForEvent("epoch_live", undefined, since);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "killed and restarted as epoch 1";
  },
}, {
  name: "on_hang kill: a serving epoch paused during a drain is killed and restarted with the same number",
  crashes: 1,
  mayFail: ["timeout"],
  async run(context) {
    const fixture = await context.startServing({ extraArguments: KILL_ON_HANG });
    const held = await fixture.holdStreamAndHandOver();
    const since = fixture.getLogPosition();
    context.use(pauseProcess(fixture.getEpochPid(1)));
    await detectHangWithShortWatchdog(fixture, since);
    assert.equal((await fixture.waitForEvent("serving_epoch_died", undefined, since)).answer, "revival");
    assert.equal((await fixture.waitForEvent("epoch_live", undefined, since)).epoch, 1);
    await assertStreamCompletes(held);
    await fixture.assertHealthy(1);
    return "killed and restarted as epoch 1";
  },
}, {
  name: "handoffs are queued while the serving epoch is hung and run once it responds",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: SHORT_WATCHDOG });
    const since = fixture.getLogPosition();
    const stopped = context.use(pauseProcess(fixture.getEpochPid(0)));
    await waitForHangDetection(fixture, since, 1_000);
    await fixture.waitForEvent("admin_silent", undefined, since);
    fixture.writeBootstrap({ generation: "waits" });
    fixture.epochd.signal("SIGHUP");
    await fixture.waitForEvent("trigger_deferred", ({ reason }) => reason === "admin_silent", since);
    fixture.epochd.signal("SIGHUP");
    await fixture.waitForEvent("trigger_coalesced", undefined, since);
    assert.equal(fixture.countEvents("epoch_spawned"), 1);
    stopped.resume();
    await fixture.waitForEvent("ready_changed", ({ ready }) => ready === true, since);
    assert.equal((await fixture.waitForEvent("handoff_live", undefined, since)).to, 1);
    await until("the changed bootstrap is served", () => fixture.traffic.snapshot().generations.includes("waits"));
    await fixture.assertHealthy(1);
    return "queued while paused, then epoch 1 with the change";
  },
}, {
  name: "a handoff completes even if epochd is paused until the successor is LIVE",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing();
    const since = fixture.getLogPosition();
    let stopped: ReturnType<typeof pauseProcess> | undefined;
    fixture.epochd.log.onEvent(({ event }) => {
      if (event === "epoch_progress") stopped ??= context.use(pauseProcess(fixture.epochd.pid));
    });
    fixture.writeBootstrap({
      generation: "slow",
      xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 1_000 },
    });
    await until("the successor serves", () => fixture.traffic.snapshot().generations.includes("slow"));
    // Nothing is committed yet. Each stats flush now goes without epochd's reply, which must not block the admin for good.
    assert.equal((await serverInfo(fixture.admin)).epoch, 0);
    stopped?.resume();
    await fixture.waitForEvent("handoff_done", undefined, since);
    await fixture.assertHealthy(1);
    assert.deepEqual([fixture.countEvents("serving_epoch_died", since), fixture.countEvents("handoff_failed", since)], [
      0,
      0,
    ]);
    return "epoch 1 serves";
  },
}, {
  name: "a serving epoch paused during a handoff is detected, and the handoff continues after SIGCONT",
  async run(context) {
    const held = createBlockingEnvoy(context, envoyPath());
    const fixture = await context.startServing({ envoyPath: held.path, extraArguments: SHORT_WATCHDOG });
    const since = fixture.getLogPosition();
    await fixture.sighupAndWait("epoch_spawned");
    const stopped = context.use(pauseProcess(fixture.getEpochPid(0)));
    await waitForHangDetection(fixture, since, 1_000);
    stopped.resume();
    held.releaseAll();
    await fixture.waitForEvent("ready_changed", ({ ready }) => ready === true, since);
    await fixture.waitForEvent("handoff_live", undefined, since);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "not ready while paused, then epoch 1 serves";
  },
}, {
  name:
    "a paused draining epoch delays neither the serving epoch nor a handoff, and its stream continues after SIGCONT",
  async run(context) {
    const fixture = await context.startServing({ traffic: { keepAliveClients: 0 } });
    const held = fixture.traffic.hold({ stallMs: 120_000 });
    await held.opened;
    await fixture.sighupAndWait();
    await until("only the stream is left", async () => await fixture.fetchDrainingConnections(0) === 1);
    const stopped = context.use(pauseProcess(fixture.getEpochPid(0)));
    await until("epoch 0 does not respond", async () => await fixture.fetchDrainingConnections(0) === undefined);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    stopped.resume();
    await assertStreamCompletes(held);
    await fixture.assertHealthy(2);
    assert.equal(fixture.countEvents("drain_cut"), 0);
    return "epoch 2 followed while epoch 0 was paused; the stream completed";
  },
}, {
  name: "a paused draining epoch is resumed at its deadline, so that it exits without SIGKILL",
  mayFail: ["broken_stream"],
  async run(context) {
    const fixture = await context.startServing({ parentShutdownTimeMs: 8_000, traffic: { keepAliveClients: 0 } });
    await fixture.holdStreamAndHandOver();
    context.use(pauseProcess(fixture.getEpochPid(0)));
    assert.equal((await fixture.waitForEvent("drain_cut", undefined, 0)).why, "deadline");
    assert.equal((await fixture.waitForEvent("epoch_exited", undefined, 0)).exitCode, 0);
    await fixture.assertHealthy(1);
    return "epoch 0 exited normally; epoch 1 kept serving";
  },
}, {
  name: "a hung epoch is detected even while the ready marker's disk is full",
  skipReason: namespaceSkipReason,
  async run(context) {
    const disk = mountSmallFileSystem(context);
    assert.ok(disk !== undefined, "cannot mount a tmpfs");
    const readyMarker = `${disk.path}/ready`;
    const fixture = await context.startServing({ extraArguments: [...SHORT_WATCHDOG, "--ready-marker", readyMarker] });
    const full = fixture.getLogPosition();
    disk.fill();
    await fixture.waitForEvent("marker_failed", undefined, full);
    const since = fixture.getLogPosition();
    const stopped = context.use(pauseProcess(fixture.getEpochPid(0)));
    const hung = await fixture.waitForEvent("epoch_hung", undefined, since);
    assert.ok(
      Number(hung.unresponsiveMs) < MAX_RECOVERY_MS,
      `the hang was detected only after ${hung.unresponsiveMs} ms`,
    );
    stopped.resume();
    await fixture.waitForEvent("epoch_restored", undefined, since);
    disk.empty();
    await fixture.waitForEvent("marker_restored", undefined, since);
    await fixture.waitForMoreRequests();
    const live = await fixture.sighupAndWait();
    assert.equal(live.to, 1);
    return "detected in time; the marker was written again once there was space";
  },
}];
