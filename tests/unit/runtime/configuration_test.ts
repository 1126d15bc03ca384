import assert from "node:assert/strict";
import type { ChangeDone, ChangeOutcome, ConfigRefusal } from "../../../lib/config/rules/change.ts";
import { mergePatch } from "../../../lib/config/file/merge_patch.ts";
import type { Sections } from "../../../lib/config/load.ts";
import type { ChangeOptions } from "../../../lib/runtime/configuration/configuration.ts";
import { type ConfigFixture, createConfigFixture } from "./config_fixture.ts";

const apiCaller: ChangeOptions = { who: "unix socket", source: "patch" };

function applyPatch(
  fixture: ConfigFixture,
  change: unknown,
  options: Partial<ChangeOptions> = {},
): Promise<ChangeOutcome> {
  return fixture.configuration.edit(
    (document) => ({ kind: "asked", sections: mergePatch(document, change) as Sections }),
    { ...apiCaller, ...options },
  );
}

function expectApplied(outcome: ChangeOutcome | undefined): ChangeDone {
  if (outcome?.kind !== "done") assert.fail(JSON.stringify(outcome));
  return outcome;
}

function expectRefused(outcome: ChangeOutcome | undefined): ConfigRefusal {
  if (outcome?.kind !== "refused") assert.fail(JSON.stringify(outcome));
  return outcome.refusal;
}

const edgePatch = (fields: Record<string, unknown>) => ({ services: { edge: fields } });

Deno.test("a dynamic setting applies immediately, without a new epoch and without affecting other services", async () => {
  await using fixture = await createConfigFixture();
  const outcome = expectApplied(await applyPatch(fixture, edgePatch({ watchdog: "5s" })));
  assert.equal(outcome.verdict, "dynamic");
  assert.deepEqual(outcome.services, { edge: { action: "dynamic" }, core: { action: "none" } });
  assert.deepEqual(fixture.runningServices.calls, ["use edge"]);
  assert.equal(fixture.runningServices.configs.get("edge")?.watchdogMs, 5_000);
});

Deno.test("log.level and log.format apply immediately", async () => {
  await using fixture = await createConfigFixture();
  expectApplied(await applyPatch(fixture, { log: { level: "debug", format: "json" } }));
  assert.deepEqual(fixture.logs, [{ level: "debug", format: "json" }]);
  assert.deepEqual(fixture.runningServices.calls, []);
});

Deno.test("a hot-restart setting runs the preflight and then restarts only the affected service", async () => {
  await using fixture = await createConfigFixture();
  const outcome = expectApplied(await applyPatch(fixture, edgePatch({ drain_time: "20s", watchdog: "5s" })));
  assert.equal(outcome.verdict, "hot_restart");
  assert.deepEqual(outcome.services.edge, { action: "hot_restart", request: "r-edge" });
  assert.deepEqual(fixture.runningServices.calls, ["preflight edge", "use edge", "trigger edge api"]);
});

Deno.test("changing a static setting refuses the whole change, with the field, both values, the reason and a remedy", async () => {
  await using fixture = await createConfigFixture();
  const before = fixture.readYaml();
  const refusal = expectRefused(
    await applyPatch(fixture, { ...edgePatch({ base_id: 9, watchdog: "5s" }), log: { level: "debug" } }),
  );
  assert.equal(refusal.name, "static_parameter");
  assert.deepEqual(refusal.fields?.map(({ field, running, asked }) => [field, running, asked]), [
    ["services.edge.base_id", 1, 9],
  ]);
  assert.match(
    refusal.detail,
    /^nothing was changed: services\.edge\.base_id is 1 and cannot be changed to 9: a new epoch finds the serving epoch's shared memory/,
  );
  assert.match(refusal.fields?.[0]?.remedy ?? "", /stop epochd and start it/);
  assert.deepEqual([fixture.runningServices.calls, fixture.logs], [[], []]);
  assert.equal(fixture.readYaml(), before);
});

Deno.test("an invalid configuration is refused with all its errors and spelling suggestions", async () => {
  await using fixture = await createConfigFixture();
  const refusal = expectRefused(await applyPatch(fixture, edgePatch({ drain_tim: "5s", on_crash: "stop" })));
  assert.equal(refusal.name, "config_invalid");
  const where = refusal.problems?.map(({ where, expected }) => `${where}: ${expected}`) ?? [];
  assert.ok(
    where.includes("the request: services.edge.drain_tim: unknown field, did you mean drain_time?"),
    where.join(),
  );
  assert.ok(where.includes("the request: services.edge.on_crash: expected exit or restart"), where.join());
});

Deno.test("a configuration whose preflight fails is refused, and nothing is changed", async () => {
  await using fixture = await createConfigFixture();
  fixture.runningServices.preflights.set("edge", { name: "bootstrap_invalid", detail: "other.yaml: no such field" });
  const before = fixture.configuration.digest;
  const refusal = expectRefused(await applyPatch(fixture, edgePatch({ envoy_config: fixture.dir.at("other.yaml") })));
  assert.deepEqual([refusal.name, refusal.service, refusal.refusal], ["preflight_failed", "edge", "bootstrap_invalid"]);
  assert.match(refusal.detail, /other\.yaml: no such field/);
  assert.deepEqual(fixture.runningServices.calls, ["preflight edge"]);
  assert.equal(fixture.configuration.digest, before);
});

Deno.test("services can be added and removed without affecting the others", async () => {
  await using fixture = await createConfigFixture();
  const core = fixture.configuration.running.written.services.core!;
  const fresh = { envoy_path: core.envoy_path, envoy_config: core.envoy_config, base_id: 3, concurrency: 1 };
  const added = expectApplied(await applyPatch(fixture, { services: { extra: fresh } }));
  assert.deepEqual([added.verdict, added.services.extra?.action], ["dynamic", "add"]);
  const removed = expectApplied(await applyPatch(fixture, { services: { core: null } }));
  assert.deepEqual(removed.services, {
    edge: { action: "none" },
    extra: { action: "none" },
    core: { action: "remove" },
  });
  assert.deepEqual(fixture.runningServices.calls, ["preflight extra", "add extra", "remove core"]);
  assert.match(fixture.readYaml(), /\n {2}extra:\n {4}envoy_path: /);
  assert.ok(!fixture.readYaml().includes("core:"));
  fixture.runningServices.states.set("core", "leaving");
  assert.equal(
    expectRefused(await applyPatch(fixture, { services: { core: { ...fresh, base_id: 2 } } })).name,
    "service_leaving",
  );
  assert.equal(expectRefused(await applyPatch(fixture, { services: null })).name, "config_invalid");
});

Deno.test("reload and SIGHUP read epochd.yaml and restart every service, changed or not", async () => {
  await using fixture = await createConfigFixture();
  fixture.editYaml("level: info", "level: debug");
  const outcome = expectApplied(
    await fixture.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }),
  );
  assert.equal(outcome.verdict, "hot_restart");
  assert.deepEqual(outcome.changes.map(({ field }) => field), ["log.level"]);
  assert.deepEqual(fixture.runningServices.calls, ["trigger edge signal", "trigger core signal"]);
  expectApplied(await fixture.configuration.rereadFileAndRestartAllServices({ who: "unix socket", source: "reload" }));
  assert.deepEqual(fixture.runningServices.calls.slice(2), ["trigger edge api", "trigger core api"]);
});

Deno.test("reloading an invalid file or a static change restarts nothing and shows the refusal in the status", async () => {
  await using fixture = await createConfigFixture();
  const good = fixture.readYaml();
  for (
    const [from, to, name] of [["base_id: 2", "base_id: 5", "static_parameter"], [
      "10s",
      "soon",
      "config_invalid",
    ]] as const
  ) {
    fixture.editYaml(from, to);
    assert.equal(
      expectRefused(await fixture.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }))
        .name,
      name,
    );
    assert.equal(fixture.configuration.summary().refused?.name, name);
    assert.deepEqual(fixture.runningServices.calls, []);
    Deno.writeTextFileSync(fixture.path, good);
  }
  Deno.writeTextFileSync(fixture.path, "services: [");
  assert.equal(
    expectRefused(await fixture.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }))
      .name,
    "config_invalid",
  );
  assert.match(fixture.configuration.summary().refused?.detail ?? "", /epochd\.yaml: .* at line/);
  Deno.writeTextFileSync(fixture.path, good);
  expectApplied(await fixture.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }));
  assert.equal(fixture.configuration.summary().refused, undefined);
  assert.deepEqual(
    fixture.logged.filter(({ kind }) => kind === "config_refused").length,
    3,
  );
});

Deno.test("a change to the watched epochd.yaml restarts only the affected services, and a repeated refusal is logged once", async () => {
  await using fixture = await createConfigFixture();
  assert.equal(
    await fixture.configuration.onFileChanged(await hashConfigFile(fixture)),
    undefined,
    "an unchanged file must be ignored",
  );
  fixture.editYaml("drain_time: 10s", "drain_time: 11s");
  const outcome = expectApplied(await fixture.configuration.onFileChanged(await hashConfigFile(fixture)));
  assert.equal(outcome.services.core?.action, "none");
  assert.deepEqual(fixture.runningServices.calls, ["preflight edge", "use edge", "trigger edge config"]);
  fixture.editYaml("base_id: 2", "base_id: 5");
  assert.equal(
    expectRefused(await fixture.configuration.onFileChanged(await hashConfigFile(fixture))).name,
    "static_parameter",
  );
  expectRefused(await fixture.configuration.onFileChanged(await hashConfigFile(fixture)));
  assert.equal(fixture.logged.filter(({ kind }) => kind === "config_refused").length, 1);
  assert.equal(fixture.configuration.summary().refused?.name, "static_parameter");
  fixture.editYaml("base_id: 5", "base_id: 2");
  assert.equal(await fixture.configuration.onFileChanged(await hashConfigFile(fixture)), undefined);
  assert.equal(fixture.configuration.summary().refused, undefined, "reverting the edit must clear the refusal");
  Deno.writeTextFileSync(fixture.path, "services: [");
  expectRefused(
    await fixture.configuration.rereadFileAndRestartAllServices({ who: "uid 0", source: "reload", dryRun: true }),
  );
  assert.equal(fixture.configuration.summary().refused, undefined, "a refused dry run must not be recorded");
  expectRefused(await fixture.configuration.onFileChanged(await hashConfigFile(fixture)));
  assert.equal(fixture.configuration.summary().refused?.name, "config_invalid");
  fixture.configuration.onFileUnusable("read epochd.yaml: no such file");
  assert.match(
    fixture.configuration.summary().refused?.detail ?? "",
    /no such file; keeping the running configuration/,
  );
});

async function hashConfigFile(fixture: ConfigFixture): Promise<string> {
  const { sha256 } = await import("../../../lib/base/content.ts");
  return sha256(fixture.readYaml());
}

Deno.test("an API change is written back to epochd.yaml, preserving comments and order", async () => {
  await using fixture = await createConfigFixture();
  const before = fixture.readYaml();
  assert.ok(expectApplied(await applyPatch(fixture, edgePatch({ drain_time: "20s" }))).persisted);
  assert.equal(fixture.readYaml(), before.replace("drain_time: 10s # an", "drain_time: 20s # an"));
  assert.equal(
    await fixture.configuration.onFileChanged(await hashConfigFile(fixture)),
    undefined,
    "epochd must ignore its own write",
  );
  expectApplied(await applyPatch(fixture, edgePatch({ drain_time: null })));
  assert.equal(fixture.readYaml(), before.replace(/ {4}drain_time: .*\n/, ""));
  assert.equal(fixture.configuration.running.written.services.edge?.drain_time, "15s");
});

Deno.test("an API change is refused if epochd.yaml was edited or is read-only, unless persist is false", async () => {
  await using fixture = await createConfigFixture();
  fixture.editYaml("# a header comment", "# another program's edit");
  const theirs = fixture.readYaml();
  assert.equal(expectRefused(await applyPatch(fixture, edgePatch({ watchdog: "5s" }))).name, "config_file_changed");
  assert.equal(fixture.readYaml(), theirs);
  expectApplied(await fixture.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }));
  Deno.chmodSync(fixture.path, 0o444);
  const refusal = expectRefused(await applyPatch(fixture, edgePatch({ watchdog: "5s" })));
  assert.equal(refusal.name, "config_read_only");
  assert.match(refusal.detail, /with --no-persist \(API: persist=false\) /);
  assert.equal(fixture.configuration.running.written.services.edge?.watchdog, "10s");
  const kept = expectApplied(await applyPatch(fixture, edgePatch({ watchdog: "5s" }), { persist: false }));
  assert.equal(kept.persisted, false);
  assert.deepEqual(fixture.configuration.summary().differences, [
    { field: "services.edge.watchdog", running: "5s", file: "10s" },
  ]);
  assert.equal(fixture.readYaml(), theirs);
});

Deno.test("with api.persist off epochd.yaml is untouched until a persisted change writes all running values", async () => {
  await using fixture = await createConfigFixture();
  const before = fixture.readYaml();
  expectApplied(await applyPatch(fixture, { api: { persist: false } }));
  expectApplied(await applyPatch(fixture, edgePatch({ watchdog: "5s" })));
  assert.equal(fixture.readYaml(), before, "the change that turns persistence off must not be written either");
  assert.equal(fixture.configuration.summary().differences?.length, 2);
  expectApplied(await applyPatch(fixture, edgePatch({ live_timeout: "9s" }), { persist: true }));
  assert.equal(fixture.configuration.summary().differences, undefined);
  for (const part of ["watchdog: 5s", "live_timeout: 9s", "persist: false"]) {
    assert.ok(fixture.readYaml().includes(part), part);
  }
});

Deno.test("without an epochd.yaml a change needs persist=false, and reload still restarts the service", async () => {
  await using fixture = await createConfigFixture({ file: false });
  const change = { services: { envoy: { watchdog: "5s" } } };
  assert.equal(expectRefused(await applyPatch(fixture, change)).name, "config_no_file");
  expectApplied(await applyPatch(fixture, change, { persist: false }));
  assert.equal(fixture.runningServices.configs.get("envoy")?.watchdogMs, 5_000);
  expectApplied(await fixture.configuration.rereadFileAndRestartAllServices({ who: "unix socket", source: "reload" }));
  assert.deepEqual(fixture.runningServices.calls, ["use envoy", "trigger envoy api"]);
  assert.equal(fixture.configuration.running.written.services.envoy?.watchdog, "5s");
});

Deno.test("a setting given by a flag cannot be changed by the API or by reloading epochd.yaml", async () => {
  await using fixture = await createConfigFixture({ flags: { "log-level": "warn" } });
  const refusal = expectRefused(await applyPatch(fixture, { log: { level: "debug" } }));
  assert.deepEqual([refusal.name, refusal.fields?.[0]?.field], ["static_parameter", "log.level"]);
  assert.match(refusal.detail, /set by --log-level, which overrides/);
  fixture.editYaml("level: info", "level: error");
  expectApplied(await fixture.configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }));
  assert.equal(fixture.configuration.running.config.log.level, "warn");
  expectApplied(await applyPatch(fixture, edgePatch({ watchdog: "5s" })));
});

Deno.test("a dry run validates the change and reports the affected connections without applying it", async () => {
  await using fixture = await createConfigFixture();
  const before = [fixture.readYaml(), fixture.configuration.digest];
  const outcome = expectApplied(await applyPatch(fixture, edgePatch({ drain_time: "20s" }), { dryRun: true }));
  assert.deepEqual([outcome.dryRun, outcome.verdict, outcome.persisted], [true, "hot_restart", false]);
  assert.deepEqual(outcome.services.edge, { action: "hot_restart", connections: 7 });
  assert.deepEqual(outcome.services.core, { action: "none" });
  const all = expectApplied(
    await fixture.configuration.rereadFileAndRestartAllServices({ ...apiCaller, source: "reload", dryRun: true }),
  );
  assert.deepEqual(all.services.core, { action: "hot_restart", connections: 7 });
  assert.deepEqual([fixture.readYaml(), fixture.configuration.digest], before);
  assert.deepEqual(fixture.runningServices.calls, ["preflight edge", "preflight edge", "preflight core"]);
  assert.equal((await fixture.revisions.list()).length, 1);
  assert.deepEqual(fixture.logged, []);
});

Deno.test("concurrent changes are applied one at a time, each on top of the previous one", async () => {
  await using fixture = await createConfigFixture();
  const outcomes = await Promise.all(
    Array.from(
      { length: 10 },
      (_, i) => applyPatch(fixture, edgePatch({ retry_limit: i, [i % 2 ? "watchdog" : "debounce"]: `${i}s` })),
    ),
  );
  // Some of these values are out of range for watchdog or debounce. Those changes are refused and have no effect.
  assert.ok(outcomes.some(({ kind }) => kind === "done"));
  const written = fixture.configuration.running.written.services.edge!;
  const last = outcomes.findLastIndex(({ kind }) => kind === "done");
  assert.equal(written.retry_limit, last);
  assert.match(fixture.readYaml(), new RegExp(`retry_limit: ${last}\\n`));
});

Deno.test("a conditional change is refused if the configuration digest does not match", async () => {
  await using fixture = await createConfigFixture();
  const outcome = await applyPatch(fixture, edgePatch({ watchdog: "5s" }), { ifMatch: () => false });
  assert.equal(expectRefused(outcome).name, "etag_differs");
  const { digest } = fixture.configuration;
  expectApplied(await applyPatch(fixture, edgePatch({ watchdog: "5s" }), { ifMatch: (runs) => runs === digest }));
});

Deno.test("a supervisor that is shutting down refuses configuration changes", async () => {
  await using fixture = await createConfigFixture();
  fixture.stopping = true;
  assert.equal(expectRefused(await applyPatch(fixture, edgePatch({ watchdog: "5s" }))).name, "stopping");
});

Deno.test("a service that has exited is started again only by a change to its own settings", async () => {
  await using fixture = await createConfigFixture();
  fixture.runningServices.states.set("core", "ended");
  expectApplied(await applyPatch(fixture, edgePatch({ watchdog: "5s" })));
  assert.deepEqual(fixture.runningServices.calls, ["use edge"]);
  expectApplied(await applyPatch(fixture, { services: { core: { watchdog: "6s" } } }));
  assert.deepEqual(fixture.runningServices.calls.slice(1), ["add core"]);
});
