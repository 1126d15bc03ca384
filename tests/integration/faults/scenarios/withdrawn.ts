/**
 * A serving Envoy that another program takes out of service through the admin API.
 *
 * @module
 */

import assert from "node:assert/strict";
import { until } from "../../../support/until.ts";
import type { Scene } from "../support/scene.ts";
import { NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";

async function post(scene: Scene, path: string): Promise<void> {
  const answer = await fetch(`http://127.0.0.1:${scene.adminPort}${path}`, { method: "POST" });
  assert.equal(answer.status, 200);
  await answer.body?.cancel();
}

async function notReady(scene: Scene, note: RegExp): Promise<void> {
  await until(
    "the status is not ready and the ready marker is gone",
    async () => !(await scene.shown()).ready && !scene.hasMarker(),
  );
  const { phase, note: said } = await scene.shown();
  assert.equal(phase, "serving");
  assert.match(said ?? "", note);
}

export const scenarios: readonly Scenario[] = [{
  name: "an external POST /drain_listeners makes the service not ready until the next handoff",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve();
    // epochd checks the listen sockets on each marker refresh, and must have seen them open to notice that they close.
    await until("the ready marker exists", () => scene.hasMarker());
    const first = Deno.readTextFileSync(scene.epochd.readyMarker);
    await until("the ready marker is refreshed", () => Deno.readTextFileSync(scene.epochd.readyMarker) !== first);
    const since = scene.mark();
    await post(scene, "/drain_listeners");
    const told = await scene.event("epoch_withdrawn", undefined, since);
    assert.deepEqual([told.epoch, told.why], [0, "listeners_closed"]);
    await notReady(scene, /closed its listeners/);
    assert.equal(scene.count("handoff_began", since), 0);
    const live = await scene.hup();
    assert.equal(live.to, 1);
    await scene.done(live);
    await scene.unharmed(1);
    assert.equal(scene.count("epoch_withdrawn", since), 1);
    return "not ready while connections were refused";
  },
}, {
  name: "an external POST /healthcheck/fail makes the service not ready until /healthcheck/ok",
  async run(stage) {
    const scene = await stage.serve();
    const since = scene.mark();
    await post(scene, "/healthcheck/fail");
    const told = await scene.event("epoch_withdrawn", undefined, since);
    assert.deepEqual([told.epoch, told.why], [0, "health_failed"]);
    await notReady(scene, /failed its health check/);
    await scene.goesOn();
    await post(scene, "/healthcheck/ok");
    await scene.event("epoch_restored", undefined, since);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return "reported as not ready; requests kept working";
  },
}];
