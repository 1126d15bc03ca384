/**
 * Tests what a rollback restores, and the fallback of a start to the last good plan.
 *
 * @module
 */
import assert from "node:assert/strict";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { startEpochd } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import { createConfigFixture } from "../config/config_fixture.ts";
import { createFixture, findEvents, waitForHandoff } from "../fixture.ts";
import { assertServes, run, SHORT_DRAIN, stopEpochd, waitForCheck, waitForNextEpoch, waitForSync } from "./helpers.ts";

Deno.test("a start whose bootstrap is missing falls back to the last good one", async () => {
  await using fixture = createFixture();
  const first = await fixture.start(SHORT_DRAIN);
  // The command waits until the first revision is written.
  await run(first, "history");
  await stopEpochd(first);
  Deno.removeSync(fixture.bootstrapPath);
  const epochd = await fixture.start({ ...SHORT_DRAIN, baseId: first.baseId });
  await assertServes(fixture, epochd, "first");
  await epochd.waitForEvent("last_good_started");
  await waitForCheck(epochd, 1);
  await waitForSync(epochd, "refused");
});

Deno.test("a start whose bootstrap is missing exits with 2 if there is no last good one", async () => {
  await using fixture = createFixture();
  await using epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath: fixture.directory.at("missing.yaml") });
  assert.equal((await within("epochd to exit", epochd.exit)).code, 2);
  assert.deepEqual(findEvents(epochd, "epoch_spawned"), []);
});

Deno.test("a rollback restores Envoy's flags, and leaves other settings and epochd.yaml alone", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const hasZoneAfter = async (...command: string[]) => {
    const { pid } = await waitForNextEpoch(epochd, () => run(epochd, ...command));
    return Deno.readTextFileSync(`/proc/${pid}/cmdline`).includes("\0--service-zone\0b\0");
  };
  const settings = ['services.edge.envoy_args=["--service-zone", "b"]', "services.edge.watchdog=20s"];
  assert.equal(await hasZoneAfter("config", "set", ...settings, "--wait"), true);
  const saved = fixture.readConfig();
  assert.match(saved, /service-zone/);

  assert.equal(await hasZoneAfter("rollback", "--service", "edge"), false);
  assert.equal(fixture.readConfig(), saved);
  assert.equal(await run(epochd, "config", "get", "services.edge.watchdog"), "20s\n");
  assert.equal(JSON.parse(await run(epochd, "status", "--json")).services.edge.sync?.state, "rolled_back");
  assert.equal(await hasZoneAfter("restart", "--service", "edge", "--force"), true);
});

Deno.test("after a rollback, a file that only the restored bootstrap references is watched", async () => {
  await using fixture = createFixture();
  const bodyPath = fixture.directory.write("body", "one");
  fixture.editBootstrap({ bodyPath });
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--watch-files"] });
  fixture.editBootstrap({ generation: "second" });
  await waitForHandoff(epochd, 1);
  await run(epochd, "rollback", "--wait=drained");

  Deno.writeTextFileSync(bodyPath, "two");
  await until("the new file serves", async () => (await fetchOnce(fixture.listener, { path: "/file" })).body === "two");
  await waitForHandoff(epochd, 3);
  await assertServes(fixture, epochd, "first");
  await waitForSync(epochd, "rolled_back");
});
