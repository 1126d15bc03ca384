import assert from "node:assert/strict";
import { until } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import { isReadyMarkerFresh } from "./support/readiness.ts";

Deno.test("a container restarted in a superseded pod stands by until the new pod is gone", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old");
  await old.waitForReady();
  const traffic = node.startTraffic();
  const next = node.startPod("next");
  await next.waitForReady();
  await old.waitForEvent("superseded");
  await old.kill();
  const again = node.startPod("old", { directory: node.directory.at("old-again") });
  const event = await again.waitForEvent("successor_left_alone");
  assert.deepEqual([event.pod, event.epoch], ["next", 1]);
  next.signal("SIGHUP");
  await next.waitForEvent("handoff_done");
  await until(
    "the new pod is ready as epoch 2",
    async () => (await next.status()).ready && isReadyMarkerFresh(next.marker),
  );
  assert.equal((await again.status()).ready, false);
  assert.deepEqual(again.eventsNamed("epoch_spawned"), []);
  assertNoFailures(await traffic.stop());
  await next.kill();
  await again.waitForReady();
});
