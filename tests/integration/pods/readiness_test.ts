import assert from "node:assert/strict";
import { until, within } from "../../support/until.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import { isReadyMarkerFresh } from "./support/readiness.ts";

Deno.test("with --when-superseded exit, the old supervisor keeps its marker until the new one has written its own", async () => {
  await using node = createNodeFixture();
  const flags = ["--when-superseded", "exit"];
  const old = node.startPod("old", { watchdog: "30s", flags });
  await old.waitForReady();
  // The new supervisor cannot write its marker as long as this directory is missing.
  const directory = node.directory.at("markers");
  const marker = `${directory}/ready`;
  const next = node.startPod("next", { watchdog: "30s", flags: [...flags, "--ready-marker", marker] });
  await next.waitForEvent("marker_failed");
  await old.waitForEvent("epoch_exited");
  assert.deepEqual([(await old.status()).phase, isReadyMarkerFresh(old.marker)], ["superseded", true]);
  Deno.mkdirSync(directory);
  await until("the old marker is removed", () => !isReadyMarkerFresh(old.marker), { everyMs: 1 });
  assert.ok(isReadyMarkerFresh(marker));
  assert.equal((await within("the old supervisor's exit", old.exit)).code, 0);
});
