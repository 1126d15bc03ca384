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

/**
 * Starts a successor that waits forever for a control plane on `port`, calls `whileStuck`, and lets the handoff time out.
 * Returns the handoff_failed event.
 */
async function timeOutStuckSuccessor(fixture: ScenarioFixture, port: number, whileStuck = () => {}): Promise<LogEvent> {
  const failed = await fixture.assertServingEpochUnaffected(async () => {
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ xds: { kind: "ads", port, initialFetchTimeoutMs: 0 } });
    assert.match(String((await fixture.waitForEvent("epoch_progress", undefined, since)).state), /INITIALIZING/);
    whileStuck();
    await fixture.patchSettings({ live_timeout: "2s" });
    return await fixture.waitForEvent("handoff_failed", undefined, since);
  });
  assert.equal(failed.refusal, "live_timeout");
  await fixture.patchSettings({ live_timeout: "60s" });
  assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
  return failed;
}

export const scenarios: readonly Scenario[] = [{
  name: "a successor stuck on an unresponsive control plane is killed at live_timeout",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const { detail } = await timeOutStuckSuccessor(fixture, unresponsiveXds.port);
    assert.match(String(detail), /2 s: its last state was (PRE_)?INITIALIZING/);
    return "timed out after 2 s; epoch 0 unaffected";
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
    await timeOutStuckSuccessor(await context.startServing({ extraArguments: NO_RETRY }), freePort());
    return "timed out after 2 s; epoch 0 unaffected";
  },
}, {
  name: "a successor paused by SIGSTOP before LIVE is killed at live_timeout",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    await timeOutStuckSuccessor(fixture, unresponsiveXds.port, () => Deno.kill(fixture.getEpochPid(1), "SIGSTOP"));
    assert.equal((await fixture.waitForEvent("epoch_exited", ({ role }) => role === "child", 0)).exitSignal, "SIGKILL");
    return "killed; epoch 0 unaffected";
  },
}];
