import assert from "node:assert/strict";
import { mergePatch } from "../../../lib/config/file/merge_patch.ts";
import type { Sections } from "../../../lib/config/load.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { diffBootstraps } from "../../../lib/runtime/rollback/bootstrap_diff.ts";
import { decodeFlags } from "../../../lib/core/model/inputs.ts";
import type { RollbackRequest } from "../../../lib/runtime/rollback/rollback.ts";
import { chooseTarget } from "../../../lib/runtime/rollback/target.ts";
import { createConfigFixture, type SupervisorFixture } from "./config_fixture.ts";

const FIRST = { bootstrap: "first\n", binary: "envoy-1" };

async function patch({ configuration, epochs }: SupervisorFixture, change: unknown, failing: string[] = []) {
  const outcome = await configuration.edit(
    (document) => ({ kind: "asked", sections: mergePatch(document, change) as Sections }),
    { who: "unix socket", source: "patch" },
  );
  assert.equal(outcome.kind, "done", JSON.stringify(outcome));
  epochs.finish(failing);
}

function editBootstrap({ epochs }: SupervisorFixture, bootstrap: string, services = ["edge"]): void {
  for (const service of services) {
    epochs.begin(service, "bootstrap", { bootstrap });
    epochs.finish();
  }
}

/** Returns the ID of the restored revision, or the refusal's name and detail. */
async function rollBack(fixture: SupervisorFixture, request: Partial<RollbackRequest> = {}, failing: string[] = []) {
  const outcome = await fixture.rollback.run({ who: "unix socket", ...request });
  fixture.epochs.finish(failing);
  return outcome.kind === "done" ? outcome.revision : `${outcome.refusal.name}: ${outcome.refusal.detail}`;
}

async function listSources({ revisions }: SupervisorFixture): Promise<string[]> {
  return (await revisions.list()).map(({ id, source, rolledBack }) => `${id} ${source}${rolledBack ? " undone" : ""}`);
}

function getServingDrainMs({ epochs }: SupervisorFixture, service = "edge"): number {
  return decodeFlags(epochs.getService(service)!.newest.plan.flags).drainTimeMs;
}

Deno.test("one change gives one revision, however many handoffs it needs", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, {
    services: { edge: { drain_time: "20s" }, core: { drain_time: "20s" } },
    log: { level: "warn" },
  });
  editBootstrap(fixture, "second\n", ["edge", "core"]);
  await patch(fixture, { log: { level: "debug" } });
  assert.deepEqual(await listSources(fixture), ["4 patch", "3 bootstrap", "2 patch", "1 start"]);
  assert.match((await fixture.revisions.list())[1]!.why, /^edge: bootstrap \w{12} to \w{12}, core: bootstrap /);
});

Deno.test("a restart that changes nothing adds no revision", async () => {
  await using fixture = await createConfigFixture();
  fixture.epochs.begin("edge", "signal");
  fixture.epochs.finish();
  assert.deepEqual(await listSources(await fixture.startAnother()), ["1 start"]);
});

Deno.test("each rollback undoes one more change, and none is redone", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "second\n");
  await patch(fixture, { services: { edge: { drain_time: "20s" } } });
  fixture.epochs.begin("edge", "push", { binary: "envoy-2" });
  fixture.epochs.finish();
  assert.deepEqual([await rollBack(fixture), await rollBack(fixture), await rollBack(fixture)], [3, 2, 1]);
  assert.deepEqual(fixture.epochs.getContent("edge"), FIRST);
  assert.deepEqual(fixture.epochs.rolledBack, ["edge", "edge", "edge"]);
  assert.match(String(await rollBack(fixture)), /^history_unknown: there is no earlier revision/);
});

Deno.test("--to restores flags, bootstrap and binary with one handoff, even a revision that was undone", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "second\n");
  await patch(fixture, { services: { edge: { drain_time: "20s" } } });
  fixture.epochs.begin("edge", "push", { binary: "envoy-2" });
  fixture.epochs.finish();
  assert.equal(await rollBack(fixture, { to: "1" }), 1);
  assert.deepEqual([fixture.epochs.getContent("edge"), getServingDrainMs(fixture)], [FIRST, 10_000]);
  assert.deepEqual(fixture.epochs.rolledBack, ["edge"]);
  assert.deepEqual(await listSources(fixture), [
    "5 rollback",
    "4 push undone",
    "3 patch undone",
    "2 bootstrap undone",
    "1 start",
  ]);
  assert.equal(await rollBack(fixture, { to: "4" }), 4);
  assert.deepEqual(fixture.epochs.getContent("edge"), { bootstrap: "second\n", binary: "envoy-2" });
  assert.match(
    String(await rollBack(fixture, { to: "99" })),
    /revision 99 is not in the history, expected one of: 6, 5/,
  );
});

Deno.test("--service undoes that service's last change and leaves the others", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "edge 2\n");
  editBootstrap(fixture, "core 2\n", ["core"]);
  editBootstrap(fixture, "core 3\n", ["core"]);
  await rollBack(fixture, { service: "edge" });
  assert.deepEqual(["edge", "core"].map((name) => fixture.epochs.getContent(name)?.bootstrap), ["first\n", "core 3\n"]);
  await rollBack(fixture, { service: "core" });
  assert.deepEqual(["edge", "core"].map((name) => fixture.epochs.getContent(name)?.bootstrap), ["first\n", "core 2\n"]);
  assert.match(String(await rollBack(fixture, { service: "none" })), /^unknown_service/);
});

Deno.test("after an automatic rollback, only --to undoes an earlier change", async () => {
  await using earlier = await createConfigFixture();
  editBootstrap(earlier, "older\n");
  const fixture = await earlier.startAnother();
  editBootstrap(fixture, "bad\n");
  editBootstrap(fixture, "worse\n");
  fixture.epochs.rollBackAutomatically("edge");
  const sources = ["6 probation", "5 bootstrap undone", "4 bootstrap undone", "3 start"];
  assert.deepEqual((await listSources(fixture)).slice(0, 4), sources);
  assert.match(String(await rollBack(fixture)), /^rollback_not_now: .* rolled back automatically; .* use --to 2$/);
  assert.equal(await rollBack(fixture, { to: "2" }), 2);
});

Deno.test("a repeated rollback is refused while the first is queued, and with --cold has the same target", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" } } });
  await patch(fixture, { services: { edge: { drain_time: "10s" } } });
  assert.equal((await fixture.rollback.run({ who: "unix socket" })).kind, "done");
  const repeated = await fixture.rollback.run({ who: "unix socket" });
  assert.match(repeated.kind === "refused" ? repeated.refusal.detail : "", /another rollback is in progress/);
  assert.equal(await rollBack(fixture, { cold: true }), 2);
  assert.equal(getServingDrainMs(fixture), 20_000);
});

Deno.test("flags whose handoff has failed are in no revision, and other settings are nothing to roll back", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s", watchdog: "5s" } } }, ["edge"]);
  assert.equal((await fixture.revisions.list())[0]!.why, "services.edge.watchdog 10s to 5s");
  assert.match(String(await rollBack(fixture)), /^history_unknown: there is no earlier revision/);
});

Deno.test("a rollback whose handoff fails leaves the history as it was", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" } }, log: { level: "debug" } });
  const before = await listSources(fixture);
  await rollBack(fixture, {}, ["edge"]);
  assert.deepEqual(await listSources(fixture), before);
});

Deno.test("if one of two handoffs fails, the next rollback is for that service only", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" }, core: { drain_time: "20s" } } });
  await rollBack(fixture, {}, ["core"]);
  assert.deepEqual([getServingDrainMs(fixture), getServingDrainMs(fixture, "core")], [10_000, 20_000]);
  assert.equal(await rollBack(fixture), 1);
  assert.deepEqual(fixture.epochs.rolledBack, ["edge", "core", "core"]);
});

Deno.test("nothing changes if one service cannot be restored", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" }, core: { drain_time: "20s" } } });
  fixture.epochs.obstacles.set("core", refusal("binary_missing", "its binary is gone"));
  assert.match(
    String(await rollBack(fixture)),
    /nothing was changed: cannot roll back service core to revision 1: its b/,
  );
  assert.deepEqual(fixture.epochs.rolledBack, []);
});

Deno.test("by default a change in progress is cancelled, and --to overrides that", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "second\n", ["edge", "core"]);
  const [{ services: running }, revisions] = [await fixture.revisions.readRunning(), await fixture.revisions.list()];
  const choose = async (to?: string) => {
    const target = await chooseTarget(to, running, ["core"], revisions, fixture.epochs);
    return target.kind === "target" && [target.revision?.id, target.plans];
  };
  assert.deepEqual(await choose(), [2, { core: running.core }]);
  assert.deepEqual(await choose("1"), [1, revisions[1]!.services]);
});

Deno.test("--to with a binary restores only that, and needs a service", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "second\n");
  assert.match(String(await rollBack(fixture, { to: "0123abcd" })), /^unknown_service: a binary belongs to one/);
  await rollBack(fixture, { to: "0123abcd", service: "edge" });
  assert.deepEqual(fixture.epochs.getContent("edge"), { bootstrap: "second\n", binary: "0123abcd" });
});

Deno.test("a rollback leaves the settings and epochd.yaml alone", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s", watchdog: "5s" } } });
  const before = [fixture.configuration.running.written, fixture.readYaml()];
  assert.deepEqual([await rollBack(fixture), getServingDrainMs(fixture)], [1, 10_000]);
  assert.deepEqual([fixture.configuration.running.written, fixture.readYaml()], before);
});

Deno.test("a rollback works although epochd.yaml is read-only, invalid or missing, and the bootstrap is missing", async () => {
  for (
    const damage of [
      (path: string) => Deno.chmodSync(path, 0o444),
      (path: string) => Deno.writeTextFileSync(path, "x: ["),
      (path: string) => Deno.removeSync(path),
    ]
  ) {
    await using fixture = await createConfigFixture();
    await patch(fixture, { services: { edge: { drain_time: "20s" } } });
    damage(fixture.path);
    Deno.removeSync(fixture.dir.at("envoy.yaml"));
    assert.deepEqual([await rollBack(fixture), getServingDrainMs(fixture)], [1, 10_000]);
  }
});

Deno.test("a dry run changes nothing, and has a diff only for a client that may read bootstraps", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "secret\n");
  const run = (mayReadBootstraps: boolean) => fixture.rollback.run({ who: "", dryRun: true, mayReadBootstraps });
  const allowed = await run(true);
  assert.ok(allowed.kind === "done");
  assert.equal(
    allowed.differences.edge?.bootstrap?.diff,
    "--- running\n+++ restored\n@@ -1,1 +1,1 @@\n-secret\n+first\n",
  );
  assert.doesNotMatch(JSON.stringify([await run(false), fixture.logged]), /-secret/);
  assert.deepEqual([fixture.epochs.rolledBack, await listSources(fixture)], [[], ["2 bootstrap", "1 start"]]);
});

Deno.test("a bootstrap that is binary or very large has no diff", () => {
  const text = new TextEncoder().encode("a");
  assert.match(diffBootstraps(text, new Uint8Array([0xff, 1])).whyNoDiff!, /not text/);
  assert.match(diffBootstraps(text, new Uint8Array(5_000_000)).whyNoDiff!, /larger/);
});

Deno.test("supervisors that share a state directory continue the same IDs, and the last 20 revisions are kept", async () => {
  await using first = await createConfigFixture();
  const both = [first, await first.startAnother()];
  for (let count = 0; count < 12; count++) {
    for (const [at, fixture] of both.entries()) editBootstrap(fixture, `${at} ${count}`);
    await Promise.all(both.map(({ revisions }) => revisions.list()));
  }
  const ids = (await first.revisions.list()).map(({ id }) => id);
  assert.deepEqual(ids, Array.from({ length: 20 }, (_, at) => 25 - at));
  assert.equal(Deno.statSync(first.dir.at("state/journal.v2.json")).mode! & 0o777, 0o600);
});
