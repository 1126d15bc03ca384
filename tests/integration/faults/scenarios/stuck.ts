/**
 * Successors that are slow to become LIVE or never do.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { LogEvent } from "../../../support/log_lines.ts";
import { freePort } from "../../../support/ports.ts";
import { blackHole } from "../../../support/xds/xds.ts";
import type { Scenario } from "../support/scenario.ts";
import type { Scene } from "../support/scene.ts";

const ONE_TRY = ["--retry-limit", "0"];

/** Shortens live_timeout to 2 s until the current handoff fails, then restores it. Returns the handoff_failed event. */
async function givenUp(scene: Scene, since: number): Promise<LogEvent> {
  await scene.set({ live_timeout: "2s" });
  const failed = await scene.event("handoff_failed", undefined, since);
  await scene.set({ live_timeout: "60s" });
  return failed;
}

export const scenarios: readonly Scenario[] = [{
  name: "a successor stuck on an unresponsive control plane is killed at live_timeout",
  async run(stage) {
    const hole = stage.use(blackHole(freePort()));
    const scene = await stage.serve({ extraArguments: ONE_TRY });
    const since = scene.mark();
    scene.write({ xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 0 } });
    const shown = await scene.event("epoch_progress", undefined, since);
    assert.match(String(shown.state), /INITIALIZING/);
    const failed = await givenUp(scene, since);
    assert.equal(failed.refusal, "live_timeout");
    assert.match(String(failed.detail), /2 s: its admin said (PRE_)?INITIALIZING/);
    const live = await scene.event("handoff_live", undefined, since);
    assert.deepEqual([live.from, live.to], [0, 1]);
    await scene.unharmed(1);
    assert.equal(await scene.goodChange(), 2);
    return "timed out after 2 s; a new epoch with the last good bootstrap took over";
  },
}, {
  name: "on_lost_admin keep: epoch 0 serves without its admin after a stuck successor times out",
  async run(stage) {
    const hole = stage.use(blackHole(freePort()));
    const scene = await stage.serve({ extraArguments: [...ONE_TRY, "--on-lost-admin", "keep"] });
    const since = scene.mark();
    scene.write({ xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 0 } });
    await scene.event("epoch_progress", undefined, since);
    await givenUp(scene, since);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return "timed out after 2 s; epoch 0 kept serving";
  },
}, {
  name: "a slow successor succeeds if initial_fetch_timeout is shorter than live_timeout",
  async run(stage) {
    const hole = stage.use(blackHole(freePort()));
    const scene = await stage.serve({ extraArguments: ["--live-timeout", "20s"] });
    const since = scene.mark();
    scene.write({ xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 1_500 }, generation: "slow" });
    const live = await scene.event("handoff_live", undefined, since);
    assert.ok(scene.count("epoch_progress", since) > 0);
    assert.equal(live.to, 1);
    await scene.unharmed(1);
    return "LIVE after Envoy's fetch timeouts, with progress logged";
  },
}, {
  name: "a successor whose control plane refuses connections is killed at live_timeout",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ONE_TRY });
    const since = scene.mark();
    scene.write({ xds: { kind: "ads", port: freePort(), initialFetchTimeoutMs: 0 } });
    await scene.event("epoch_progress", undefined, since);
    assert.equal((await givenUp(scene, since)).refusal, "live_timeout");
    await scene.event("handoff_live", undefined, since);
    await scene.unharmed(1);
    assert.equal(await scene.goodChange(), 2);
    return "timed out after 2 s; a new epoch with the last good bootstrap took over";
  },
}, {
  name: "a successor paused by SIGSTOP before LIVE is killed at live_timeout",
  async run(stage) {
    const hole = stage.use(blackHole(freePort()));
    const scene = await stage.serve({ extraArguments: ONE_TRY });
    const since = scene.mark();
    scene.write({ xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 0 } });
    await scene.event("epoch_progress", undefined, since);
    Deno.kill(scene.pidOf(1), "SIGSTOP");
    assert.equal((await givenUp(scene, since)).refusal, "live_timeout");
    const exited = await scene.event("epoch_exited", ({ role }) => role === "child", since);
    assert.equal(exited.exitSignal, "SIGKILL");
    await scene.event("handoff_live", undefined, since);
    await scene.unharmed(1);
    assert.equal(await scene.goodChange(), 2);
    return "killed; a new epoch with the last good bootstrap took over";
  },
}];
