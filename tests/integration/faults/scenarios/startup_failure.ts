/**
 * Bootstraps that pass preflight but make Envoy exit at startup.
 *
 * @module
 */

import assert from "node:assert/strict";
import { waitForSync } from "../../desired/helpers.ts";
import { unbindableListenerOptions } from "../../../support/envoy/unbindable.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";

const NO_RETRY = ["--retry-limit", "0"];

/** Writes a bootstrap that fails at startup, and waits for its handoff to fail. */
async function runFailingHandoff(fixture: ScenarioFixture, generation: string): Promise<void> {
  const since = fixture.getLogPosition();
  fixture.writeBootstrap({ ...unbindableListenerOptions(), generation });
  const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
  assert.deepEqual([failed.refusal, failed.from, failed.to], ["child_died", 0, 1]);
}

export const scenarios: readonly Scenario[] = [{
  name: "a bootstrap that fails at startup is retried up to retry_limit, and again if the file returns to it",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ["--retry-limit", "1"] });
    const bad = unbindableListenerOptions();
    await fixture.assertServingEpochUnaffected(async () => {
      fixture.writeBootstrap(bad);
      await until("two handoffs have failed", () => fixture.countEvents("handoff_failed") === 2);
    });
    assert.equal(fixture.countEvents("retry_planned"), 1);
    assert.match((await fixture.epochd.command("status")).stdout, /refused .* ago: child_died/);
    const again = fixture.getLogPosition();
    fixture.writeBootstrap();
    await waitForSync(fixture.epochd, "synced");
    fixture.writeBootstrap(bad);
    assert.equal((await fixture.waitForEvent("handoff_failed", undefined, again)).refusal, "child_died");
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    assert.doesNotMatch((await fixture.epochd.command("status")).stdout, /refused .* ago/);
    return "two attempts; epoch 0 unaffected";
  },
}, {
  name: "the serving epoch keeps its pid, admin and stream through ten bootstraps that fail at startup",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    await fixture.assertServingEpochUnaffected(async () => {
      for (let round = 1; round <= 10; round++) await runFailingHandoff(fixture, `bad-${round}`);
    });
    assert.deepEqual(fixture.traffic.snapshot().generations, ["first"]);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "ten refused; epoch 0 unaffected";
  },
}, {
  name: "the serving epoch keeps its admin on a unix socket when a successor fails at startup",
  async run(context) {
    const adminPath = context.use(tempDir()).at("admin");
    const fixture = await context.startServing({
      extraArguments: NO_RETRY,
      bootstrap: { adminPath },
      traffic: { admin: { path: adminPath } },
    });
    await fixture.assertServingEpochUnaffected(() => runFailingHandoff(fixture, "bad"));
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    await fixture.assertHealthy(1);
    return "same as with a TCP admin";
  },
}];
