import assert from "node:assert/strict";
import { until } from "../../support/until.ts";
import { assertUnhurt } from "../scene.ts";
import { node } from "./support/node.ts";
import { isMarkerFresh } from "./support/readiness.ts";

Deno.test("a container restarted in a superseded pod stands by until the new pod is gone", async () => {
  await using here = node();
  const old = here.pod("old");
  await old.ready();
  const traffic = here.traffic();
  const next = here.pod("next");
  await next.ready();
  await old.event("superseded");
  await old.kill();
  const again = here.pod("old", { directory: here.directory.at("old-again") });
  const told = await again.event("successor_left_alone");
  assert.deepEqual([told.pod, told.epoch], ["next", 1]);
  next.signal("SIGHUP");
  await next.event("handoff_done");
  await until("the new pod is ready as epoch 2", async () => (await next.status()).ready && isMarkerFresh(next.marker));
  assert.equal((await again.status()).ready, false);
  assert.deepEqual(again.said("epoch_spawned"), []);
  assertUnhurt(await traffic.stop());
  await next.kill();
  await again.ready();
});
