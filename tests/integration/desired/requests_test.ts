/**
 * Tests queued requests whose content is displaced by a rollback or by a newer edit.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { CommandResult, Epochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import { handOff, LONG_DEADLINE, openStream } from "../draining/helpers.ts";
import { assertNoFailures, assertStreamCompletes, createFixture, findEvents, type Fixture } from "../fixture.ts";
import { assertRolledBack, rewritePath, startClients } from "../probation/error_fixture.ts";
import { writeEnvoyWrapper } from "../push/helpers.ts";
import { assertServes, fetchGeneration, run, waitForSync } from "./helpers.ts";

/** Starts epochd so that one draining epoch with a stream makes every further handoff wait. */
function startWithDrainLimit(fixture: Fixture, ...flags: string[]): Promise<Epochd> {
  const extraArguments = ["--max-draining-epochs", "1", ...flags];
  return fixture.start({ ...LONG_DEADLINE, drainTimeMs: 600_000, extraArguments });
}

/** Starts `epochd restart` and returns once it is queued. */
async function queueRestart(epochd: Epochd, ...flags: string[]): Promise<{ result: Promise<CommandResult> }> {
  const since = epochd.log.nextEventIndex();
  const result = epochd.command("restart", ...flags);
  await epochd.waitForEvent("trigger_deferred", undefined, { since });
  return { result };
}

/** Runs `action` and waits until epochd has queued a trigger from `source`. */
async function queueTrigger(epochd: Epochd, source: string, action: () => unknown): Promise<void> {
  const count = () => findEvents(epochd, "trigger_accepted", "trigger_coalesced").filter((it) => it.source === source);
  const before = count().length;
  action();
  await until(`a trigger from ${source} is queued`, () => count().length > before);
}

function assertSuperseded({ code, stdout, stderr }: CommandResult): void {
  assert.deepEqual([code, /superseded/.test(stderr)], [1, true], `expected superseded, got: ${stdout}${stderr}`);
}

Deno.test("a rollback supersedes a queued restart, whose content never serves", async () => {
  await using fixture = createFixture();
  const epochd = await startWithDrainLimit(fixture, "--no-watch-config");
  await openStream(fixture);
  fixture.editBootstrap({ generation: "second" });
  await handOff(fixture, epochd);
  fixture.editBootstrap({ generation: "queued" });
  const restart = await queueRestart(epochd);

  await run(epochd, "rollback");
  assertSuperseded(await restart.result);
  await assertServes(fixture, epochd, "first");
  await handOff(fixture, epochd);
  await assertServes(fixture, epochd, "first");
  assert.equal(findEvents(epochd, "epoch_spawned").length, 4);
  await waitForSync(epochd, "rolled_back");
});

Deno.test("an edit does not inherit --force from a queued restart", async () => {
  await using fixture = createFixture();
  const epochd = await startWithDrainLimit(fixture, "--rollback-on", "errors", "--probation", "30s");
  const held = await openStream(fixture);
  await handOff(fixture, epochd);
  const url = `http://127.0.0.1:${fixture.listener.port}/`;
  await using clients = startClients(url, { requestsPerSecond: 50, headers: { connection: "close" } });
  await clients.waitFor(100);
  const forced = await queueRestart(epochd, "--force");
  const change = rewritePath("/status?code=503&ignored=");
  await queueTrigger(epochd, "bootstrap", () => fixture.editBootstrap({ generation: "bad", change }));

  await assertStreamCompletes(held);
  const ended = await epochd.waitForEvent("probation_ended", ({ epoch }) => epoch === 2);
  await assertRolledBack(epochd, ended, /5xx|failed upstream/);
  await assertServes(fixture, epochd, "first");
  assertSuperseded(await forced.result);
  await waitForSync(epochd, "rolled_back");
});

Deno.test("a SIGHUP with new content does not inherit --cold from a queued restart", async () => {
  await using fixture = createFixture();
  const hold = fixture.directory.at("hold");
  const delay = `case "$*" in *validate*) ;; *"--restart-epoch 1"*) while [ -e ${hold} ]; do sleep 0.1; done;; esac`;
  const epochd = await fixture.start({
    ...LONG_DEADLINE,
    envoyPath: writeEnvoyWrapper(fixture, "envoy", delay),
    extraArguments: ["--no-watch-config"],
  });
  const traffic = fixture.startTraffic({ requestsPerSecond: 100, keepAliveClients: 0 });
  Deno.writeTextFileSync(hold, "");
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 1);
  const cold = await queueRestart(epochd, "--cold");
  fixture.editBootstrap({ generation: "second" });
  await queueTrigger(epochd, "signal", () => epochd.signal("SIGHUP"));

  Deno.removeSync(hold);
  await until("the edit serves", async () => await fetchGeneration(fixture) === "second", { everyMs: 200 });
  const result = await cold.result;
  assertNoFailures(await traffic.stop());
  assert.deepEqual(findEvents(epochd, "cold_restart"), []);
  assertSuperseded(result);
  await waitForSync(epochd, "synced");
});
