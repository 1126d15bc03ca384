/**
 * Tests that a deleted pod keeps serving until the old pod or a replacement has taken over.
 *
 * @module
 */

import assert from "node:assert/strict";
import { runEpochd } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";

/** A wait that even a busy machine does not exceed. */
const PATIENT = { flags: ["--replacement-wait", "60s"] };

Deno.test("when the new pod is deleted, the draining old pod takes over again with its last bootstrap", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old", { flags: ["--no-watch-config"] });
  await old.waitForReady();
  const held = await node.openStream();
  const traffic = node.startTraffic();
  const next = node.startPod("next", PATIENT);
  await old.waitForEvent("superseded");
  node.writeBootstrap("old", { generation: "edited" });
  assert.equal(await next.stop(), 0);
  await old.waitForLive(2);
  await assertStreamCompletes(held);
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.ok(!report.generations.includes("edited"));
  assert.deepEqual(next.eventsNamed("drain_began"), []);
  assert.deepEqual(old.eventsNamed("successor_vanished"), []);
  assert.equal((await fetchOnce({ port: node.listenPort }, { path: "/direct" })).headers.get("x-generation"), "old");
});

Deno.test("when the new pod is deleted, a restarted container of the old pod takes over again", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old");
  await old.waitForReady();
  const next = node.startPod("next", PATIENT);
  await next.waitForReady();
  await old.kill();
  const again = node.startPod("old", { directory: node.directory.at("old-again") });
  await again.waitForEvent("successor_left_alone");
  const traffic = node.startTraffic();
  assert.equal(await next.stop(), 0);
  await again.waitForLive(2);
  assertNoFailures(await traffic.stop());
});

Deno.test("the replacement of a deleted pod takes over, and is Ready while that pod drains", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old", { ...PATIENT, drainTime: "100s" });
  await old.waitForReady();
  const held = await node.openStream();
  const traffic = node.startTraffic();
  old.signal("SIGTERM");
  await old.waitForEvent("successor_awaited");
  await node.startPod("next").waitForReady();
  await assertStreamCompletes(held);
  assert.equal((await within("the old pod's exit", old.exit)).code, 0);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(old.eventsNamed("drain_began"), []);
});

Deno.test("a pod with a refused bootstrap falls back to the last good one only if the old pod is deleted", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old", PATIENT);
  await old.waitForReady();
  const readJournal = () => Deno.readTextFileSync(`${node.stateDir}/journal.v2.json`);
  await until("the last good plan is saved", () => JSON.parse(readJournal()).plans.bootstrap.lastGood);
  const traffic = node.startTraffic();
  const bootstrapPath = node.writeBootstrap("typo", { change: (bootstrap) => bootstrap.no_such_field = 1 });
  const rolled = node.startPod("rolled", { bootstrapPath });
  assert.equal((await within("the refused pod's exit", rolled.exit)).code, 3);
  assert.deepEqual(rolled.eventsNamed("last_good_started", "epoch_spawned"), []);

  old.signal("SIGTERM");
  await old.waitForEvent("successor_awaited");
  const next = node.startPod("next", { bootstrapPath });
  await next.waitForReady();
  assert.equal(next.eventsNamed("last_good_started").length, 1);
  assert.equal((await within("the old pod's exit", old.exit)).code, 0);
  assert.match((await next.command("status")).stdout, /sync: refused.*no_such_field/s);
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.generations, ["old"]);
});

Deno.test("a deleted pod waits beyond replacement_wait for a pod that has announced itself", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old", { flags: ["--replacement-wait", "0s"] });
  await old.waitForReady();
  // From source, `--to` fails after the announcement is written.
  await runEpochd(["install", "--announce", node.stateDir, "--to", node.directory.at("programs")]);
  const traffic = node.startTraffic();
  old.signal("SIGTERM");
  await old.waitForEvent("successor_awaited");
  const next = node.startPod("next", { flags: ["--replacement-wait", "0s"] });
  await next.waitForLive(1);
  await until("the old pod has exited", () => old.exitStatus);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(old.eventsNamed("drain_began"), []);

  assert.equal(await next.stop(), 0);
  assert.deepEqual(next.eventsNamed("successor_awaited"), [], "a pod must not wait for its own announcement");
});
