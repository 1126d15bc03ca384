import assert from "node:assert/strict";
import type { ChangeDone, ChangeOutcome, ConfigRefusal } from "../../../lib/config/rules/change.ts";
import { mergePatch } from "../../../lib/config/file/merge_patch.ts";
import type { Sections } from "../../../lib/config/load.ts";
import type { ChangeOptions } from "../../../lib/runtime/configuration/configuration.ts";
import { tempDir } from "../../support/tempdir.ts";
import { type ConfigScene, configScene } from "./config_scene.ts";

const person: ChangeOptions = { who: "unix socket", source: "patch" };

function patch(scene: ConfigScene, change: unknown, options: Partial<ChangeOptions> = {}): Promise<ChangeOutcome> {
  return scene.configuration.edit(
    (document) => ({ kind: "asked", sections: mergePatch(document, change) as Sections }),
    { ...person, ...options },
  );
}

function done(outcome: ChangeOutcome | undefined): ChangeDone {
  if (outcome?.kind !== "done") assert.fail(JSON.stringify(outcome));
  return outcome;
}

function refused(outcome: ChangeOutcome | undefined): ConfigRefusal {
  if (outcome?.kind !== "refused") assert.fail(JSON.stringify(outcome));
  return outcome.refusal;
}

const edge = (fields: Record<string, unknown>) => ({ services: { edge: fields } });

Deno.test("a dynamic setting applies immediately, without a new epoch and without affecting other services", async () => {
  await using scene = await configScene();
  const outcome = done(await patch(scene, edge({ watchdog: "5s" })));
  assert.equal(outcome.verdict, "dynamic");
  assert.deepEqual(outcome.services, { edge: { action: "dynamic" }, core: { action: "none" } });
  assert.deepEqual(scene.runningServices.done, ["use edge"]);
  assert.equal(scene.runningServices.configs.get("edge")?.watchdogMs, 5_000);
});

Deno.test("log.level and log.format apply immediately", async () => {
  await using scene = await configScene();
  done(await patch(scene, { log: { level: "debug", format: "json" } }));
  assert.deepEqual(scene.logs, [{ level: "debug", format: "json" }]);
  assert.deepEqual(scene.runningServices.done, []);
});

Deno.test("a hot-restart setting runs the preflight and then restarts only the affected service", async () => {
  await using scene = await configScene();
  const outcome = done(await patch(scene, edge({ drain_time: "20s", watchdog: "5s" })));
  assert.equal(outcome.verdict, "hot_restart");
  assert.deepEqual(outcome.services.edge, { action: "hot_restart", request: "r-edge" });
  assert.deepEqual(scene.runningServices.done, ["preflight edge", "use edge", "trigger edge api"]);
});

Deno.test("changing a static setting refuses the whole change, with the field, both values, the reason and a remedy", async () => {
  await using scene = await configScene();
  const before = scene.text();
  const refusal = refused(await patch(scene, { ...edge({ base_id: 9, watchdog: "5s" }), log: { level: "debug" } }));
  assert.equal(refusal.name, "static_parameter");
  assert.deepEqual(refusal.fields?.map(({ field, running, asked }) => [field, running, asked]), [
    ["services.edge.base_id", 1, 9],
  ]);
  assert.match(
    refusal.detail,
    /^nothing was changed: services\.edge\.base_id is 1 and cannot be changed to 9: a new epoch finds the serving epoch's shared memory/,
  );
  assert.match(refusal.fields?.[0]?.remedy ?? "", /start a new supervisor/);
  assert.deepEqual([scene.runningServices.done, scene.logs], [[], []]);
  assert.equal(scene.text(), before);
});

Deno.test("an invalid configuration is refused with all its errors and spelling suggestions", async () => {
  await using scene = await configScene();
  const refusal = refused(await patch(scene, edge({ drain_tim: "5s", on_crash: "stop" })));
  assert.equal(refusal.name, "config_invalid");
  const where = refusal.problems?.map(({ where, expected }) => `${where}: ${expected}`) ?? [];
  assert.ok(
    where.includes("the request: services.edge.drain_tim: unknown field, did you mean drain_time?"),
    where.join(),
  );
  assert.ok(where.includes("the request: services.edge.on_crash: expected exit or restart"), where.join());
});

Deno.test("a configuration whose preflight fails is refused, and nothing is changed", async () => {
  await using scene = await configScene();
  scene.runningServices.preflights.set("edge", { name: "bootstrap_invalid", detail: "other.yaml: no such field" });
  const before = scene.configuration.digest;
  const refusal = refused(await patch(scene, edge({ envoy_config: scene.dir.at("other.yaml") })));
  assert.deepEqual([refusal.name, refusal.service, refusal.refusal], ["preflight_failed", "edge", "bootstrap_invalid"]);
  assert.match(refusal.detail, /other\.yaml: no such field/);
  assert.deepEqual(scene.runningServices.done, ["preflight edge"]);
  assert.equal(scene.configuration.digest, before);
});

Deno.test("services can be added and removed without affecting the others", async () => {
  await using scene = await configScene();
  const core = scene.configuration.running.written.services.core!;
  const fresh = { envoy_path: core.envoy_path, envoy_config: core.envoy_config, base_id: 3, concurrency: 1 };
  const added = done(await patch(scene, { services: { extra: fresh } }));
  assert.deepEqual([added.verdict, added.services.extra?.action], ["dynamic", "add"]);
  const removed = done(await patch(scene, { services: { core: null } }));
  assert.deepEqual(removed.services, {
    edge: { action: "none" },
    extra: { action: "none" },
    core: { action: "remove" },
  });
  assert.deepEqual(scene.runningServices.done, ["preflight extra", "add extra", "remove core"]);
  assert.match(scene.text(), /\n {2}extra:\n {4}envoy_path: /);
  assert.ok(!scene.text().includes("core:"));
  scene.runningServices.states.set("core", "leaving");
  assert.equal(refused(await patch(scene, { services: { core: { ...fresh, base_id: 2 } } })).name, "service_leaving");
  assert.equal(refused(await patch(scene, { services: null })).name, "config_invalid");
});

Deno.test("reload and SIGHUP read epochd.yaml and restart every service, changed or not", async () => {
  await using scene = await configScene();
  scene.edit("level: info", "level: debug");
  const outcome = done(await scene.configuration.reload({ who: "SIGHUP", source: "signal" }));
  assert.equal(outcome.verdict, "hot_restart");
  assert.deepEqual(outcome.changes.map(({ field }) => field), ["log.level"]);
  assert.deepEqual(scene.runningServices.done, ["trigger edge signal", "trigger core signal"]);
  done(await scene.configuration.reload({ who: "unix socket", source: "reload" }));
  assert.deepEqual(scene.runningServices.done.slice(2), ["trigger edge api", "trigger core api"]);
});

Deno.test("reloading an invalid file or a static change restarts nothing and shows the refusal in the status", async () => {
  await using scene = await configScene();
  const good = scene.text();
  for (
    const [from, to, name] of [["base_id: 2", "base_id: 5", "static_parameter"], [
      "10s",
      "soon",
      "config_invalid",
    ]] as const
  ) {
    scene.edit(from, to);
    assert.equal(refused(await scene.configuration.reload({ who: "SIGHUP", source: "signal" })).name, name);
    assert.equal(scene.configuration.summary().refused?.name, name);
    assert.deepEqual(scene.runningServices.done, []);
    Deno.writeTextFileSync(scene.path, good);
  }
  Deno.writeTextFileSync(scene.path, "services: [");
  assert.equal(refused(await scene.configuration.reload({ who: "SIGHUP", source: "signal" })).name, "config_invalid");
  assert.match(scene.configuration.summary().refused?.detail ?? "", /epochd\.yaml: .* at line/);
  Deno.writeTextFileSync(scene.path, good);
  done(await scene.configuration.reload({ who: "SIGHUP", source: "signal" }));
  assert.equal(scene.configuration.summary().refused, undefined);
  assert.deepEqual(
    scene.told.filter(({ kind }) => kind === "config_refused").length,
    3,
  );
});

Deno.test("a change to the watched epochd.yaml restarts only the affected services, and the same content is not tried twice", async () => {
  await using scene = await configScene();
  assert.equal(
    await scene.configuration.fileChanged(await digestOf(scene)),
    undefined,
    "an unchanged file must be ignored",
  );
  scene.edit("drain_time: 10s", "drain_time: 11s");
  const outcome = done(await scene.configuration.fileChanged(await digestOf(scene)));
  assert.equal(outcome.services.core?.action, "none");
  assert.deepEqual(scene.runningServices.done, ["preflight edge", "use edge", "trigger edge config"]);
  scene.edit("base_id: 2", "base_id: 5");
  assert.equal(refused(await scene.configuration.fileChanged(await digestOf(scene))).name, "static_parameter");
  assert.equal(await scene.configuration.fileChanged(await digestOf(scene)), undefined);
  assert.equal(scene.configuration.summary().refused?.name, "static_parameter");
  scene.edit("base_id: 5", "base_id: 2");
  assert.equal(await scene.configuration.fileChanged(await digestOf(scene)), undefined);
  assert.equal(scene.configuration.summary().refused, undefined, "reverting the edit must clear the refusal");
  Deno.writeTextFileSync(scene.path, "services: [");
  refused(await scene.configuration.reload({ who: "uid 0", source: "reload", dryRun: true }));
  assert.equal(scene.configuration.summary().refused, undefined, "a refused dry run must not be recorded");
  refused(await scene.configuration.fileChanged(await digestOf(scene)));
  assert.equal(scene.configuration.summary().refused?.name, "config_invalid");
  scene.configuration.fileUnusable("read epochd.yaml: no such file");
  assert.match(scene.configuration.summary().refused?.detail ?? "", /no such file; what runs goes on/);
});

async function digestOf(scene: ConfigScene): Promise<string> {
  const { sha256 } = await import("../../../lib/base/content.ts");
  return sha256(scene.text());
}

Deno.test("an API change is written back to epochd.yaml, preserving comments and order", async () => {
  await using scene = await configScene();
  const before = scene.text();
  assert.ok(done(await patch(scene, edge({ drain_time: "20s" }))).persisted);
  assert.equal(scene.text(), before.replace("drain_time: 10s # an", "drain_time: 20s # an"));
  assert.equal(
    await scene.configuration.fileChanged(await digestOf(scene)),
    undefined,
    "epochd must ignore its own write",
  );
  done(await patch(scene, edge({ drain_time: null })));
  assert.equal(scene.text(), before.replace(/ {4}drain_time: .*\n/, ""));
  assert.equal(scene.configuration.running.written.services.edge?.drain_time, "30s");
});

Deno.test("an API change is refused if epochd.yaml was edited or is read-only, unless persist is false", async () => {
  await using scene = await configScene();
  scene.edit("# what runs here", "# another program's edit");
  const theirs = scene.text();
  assert.equal(refused(await patch(scene, edge({ watchdog: "5s" }))).name, "config_file_changed");
  assert.equal(scene.text(), theirs);
  done(await scene.configuration.reload({ who: "SIGHUP", source: "signal" }));
  Deno.chmodSync(scene.path, 0o444);
  const refusal = refused(await patch(scene, edge({ watchdog: "5s" })));
  assert.equal(refusal.name, "config_read_only");
  assert.match(refusal.detail, /with --no-persist \(API: persist=false\) /);
  assert.equal(scene.configuration.running.written.services.edge?.watchdog, "3s");
  const kept = done(await patch(scene, edge({ watchdog: "5s" }), { persist: false }));
  assert.equal(kept.persisted, false);
  assert.deepEqual(scene.configuration.summary().differences, [
    { field: "services.edge.watchdog", running: "5s", file: "3s" },
  ]);
  assert.equal(scene.text(), theirs);
});

Deno.test("with api.persist off epochd.yaml is untouched until a persisted change writes all running values", async () => {
  await using scene = await configScene();
  const before = scene.text();
  done(await patch(scene, { api: { persist: false } }));
  done(await patch(scene, edge({ watchdog: "5s" })));
  assert.equal(scene.text(), before, "the change that turns persistence off must not be written either");
  assert.equal(scene.configuration.summary().differences?.length, 2);
  done(await patch(scene, edge({ live_timeout: "9s" }), { persist: true }));
  assert.equal(scene.configuration.summary().differences, undefined);
  for (const part of ["watchdog: 5s", "live_timeout: 9s", "persist: false"]) {
    assert.ok(scene.text().includes(part), part);
  }
});

Deno.test("without an epochd.yaml a change needs persist=false, and reload still restarts the service", async () => {
  await using scene = await configScene({ file: false });
  const change = { services: { envoy: { watchdog: "5s" } } };
  assert.equal(refused(await patch(scene, change)).name, "config_no_file");
  done(await patch(scene, change, { persist: false }));
  assert.equal(scene.runningServices.configs.get("envoy")?.watchdogMs, 5_000);
  done(await scene.configuration.reload({ who: "unix socket", source: "reload" }));
  assert.deepEqual(scene.runningServices.done, ["use envoy", "trigger envoy api"]);
  assert.equal(scene.configuration.running.written.services.envoy?.watchdog, "5s");
});

Deno.test("a setting given by a flag cannot be changed by the API or by reloading epochd.yaml", async () => {
  await using scene = await configScene({ flags: { "log-level": "warn" } });
  const refusal = refused(await patch(scene, { log: { level: "debug" } }));
  assert.deepEqual([refusal.name, refusal.fields?.[0]?.field], ["static_parameter", "log.level"]);
  assert.match(refusal.detail, /set by --log-level, which overrides/);
  scene.edit("level: info", "level: error");
  done(await scene.configuration.reload({ who: "SIGHUP", source: "signal" }));
  assert.equal(scene.configuration.running.config.log.level, "warn");
  done(await patch(scene, edge({ watchdog: "5s" })));
});

Deno.test("a dry run validates the change and reports the affected connections without applying it", async () => {
  await using scene = await configScene();
  const before = [scene.text(), scene.configuration.digest];
  const outcome = done(await patch(scene, edge({ drain_time: "20s" }), { dryRun: true }));
  assert.deepEqual([outcome.dryRun, outcome.verdict, outcome.persisted], [true, "hot_restart", false]);
  assert.deepEqual(outcome.services.edge, { action: "hot_restart", connections: 7 });
  assert.deepEqual(outcome.services.core, { action: "none" });
  const all = done(await scene.configuration.reload({ ...person, source: "reload", dryRun: true }));
  assert.deepEqual(all.services.core, { action: "hot_restart", connections: 7 });
  assert.deepEqual([scene.text(), scene.configuration.digest], before);
  assert.deepEqual(scene.runningServices.done, ["preflight edge"]);
  assert.equal((await scene.configuration.history()).length, 1);
  assert.deepEqual(scene.told, []);
});

Deno.test("the history records each change, and rollback restores one by id, by digest or the previous one", async () => {
  await using scene = await configScene();
  const { configuration } = scene;
  const first = configuration.digest;
  done(await patch(scene, edge({ drain_time: "20s" })));
  const second = configuration.digest;
  done(await patch(scene, { log: { level: "debug" } }, { who: "key ci from 10.0.0.1" }));
  const entries = await configuration.history();
  assert.deepEqual(entries.map(({ id, who, source, why }) => [id, who, source, why]), [
    [3, "key ci from 10.0.0.1", "patch", "log.level info to debug"],
    [2, "unix socket", "patch", "services.edge.drain_time 10s to 20s"],
    [1, "epochd run", "start", "start"],
  ]);
  const back: ChangeOptions = { who: "unix socket", source: "rollback" };
  done(await configuration.rollback(undefined, back));
  assert.equal(configuration.digest, second);
  done(await configuration.rollback("1", back));
  assert.equal(configuration.digest, first);
  assert.match(scene.text(), /drain_time: 10s # an inline comment/);
  done(await configuration.rollback(second.slice(0, 10), back));
  assert.equal(configuration.digest, second);
  assert.match((await configuration.history())[0]?.why ?? "", /^back to \d, services\.edge\.drain_time 10s to 20s$/);
  assert.equal(refused(await configuration.rollback("99", back)).name, "history_unknown");
});

Deno.test("a rollback that would change a static setting is refused entirely", async () => {
  await using dir = tempDir();
  const before = await configScene({ dir });
  done(await patch(before, { log: { level: "debug" } }));
  Deno.writeTextFileSync(dir.at("epochd.yaml"), before.text().replace("base_id: 2", "base_id: 22"));
  const text = before.text();
  const after = await configScene({ dir, text: () => text });
  const refusal = refused(await after.configuration.rollback("1", { who: "unix socket", source: "rollback" }));
  assert.equal(refusal.name, "static_parameter");
});

Deno.test("concurrent changes are applied one at a time, each on top of the previous one", async () => {
  await using scene = await configScene();
  const outcomes = await Promise.all(
    Array.from(
      { length: 10 },
      (_, i) => patch(scene, edge({ retry_limit: i, [i % 2 ? "watchdog" : "debounce"]: `${i}s` })),
    ),
  );
  // Some of these values are out of range for watchdog or debounce. Those changes are refused and have no effect.
  assert.ok(outcomes.some(({ kind }) => kind === "done"));
  const written = scene.configuration.running.written.services.edge!;
  const last = outcomes.findLastIndex(({ kind }) => kind === "done");
  assert.equal(written.retry_limit, last);
  assert.match(scene.text(), new RegExp(`retry_limit: ${last}\\n`));
});

Deno.test("a conditional change is refused if the configuration digest does not match", async () => {
  await using scene = await configScene();
  const outcome = await patch(scene, edge({ watchdog: "5s" }), { ifMatch: () => false });
  assert.equal(refused(outcome).name, "etag_differs");
  const { digest } = scene.configuration;
  done(await patch(scene, edge({ watchdog: "5s" }), { ifMatch: (runs) => runs === digest }));
});

Deno.test("a supervisor that is shutting down refuses configuration changes", async () => {
  await using scene = await configScene();
  scene.stopping = true;
  assert.equal(refused(await patch(scene, edge({ watchdog: "5s" }))).name, "stopping");
});

Deno.test("a service that has exited is started again only by a change to its own settings", async () => {
  await using scene = await configScene();
  scene.runningServices.states.set("core", "ended");
  done(await patch(scene, edge({ watchdog: "5s" })));
  assert.deepEqual(scene.runningServices.done, ["use edge"]);
  done(await patch(scene, { services: { core: { watchdog: "6s" } } }));
  assert.deepEqual(scene.runningServices.done.slice(1), ["add core"]);
});
