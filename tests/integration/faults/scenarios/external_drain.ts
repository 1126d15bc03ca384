/**
 * A serving Envoy that another program takes out of service through the admin API.
 *
 * @module
 */

import assert from "node:assert/strict";
import { until } from "../../../support/until.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import { NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";

async function postToAdmin(fixture: ScenarioFixture, path: string): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${fixture.adminPort}${path}`, { method: "POST" });
  assert.equal(response.status, 200);
  await response.body?.cancel();
}

async function waitUntilNotReady(fixture: ScenarioFixture, note: RegExp): Promise<void> {
  await until(
    "the status is not ready and the ready marker is gone",
    async () => !(await fixture.fetchStatus()).ready && !fixture.hasReadyMarker(),
  );
  const { phase, note: actualNote } = await fixture.fetchStatus();
  assert.equal(phase, "serving");
  assert.match(actualNote ?? "", note);
}

export const scenarios: readonly Scenario[] = [{
  name: "an external POST /drain_listeners makes the service not ready until the next handoff",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing();
    // epochd checks the listen sockets on each marker refresh, and must have seen them open to notice that they close.
    await until("the ready marker exists", () => fixture.hasReadyMarker());
    const first = Deno.readTextFileSync(fixture.epochd.readyMarker);
    await until("the ready marker is refreshed", () => Deno.readTextFileSync(fixture.epochd.readyMarker) !== first);
    const since = fixture.getLogPosition();
    await postToAdmin(fixture, "/drain_listeners");
    const event = await fixture.waitForEvent("epoch_withdrawn", undefined, since);
    assert.deepEqual([event.epoch, event.why], [0, "listeners_closed"]);
    await waitUntilNotReady(fixture, /closed its listeners/);
    assert.equal(fixture.countEvents("handoff_began", since), 0);
    const live = await fixture.sighupAndWait();
    assert.equal(live.to, 1);
    await fixture.waitForHandoffDone(live);
    await fixture.assertHealthy(1);
    assert.equal(fixture.countEvents("epoch_withdrawn", since), 1);
    return "not ready while connections were refused";
  },
}, {
  name: "an external POST /healthcheck/fail makes the service not ready until /healthcheck/ok",
  async run(context) {
    const fixture = await context.startServing();
    const since = fixture.getLogPosition();
    await postToAdmin(fixture, "/healthcheck/fail");
    const event = await fixture.waitForEvent("epoch_withdrawn", undefined, since);
    assert.deepEqual([event.epoch, event.why], [0, "health_failed"]);
    await waitUntilNotReady(fixture, /failed its health check/);
    await fixture.waitForMoreRequests();
    await postToAdmin(fixture, "/healthcheck/ok");
    await fixture.waitForEvent("epoch_restored", undefined, since);
    await fixture.assertHealthy(0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "reported as not ready; requests kept working";
  },
}];
