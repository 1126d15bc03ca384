import assert from "node:assert/strict";
import { getValueAtPath } from "../../../lib/config/file/edits.ts";
import { mergePatch } from "../../../lib/config/file/merge_patch.ts";
import type { Sections } from "../../../lib/config/load.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { diffBootstraps } from "../../../lib/runtime/rollback/bootstrap_diff.ts";
import { restoreSettingsOfLastGoodPlan } from "../../../lib/runtime/rollback/failed_settings.ts";
import type { Revision } from "../../../lib/runtime/rollback/revision.ts";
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

async function editFile(fixture: SupervisorFixture, from: string, to: string): Promise<void> {
  fixture.editYaml(from, to);
  assert.equal((await fixture.configuration.onFileChanged("edited"))?.kind, "done");
  fixture.epochs.finish();
}

/** Returns the ID of the restored revision, or the refusal's name and detail. */
async function rollBack(fixture: SupervisorFixture, request: Partial<RollbackRequest> = {}, failing: string[] = []) {
  const outcome = await fixture.rollback.run({ who: "unix socket", ...request });
  fixture.epochs.finish(failing);
  await fixture.rollback.whenFinished();
  return outcome.kind === "done" ? outcome.revision : `${outcome.refusal.name}: ${outcome.refusal.detail}`;
}

async function listSources({ revisions }: SupervisorFixture): Promise<string[]> {
  return (await revisions.list()).map(({ id, source, rolledBack }) => `${id} ${source}${rolledBack ? " undone" : ""}`);
}

function getEdgeSetting({ configuration }: SupervisorFixture, key: string) {
  return configuration.running.written.services.edge![key];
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
  await patch(fixture, { services: { edge: { watchdog: "5s" } } });
  fixture.epochs.begin("edge", "push", { binary: "envoy-2" });
  fixture.epochs.finish();
  assert.deepEqual([await rollBack(fixture), await rollBack(fixture), await rollBack(fixture)], [3, 2, 1]);
  assert.deepEqual(fixture.epochs.getContent("edge"), FIRST);
  assert.deepEqual(fixture.epochs.rolledBack, ["edge", "edge"], "a dynamic setting needs no handoff");
  assert.match(String(await rollBack(fixture)), /^history_unknown: there is no earlier revision/);
});

Deno.test("--to restores settings, bootstrap and binary with one handoff, even a revision that was undone", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "second\n");
  await patch(fixture, { services: { edge: { drain_time: "20s" } } });
  fixture.epochs.begin("edge", "push", { binary: "envoy-2" });
  fixture.epochs.finish();
  assert.equal(await rollBack(fixture, { to: "1" }), 1);
  assert.deepEqual([fixture.epochs.getContent("edge"), getEdgeSetting(fixture, "drain_time")], [FIRST, "10s"]);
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
  await using fixture = await createConfigFixture();
  await patch(fixture, { log: { level: "debug" } });
  editBootstrap(fixture, "bad\n");
  editBootstrap(fixture, "worse\n");
  fixture.epochs.rollBackAutomatically("edge", FIRST);
  assert.deepEqual((await listSources(fixture)).slice(0, 4), [
    "5 probation",
    "4 bootstrap undone",
    "3 bootstrap undone",
    "2 patch",
  ]);
  assert.match(String(await rollBack(fixture)), /^rollback_not_now: .* rolled back automatically; .* use --to 1$/);
  assert.equal(await rollBack(fixture, { to: "1" }), 1);
});

Deno.test("a repeated rollback is refused while the first is queued, and with --cold has the same target", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" } } });
  await patch(fixture, { services: { edge: { drain_time: "10s" } } });
  assert.equal((await fixture.rollback.run({ who: "unix socket" })).kind, "done");
  const repeated = await fixture.rollback.run({ who: "unix socket" });
  assert.match(repeated.kind === "refused" ? repeated.refusal.detail : "", /another rollback is in progress/);
  assert.equal(await rollBack(fixture, { cold: true }), 2);
  assert.equal(getEdgeSetting(fixture, "drain_time"), "20s");
});

Deno.test("settings whose handoff has failed are in no revision, and are undone without a handoff", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s", watchdog: "5s" } } }, ["edge"]);
  assert.equal((await fixture.revisions.list())[0]!.why, "services.edge.watchdog 10s to 5s");
  assert.equal(await rollBack(fixture), 2);
  assert.deepEqual([getEdgeSetting(fixture, "drain_time"), fixture.epochs.rolledBack], ["10s", []]);
});

Deno.test("a rollback whose handoff fails leaves the settings, the file and the history as they were", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" } }, log: { level: "debug" } });
  const before = [fixture.configuration.summary(), fixture.readYaml(), await listSources(fixture)];
  await rollBack(fixture, {}, ["edge"]);
  assert.deepEqual([fixture.configuration.summary(), fixture.readYaml(), await listSources(fixture)], before);
});

Deno.test("if one of two handoffs fails, only that service keeps its settings", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" }, core: { drain_time: "20s" } } });
  await rollBack(fixture, {}, ["core"]);
  const { edge, core } = fixture.configuration.running.written.services;
  assert.deepEqual([edge!.drain_time, core!.drain_time], ["10s", "20s"]);
  assert.equal(await rollBack(fixture), 1);
});

Deno.test("nothing changes if one service cannot be restored", async () => {
  await using fixture = await createConfigFixture();
  await patch(fixture, { services: { edge: { drain_time: "20s" }, core: { drain_time: "20s" } } });
  fixture.epochs.obstacles.set("core", refusal("binary_missing", "its binary is gone"));
  const digest = fixture.configuration.digest;
  assert.match(
    String(await rollBack(fixture)),
    /nothing was changed: cannot roll back service core to revision 1: its b/,
  );
  assert.deepEqual([fixture.configuration.digest, fixture.epochs.rolledBack], [digest, []]);
});

Deno.test("a rollback waits for the handoff in progress, and undoes that change", async () => {
  await using fixture = await createConfigFixture();
  const { control } = fixture.epochs;
  const serving = control.services;
  control.services = { edge: { ...serving.edge!, phase: "replacing" } };
  fixture.epochs.begin("edge", "bootstrap", { bootstrap: "second\n" });
  const status = control.status.bind(control);
  control.status = () => {
    const busy = status();
    control.status = status;
    setTimeout(() => {
      fixture.epochs.finish();
      control.services = serving;
    });
    return busy;
  };
  assert.equal(await rollBack(fixture), 1);
});

Deno.test("a revision with other static settings or other flags is refused", async () => {
  await using fixture = await createConfigFixture();
  const text = fixture.readYaml();
  const other = await fixture.startAnother({ text: () => text.replace("base_id: 2", "base_id: 22") });
  assert.match(String(await rollBack(other)), /^static_parameter: .*base_id is 22 and cannot be changed to 2/);
  const flagged = await fixture.startAnother({ flags: { "log-level": "debug" } });
  assert.match(String(await rollBack(flagged, { to: "1" })), /other flags .*log\.level is debug and was info/);
});

Deno.test("a rollback writes an epochd.yaml that epochd wrote last, also after a restart", async () => {
  await using fixture = await createConfigFixture();
  const original = fixture.readYaml();
  await patch(fixture, { log: { level: "debug" } });
  const restarted = await fixture.startAnother({ text: () => fixture.readYaml() });
  assert.equal(await rollBack(restarted), 1);
  assert.equal(restarted.readYaml(), original);
});

Deno.test("an epochd.yaml that was edited by hand stays as it is, and is applied again only by force", async () => {
  await using fixture = await createConfigFixture();
  await editFile(fixture, "drain_time: 10s", "drain_time: 20s");
  const edited = fixture.readYaml();
  await rollBack(fixture);
  const restarted = await fixture.startAnother({ text: () => edited });
  for (const one of [fixture, restarted]) {
    assert.deepEqual([getEdgeSetting(one, "drain_time"), one.configuration.summary().isRolledBack], ["10s", true]);
  }
  assert.equal(fixture.readYaml(), edited);
  await restarted.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" });
  assert.equal(getEdgeSetting(restarted, "drain_time"), "10s");
  await restarted.configuration.reapplyRolledBackFile({ who: "root", source: "reload", force: true });
  for (const one of [restarted, await fixture.startAnother({ text: () => edited })]) {
    assert.deepEqual([getEdgeSetting(one, "drain_time"), one.configuration.summary().isRolledBack], ["20s", undefined]);
  }
});

Deno.test("a rolled-back epochd.yaml is applied at startup once it has changed", async () => {
  await using fixture = await createConfigFixture();
  await editFile(fixture, "drain_time: 10s", "drain_time: 20s");
  await rollBack(fixture);
  const restarted = await fixture.startAnother({ text: () => `${fixture.readYaml()}# again\n` });
  assert.equal(getEdgeSetting(restarted, "drain_time"), "20s");
});

Deno.test("--persist writes an epochd.yaml that was edited by hand", async () => {
  await using fixture = await createConfigFixture();
  await editFile(fixture, "drain_time: 10s", "drain_time: 20s");
  await rollBack(fixture, { persist: true });
  assert.match(fixture.readYaml(), /drain_time: 10s/);
  assert.equal(fixture.configuration.summary().isRolledBack, undefined);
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
    assert.deepEqual([await rollBack(fixture), getEdgeSetting(fixture, "drain_time")], [1, "10s"]);
  }
});

Deno.test("an automatic rollback restores the settings of the last good plan, except those changed again", async () => {
  await using fixture = await createConfigFixture();
  const { epochs, revisions, configuration, runningServices } = fixture;
  await patch(fixture, { services: { edge: { drain_time: "20s", envoy_args: ["--service-zone", "bad"] } } });
  await patch(fixture, { services: { edge: { drain_time: "25s", watchdog: "5s" } } }, ["edge"]);
  runningServices.calls.length = 0;
  await restoreSettingsOfLastGoodPlan("edge", epochs.getLastGoodPlan("edge"), revisions, configuration);
  const settings = ["envoy_args", "drain_time", "watchdog"].map((key) => getEdgeSetting(fixture, key));
  assert.deepEqual([settings, runningServices.calls], [[[], "25s", "5s"], ["use edge"]]);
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
  assert.equal(Deno.statSync(first.dir.at("state/journal.json")).mode! & 0o777, 0o600);
});

Deno.test("a revoked client role is restored only if nothing else differs", async () => {
  await using fixture = await createConfigFixture();
  editBootstrap(fixture, "second\n");
  const [newest, oldest] = await fixture.revisions.list() as [Revision, Revision];
  const withRoles = (revision: Revision, ...client_roles: string[]) =>
    mergePatch(revision, { document: { api: { client_roles } }, written: { api: { client_roles } } }) as Revision;
  const listRestoredRoles = async (from: Revision) => {
    const revisions = [withRoles(from, "read:a", "admin:b")];
    const target = await chooseTarget({ to: String(from.id) }, withRoles(newest, "read:a"), revisions, fixture.epochs);
    assert.ok(target.kind === "target");
    return [target.content.document, target.content.written].map((one) => getValueAtPath(one, ["api", "client_roles"]));
  };
  assert.deepEqual(await listRestoredRoles(oldest), [["read:a"], ["read:a"]]);
  assert.deepEqual(await listRestoredRoles(newest), [["read:a", "admin:b"], ["read:a", "admin:b"]]);
});
