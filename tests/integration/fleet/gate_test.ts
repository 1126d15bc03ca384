/**
 * Tests the fleet gate: a changed bootstrap waits for its approval.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { type Epochd, runEpochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import { createFixture, waitForHandoff } from "../fixture.ts";

/** Returns why a change is pending, if one is. */
async function fetchWhyPending(epochd: Epochd): Promise<string | undefined> {
  const { sync } = (await epochd.status() as { services: { envoy: ServiceStatus } }).services.envoy;
  return sync?.state === "pending" ? sync.why : undefined;
}

Deno.test("an edit waits until the approval file lists its digest, but a manual restart does not wait", async () => {
  await using node = createFixture();
  const file = node.directory.at("approved");
  Deno.writeTextFileSync(file, "");
  const epochd = await node.start({ extraArguments: ["--gate-approved", file] });
  node.editBootstrap({ generation: "second" });
  const why = await until(
    "the edit is waiting for approval",
    () => fetchWhyPending(epochd),
  );
  const [digest] = /(?<=bootstrap )[0-9a-f]{12}/.exec(why) ?? [];
  assert.equal(why, `bootstrap ${digest} is not approved yet; ${file} lists none`);
  Deno.writeTextFileSync(file, `${digest}\n`);
  await waitForHandoff(epochd, 1);
  node.editBootstrap({ generation: "third" });
  await until("the second edit is waiting for approval", () => fetchWhyPending(epochd));
  const restarted = await epochd.command("restart", "--wait=live");
  assert.equal(restarted.code, 0, restarted.stderr);
});

Deno.test("a new node starts with the fleet's last bootstrap and applies its own once that is approved", async () => {
  await using node = createFixture();
  const fleetBootstrap = node.editBootstrap({ generation: "first" }, node.directory.at("fleets.yaml"));
  node.editBootstrap({ generation: "second" });
  const approved = node.directory.write("approved", "");
  const fetchGeneration = async () => {
    const response = await fetch(`http://127.0.0.1:${node.listener.port}/direct`, { headers: { connection: "close" } });
    await response.body?.cancel();
    return response.headers.get("x-generation");
  };
  const extraArguments = ["--gate-approved", approved, "--gate-bootstrap", fleetBootstrap];
  const epochd = await node.start({ extraArguments });
  await epochd.waitForEvent("fleet_bootstrap_used");
  const why = await until(
    "the edit is waiting for approval",
    () => fetchWhyPending(epochd),
  );
  assert.equal(await fetchGeneration(), "first");
  const [digest] = /(?<=bootstrap )[0-9a-f]{12}/.exec(why) ?? [];
  Deno.writeTextFileSync(approved, `${digest}`);
  await waitForHandoff(epochd, 1);
  // The predecessor may still accept a connection right after LIVE.
  await until("the edited bootstrap is served", async () => await fetchGeneration() === "second");
});

Deno.test("a node starts with its configured bootstrap and logs it if the fleet has no bootstrap yet", async () => {
  await using node = createFixture();
  const fleetBootstrap = node.directory.at("fleets.yaml");
  const extraArguments = ["--gate-approved", node.directory.at("approved"), "--gate-bootstrap", fleetBootstrap];
  const epochd = await node.start({ extraArguments });
  const { why } = await epochd.waitForEvent("started_unapproved");
  assert.match(String(why), new RegExp(`^read ${fleetBootstrap}: no such file`, "i"));
});

Deno.test("a new mark in the approval file repeats a probation that had no result", async () => {
  await using node = createFixture();
  const file = node.directory.write("approved", "*");
  const epochd = await node.start({
    extraArguments: ["--gate-approved", file, "--rollback-on", "errors", "--probation", "2s"],
  });
  node.editBootstrap({ generation: "second" });
  assert.equal((await epochd.waitForEvent("probation_ended", ({ epoch }) => epoch === 1)).outcome, "unknown");
  const { bootstrapDigest } = epochd.log.events.findLast(({ event }) => event === "preflight_passed")!;
  const since = epochd.log.nextEventIndex();
  node.startTraffic();
  Deno.writeTextFileSync(file, `${bootstrapDigest}@1`);
  const { epoch, outcome } = await epochd.waitForEvent("probation_ended", undefined, { since });
  assert.deepEqual([epoch, outcome], [1, "passed"]);
});

Deno.test("an edit waits while the approval file is missing, and is applied when it appears", async () => {
  await using node = createFixture();
  const file = node.directory.at("approved");
  const epochd = await node.start({ extraArguments: ["--gate-approved", file] });
  node.editBootstrap({ generation: "second" });
  const { level, why } = await epochd.waitForEvent("gate_closed");
  assert.equal(level, "warn");
  assert.match(String(why), /is not approved yet; read .*no such file/i);
  Deno.writeTextFileSync(file, "*");
  await waitForHandoff(epochd, 1);
});

Deno.test("a second supervisor that fails to start does not count against the approved bootstrap", async () => {
  await using node = createFixture();
  const extraArguments = ["--gate-approved", node.directory.write("approved", ""), "--probation", "1s"];
  const first = await node.start({ extraArguments });
  await first.waitForEvent("probation_ended");
  const readLastGood = () =>
    JSON.parse(Deno.readTextFileSync(`${first.stateDir}/journal.v2.json`)).plans?.bootstrap?.lastGood;
  const before = await until("the last good bootstrap is saved", readLastGood);
  const { code, stderr } = await runEpochd([
    ...["run", "--envoy-path", envoyPath(), "--envoy-config", node.bootstrapPath, "--base-id", String(first.baseId)],
    ...["--state-dir", first.stateDir, "--api-socket", first.apiSocket, ...extraArguments],
  ]);
  assert.equal(code, 3, stderr);
  assert.deepEqual(readLastGood(), before);
});
