/**
 * Successors that are slow to become LIVE or never do.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { LogEvent } from "../../../support/log_lines.ts";
import { freePort } from "../../../support/ports.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import type { Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";

const NO_RETRY = ["--retry-limit", "0"];

/** Shortens live_timeout to 2 s until the current handoff fails, then restores it. Returns the handoff_failed event. */
async function failHandoffByShorteningLiveTimeout(fixture: ScenarioFixture, since: number): Promise<LogEvent> {
  await fixture.patchSettings({ live_timeout: "2s" });
  const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
  await fixture.patchSettings({ live_timeout: "60s" });
  return failed;
}

export const scenarios: readonly Scenario[] = [{
  name: "a successor stuck on an unresponsive control plane is killed at live_timeout",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 } });
    const reported = await fixture.waitForEvent("epoch_progress", undefined, since);
    assert.match(String(reported.state), /INITIALIZING/);
    const failed = await failHandoffByShorteningLiveTimeout(fixture, since);
    assert.equal(failed.refusal, "live_timeout");
    assert.match(String(failed.detail), /2 s: its last state was (PRE_)?INITIALIZING/);
    const live = await fixture.waitForEvent("handoff_live", undefined, since);
    assert.deepEqual([live.from, live.to], [0, 1]);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "timed out after 2 s; a new epoch with the last good bootstrap took over";
  },
}, {
  name: "on_lost_admin keep: epoch 0 serves without its admin after a stuck successor times out",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: [...NO_RETRY, "--on-lost-admin", "keep"] });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 } });
    await fixture.waitForEvent("epoch_progress", undefined, since);
    await failHandoffByShorteningLiveTimeout(fixture, since);
    await fixture.assertHealthy(0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "timed out after 2 s; epoch 0 kept serving";
  },
}, {
  name: "a slow successor succeeds if initial_fetch_timeout is shorter than live_timeout",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: ["--live-timeout", "20s"] });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({
      xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 1_500 },
      generation: "slow",
    });
    const live = await fixture.waitForEvent("handoff_live", undefined, since);
    assert.ok(fixture.countEvents("epoch_progress", since) > 0);
    assert.equal(live.to, 1);
    await fixture.assertHealthy(1);
    return "LIVE after Envoy's fetch timeouts, with progress logged";
  },
}, {
  name: "a successor whose control plane refuses connections is killed at live_timeout",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ xds: { kind: "ads", port: freePort(), initialFetchTimeoutMs: 0 } });
    await fixture.waitForEvent("epoch_progress", undefined, since);
    assert.equal((await failHandoffByShorteningLiveTimeout(fixture, since)).refusal, "live_timeout");
    await fixture.waitForEvent("handoff_live", undefined, since);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "timed out after 2 s; a new epoch with the last good bootstrap took over";
  },
}, {
  name: "a successor paused by SIGSTOP before LIVE is killed at live_timeout",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 } });
    await fixture.waitForEvent("epoch_progress", undefined, since);
    Deno.kill(fixture.getEpochPid(1), "SIGSTOP");
    assert.equal((await failHandoffByShorteningLiveTimeout(fixture, since)).refusal, "live_timeout");
    const exited = await fixture.waitForEvent("epoch_exited", ({ role }) => role === "child", since);
    assert.equal(exited.exitSignal, "SIGKILL");
    await fixture.waitForEvent("handoff_live", undefined, since);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "killed; a new epoch with the last good bootstrap took over";
  },
}];
