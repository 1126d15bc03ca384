/**
 * Epochs that are paused or unresponsive. See stuck.ts for successors that are slow to start.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { fakeEnvoy } from "../../../support/fake_envoy/fake_envoy.ts";
import { freePort } from "../../../support/ports.ts";
import { isAlive } from "../../../support/system/procfs.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import { blackHole } from "../../../support/xds/xds.ts";
import { heldEnvoy } from "../support/held_envoy.ts";
import { smallFileSystem } from "../support/small_file_system.ts";
import { NO_TIMEOUT_MS, type Scenario } from "../support/scenario.ts";
import type { Scene } from "../support/scene.ts";
import { namespaceSkipReason } from "../../../support/system/privileges.ts";

const QUICK = ["--watchdog", "1s"];
const KILL = ["--on-hang", "kill"];

/**
 * Sends SIGSTOP to a process. It is resumed by `resume()` or on disposal, so a failed scenario leaves nothing paused.
 */
function stop(pid: number): Disposable & { goOn(): void } {
  Deno.kill(pid, "SIGSTOP");
  let isStopped = true;
  const goOn = () => {
    if (isStopped) Deno.kill(pid, "SIGCONT");
    isStopped = false;
  };
  const quietly = () => {
    try {
      goOn();
    } catch {
      // The process has been killed.
    }
  };
  return { goOn, [Symbol.dispose]: quietly };
}

/**
 * Waits until epochd reports the epoch as hung and not ready, asserts that this was timely for the given watchdog
 * timeout, and returns the elapsed milliseconds.
 */
async function noticed(scene: Scene, since: number, boundMs: number): Promise<number> {
  const stoppedAtMs = Date.now();
  const hung = await scene.event("epoch_hung", undefined, since);
  await scene.event("ready_changed", ({ ready }) => ready === false, since);
  // With on_hang kill, the replacement epoch may recreate the marker before this test polls for it.
  await until("the ready marker is removed", () => !scene.hasMarker() || scene.count("epoch_live", since) > 0);
  const tookMs = hung.receivedAtMs - stoppedAtMs;
  // epochd polls the admin three times per watchdog period, and each request takes at most a second.
  assert.ok(tookMs < boundMs * 2 + NO_TIMEOUT_MS, `the hang was detected only after ${tookMs} ms`);
  return Math.round(tookMs);
}

/**
 * Shortens the watchdog only until the hang is detected, so that a healthy but CPU-starved replacement is not killed.
 */
async function noticedAndKilled(scene: Scene, since: number): Promise<void> {
  await scene.set({ watchdog: "1s" });
  const relaxed = scene.event("epoch_hung", undefined, since).then(() => scene.set({ watchdog: "30s" }));
  await Promise.all([noticed(scene, since, 1_000), relaxed]);
}

export const scenarios: readonly Scenario[] = [{
  name: "a serving epoch paused by SIGSTOP becomes not ready, and ready again after SIGCONT",
  async run(stage) {
    const scene = await stage.serve();
    const since = scene.mark();
    const stopped = stage.use(stop(scene.pidOf(0)));
    const tookMs = await noticed(scene, since, 3_000);
    const { ready, note } = await scene.shown();
    assert.deepEqual([ready, note], [false, "newest epoch does not answer"]);
    const again = scene.mark();
    stopped.goOn();
    await scene.event("admin_back", undefined, again);
    await scene.event("ready_changed", (event) => event.ready === true, again);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return `detected after ${tookMs} ms; ready again after SIGCONT; requests were only delayed`;
  },
}, {
  name: "on_hang kill: a paused serving epoch is killed and restarted in place",
  mayFail: ["refused", "reset", "closed_early", "timeout"],
  async run(stage) {
    const scene = await stage.serve({ extraArguments: [...KILL, "--on-crash", "restart"] });
    const since = scene.mark();
    stage.use(stop(scene.pidOf(0)));
    await noticedAndKilled(scene, since);
    assert.equal((await scene.event("newest_died", undefined, since)).exitSignal, "SIGKILL");
    await scene.event("epoch_live", undefined, since);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return "killed and restarted as epoch 0";
  },
}, {
  name: "on_hang kill: a serving epoch paused during a drain is killed and restarted with the same number",
  mayFail: ["refused", "reset", "closed_early", "timeout"],
  async run(stage) {
    const scene = await stage.serve({ parentShutdownTimeMs: 12_000, extraArguments: KILL });
    await scene.hup();
    const since = scene.mark();
    stage.use(stop(scene.pidOf(1)));
    await noticedAndKilled(scene, since);
    assert.equal((await scene.event("newest_died", undefined, since)).answer, "revival");
    assert.equal((await scene.event("epoch_live", undefined, since)).epoch, 1);
    await scene.unharmed(1);
    return "killed and restarted as epoch 1";
  },
}, {
  name: "handoffs are queued while the serving epoch is hung and run once it responds",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: QUICK });
    const since = scene.mark();
    const stopped = stage.use(stop(scene.pidOf(0)));
    await noticed(scene, since, 1_000);
    scene.write({ generation: "waits" });
    scene.epochd.signal("SIGHUP");
    await scene.event("trigger_deferred", ({ reason }) => reason === "hung", since);
    await scene.event("trigger_coalesced", undefined, since);
    assert.equal(scene.count("epoch_spawned"), 1);
    stopped.goOn();
    await scene.event("ready_changed", ({ ready }) => ready === true, since);
    assert.equal((await scene.event("handoff_live", undefined, since)).to, 1);
    await until("the changed bootstrap is served", () => scene.traffic.snapshot().generations.includes("waits"));
    await scene.unharmed(1);
    return "queued while paused, then epoch 1 with the change";
  },
}, {
  name: "a handoff completes even if epochd is paused until the predecessor has exited",
  async run(stage) {
    const hole = stage.use(blackHole(freePort()));
    const scene = await stage.serve();
    const since = scene.mark();
    const parent = scene.pidOf(0);
    let stopped: ReturnType<typeof stop> | undefined;
    scene.epochd.log.onEvent(({ event }) => {
      if (event === "epoch_progress") stopped ??= stage.use(stop(scene.epochd.pid));
    });
    scene.write({ generation: "slow", xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 1_000 } });
    await until("the predecessor has exited", () => stopped !== undefined && !isAlive(parent));
    stopped?.goOn();
    await scene.event("handoff_done", undefined, since);
    await scene.unharmed(1);
    assert.deepEqual([scene.count("newest_died", since), scene.count("handoff_failed", since)], [0, 0]);
    return "epoch 1 serves";
  },
}, {
  name: "a serving epoch paused during a handoff is detected, and the handoff continues after SIGCONT",
  async run(stage) {
    const held = heldEnvoy(stage, envoyPath());
    const scene = await stage.serve({ envoyPath: held.path, extraArguments: QUICK });
    const since = scene.mark();
    let stopped: ReturnType<typeof stop> | undefined;
    scene.epochd.log.onEvent(({ event, epoch }) => {
      if (event !== "epoch_spawned" || epoch !== 1) return;
      stopped = stage.use(stop(scene.pidOf(0)));
      held.letAllGo();
    });
    scene.epochd.signal("SIGHUP");
    await noticed(scene, since, 1_000);
    stopped?.goOn();
    await scene.event("ready_changed", ({ ready }) => ready === true, since);
    await scene.event("handoff_live", undefined, since);
    await scene.unharmed(1);
    assert.equal(await scene.goodChange(), 2);
    return "not ready while paused, then epoch 1 serves";
  },
}, {
  name: "epochd resumes a paused predecessor before it makes the successor hang",
  async run(stage) {
    const scene = await stage.serve({ parentShutdownTimeMs: 8_000, extraArguments: ["--on-hang", "kill"] });
    const live = await scene.hup();
    const since = scene.mark();
    stage.use(stop(scene.pidOf(0)));
    await scene.event("handoff_done", ({ handoff }) => handoff === live.handoff, since);
    assert.equal(scene.count("epoch_hung", since), 0);
    assert.equal(scene.count("predecessor_overdue", since), 0);
    await scene.unharmed(1);
    assert.equal(await scene.goodChange(), 2);
    return "epochd sent SIGCONT; the predecessor exited normally; epoch 1 serves";
  },
}, {
  name: "briefly pausing a draining predecessor drops no request",
  async run(stage) {
    const scene = await stage.serve({ parentShutdownTimeMs: 6_000 });
    const live = await scene.hup();
    const stopped = stage.use(stop(scene.pidOf(0)));
    // Stats are flushed every second, and each flush makes the successor query its paused parent.
    await scene.goesOn(400);
    stopped.goOn();
    await scene.event("handoff_done", ({ handoff }) => handoff === live.handoff, 0);
    await scene.unharmed(1);
    return "epoch 1 kept serving";
  },
}, {
  name: "a hung epoch is detected even while the ready marker's disk is full",
  skipReason: namespaceSkipReason,
  async run(stage) {
    const disk = smallFileSystem(stage);
    assert.ok(disk !== undefined, "cannot mount a tmpfs");
    const readyMarker = `${disk.path}/ready`;
    const scene = await stage.serve({ extraArguments: [...QUICK, "--ready-marker", readyMarker] });
    const full = scene.mark();
    disk.fill();
    await scene.event("marker_failed", undefined, full);
    const since = scene.mark();
    const stopped = stage.use(stop(scene.pidOf(0)));
    const hung = await scene.event("epoch_hung", undefined, since);
    assert.ok(Number(hung.silentMs) < NO_TIMEOUT_MS, `the hang was detected only after ${hung.silentMs} ms`);
    stopped.goOn();
    await scene.event("admin_back", undefined, since);
    disk.empty();
    await scene.event("marker_back", undefined, since);
    await scene.goesOn();
    const live = await scene.hup();
    assert.equal(live.to, 1);
    return "detected in time; the marker was written again once there was space";
  },
}, {
  name: "an admin that accepts connections but never responds (fake Envoy) makes the service not ready",
  async run(stage) {
    const fakes = stage.use(tempDir());
    const envoy = fakeEnvoy(fakes.path);
    const scene = stage.prepare({ envoyPath: envoy.path, extraArguments: QUICK });
    await scene.event("epoch_live", undefined, 0);
    const since = scene.mark();
    envoy.behave({ admin: "hang" });
    await noticed(scene, since, 1_000);
    const again = scene.mark();
    envoy.behave({ admin: "answer" });
    await scene.event("admin_back", undefined, again);
    await scene.event("ready_changed", ({ ready }) => ready === true, again);
    return "not ready while the admin was unresponsive";
  },
}];
