/**
 * Tests changes of epochd's configuration under traffic, made by file, signal and API.
 *
 * @module
 */
import assert from "node:assert/strict";
import { isAlive } from "../../support/system/procfs.ts";
import { unbindableListenerOptions } from "../../support/envoy/unbindable.ts";
import { until, within } from "../../support/until.ts";
import { callApi, createConfigFixture, type FixtureService } from "./config_fixture.ts";
import { assertNoFailures, findEvents } from "../fixture.ts";

/** Asserts that the service has exactly one Envoy and returns its pid. */
function getSingleEnvoyPid(service: FixtureService): number {
  const pids = service.findPids();
  assert.equal(pids.length, 1, `${service.name}: ${pids.join(", ")}`);
  return pids[0]!;
}

async function waitForSingleEnvoyPid(service: FixtureService): Promise<number> {
  await until(`${service.name} has exactly one Envoy`, () => service.findPids().length === 1);
  return getSingleEnvoyPid(service);
}

Deno.test("a PATCH of one service hot restarts only that service and drops no request", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const [edge, core] = [fixture.startTraffic(fixture.edge), fixture.startTraffic(fixture.core)];
  const before = [getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)];
  const dynamic = await callApi(epochd, "PATCH", "/v1/config/services/edge", { watchdog: "5s" });
  assert.deepEqual([dynamic.status, dynamic.body.verdict], [200, "dynamic"]);
  assert.deepEqual([getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)], before);
  const dry = await callApi(epochd, "PATCH", "/v1/config/services/edge?dry_run=true", { parent_shutdown_time: "3s" });
  assert.equal(dry.body.services.edge.action, "hot_restart");
  assert.ok(dry.body.services.edge.connections > 0, JSON.stringify(dry.body));
  assert.deepEqual([getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)], before);
  const hot = await callApi(epochd, "PATCH", "/v1/config/services/edge?wait=drained", { parent_shutdown_time: "3s" });
  assert.deepEqual([hot.status, hot.body.services.edge.outcome], [200, "drained"]);
  assert.notEqual(await waitForSingleEnvoyPid(fixture.edge), before[0]);
  assert.equal(getSingleEnvoyPid(fixture.core), before[1]);
  const args = Deno.readTextFileSync(`/proc/${getSingleEnvoyPid(fixture.edge)}/cmdline`).split("\0");
  // Envoy's own timer is 300 s later than epochd's deadline.
  assert.equal(args[args.indexOf("--parent-shutdown-time-s") + 1], "303");
  assert.match(fixture.readConfig(), /^# two services\n[^]*parent_shutdown_time: 3s\n[^]*watchdog: 5s\n/);
  const fixed = await callApi(epochd, "PATCH", "/v1/config/services/edge", { base_id: 7, drain_time: "2s" });
  assert.deepEqual([fixed.status, fixed.body.fields[0].field], [409, "services.edge.base_id"]);
  assertNoFailures(await edge.stop());
  assertNoFailures(await core.stop());
});

Deno.test("a service is added and removed by the API under traffic, and the others keep their processes", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const traffic = [fixture.startTraffic(fixture.edge), fixture.startTraffic(fixture.core)];
  const before = [getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)];
  const added = await callApi(epochd, "PATCH", "/v1/config?wait=live", {
    services: { extra: fixture.buildSettings(fixture.extra) },
  });
  assert.equal(added.status, 200, JSON.stringify(added.body));
  assert.deepEqual([added.body.verdict, added.body.services.extra.outcome], ["dynamic", "live"]);
  getSingleEnvoyPid(fixture.extra);
  await until("the added service is ready", async () => (await callApi(epochd, "GET", "/readyz")).status === 200);
  // The ready marker is written shortly after the service becomes ready.
  await until(
    "the added service's ready marker exists",
    () => Deno.statSync(fixture.directory.at("ready-extra")).isFile,
  );
  const extra = fixture.startTraffic(fixture.extra);
  await until("the added service serves requests", () => extra.snapshot().requests > 20);
  assertNoFailures(await extra.stop());
  const removed = await callApi(epochd, "PATCH", "/v1/config", { services: { extra: null } });
  assert.deepEqual([removed.status, removed.body.services.extra.action], [200, "remove"]);
  await epochd.waitForEvent("ended", ({ service }) => service === "extra");
  await until("the removed service's Envoy has exited", () => fixture.extra.findPids().length === 0);
  assert.equal((await callApi(epochd, "GET", "/v1/services/extra/epochs")).status, 404);
  assert.deepEqual([getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)], before);
  for (const one of traffic) assertNoFailures(await one.stop());
  assert.ok(isAlive(epochd.pid));
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
});

Deno.test("an added service that cannot start does not affect the other services", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const before = [getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core), fixture.readConfig()];
  fixture.directory.write(
    "extra.yaml",
    "static_resources: {listeners: [{nonsense: 1}]}\nadmin: {address: {pipe: {path: /x}}}",
  );
  const services = { extra: fixture.buildSettings(fixture.extra) };
  const refused = await callApi(epochd, "PATCH", "/v1/config", { services });
  assert.deepEqual([refused.status, refused.body.type], [409, "urn:epochd:problem:preflight_failed"]);
  assert.match(refused.body.detail, /service extra would not start: .*nonsense/);
  assert.deepEqual([getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core), fixture.readConfig()], before);
  // This bootstrap passes validation, but Envoy exits at startup.
  fixture.extra.editBootstrap("first", unbindableListenerOptions());
  const taken = await callApi(epochd, "PATCH", "/v1/config?wait=live&persist=false", { services });
  assert.deepEqual([taken.status, taken.body.type], [409, "urn:epochd:problem:handoff_failed"]);
  const ready = await callApi(epochd, "GET", "/readyz");
  assert.equal(ready.status, 503);
  assert.match(ready.body.detail, /^not ready: extra \(ended/);
  assert.deepEqual([getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)], before.slice(0, 2));
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("config_applied", ({ source }) => source === "signal");
  await until(
    "the reload has removed the failed service",
    async () => (await callApi(epochd, "GET", "/readyz")).status === 200,
  );
});

Deno.test("a change to a static setting is refused by file watch, SIGHUP and reload alike, and restarts nothing", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const traffic = [fixture.startTraffic(fixture.edge), fixture.startTraffic(fixture.core)];
  const [edge, core] = [getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)];
  fixture.editConfig(`base_id: ${fixture.core.baseId}`, `base_id: ${fixture.extra.baseId}`);
  await epochd.waitForEvent(
    "config_refused",
    ({ source, refusal }) => source === "file" && refusal === "static_parameter",
  );
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("config_refused", ({ source }) => source === "signal");
  const reload = await callApi(epochd, "POST", "/v1/config/reload");
  assert.deepEqual([reload.status, reload.body.fields[0].field], [409, "services.core.base_id"]);
  const status = await callApi(epochd, "GET", "/v1/status");
  assert.equal(status.body.config.refused.name, "static_parameter");
  assert.deepEqual([getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)], [edge, core]);
  fixture.editConfig(`base_id: ${fixture.extra.baseId}`, `base_id: ${fixture.core.baseId}`);
  // The file matches the running configuration again, so the watcher only has to clear the reported refusal.
  fixture.editConfig(
    /(core:[^]*?)drain_time: 1s/,
    "$1drain_time: 1s\n    envoy_args: [--component-log-level, upstream:info]",
  );
  await epochd.waitForEvent("handoff_done", ({ service }) => service === "core");
  assert.equal(getSingleEnvoyPid(fixture.edge), edge);
  assert.notEqual(await waitForSingleEnvoyPid(fixture.core), core);
  const [, coreNow] = [getSingleEnvoyPid(fixture.edge), getSingleEnvoyPid(fixture.core)];
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_done", ({ service, handoff }) => service === "core" && handoff === 2);
  await epochd.waitForEvent("handoff_done", ({ service, handoff }) => service === "edge" && handoff === 1);
  assert.notEqual(await waitForSingleEnvoyPid(fixture.edge), edge);
  assert.notEqual(await waitForSingleEnvoyPid(fixture.core), coreNow);
  for (const one of traffic) assertNoFailures(await one.stop());
  assert.equal((await callApi(epochd, "GET", "/v1/status")).body.config.refused, undefined);
});

Deno.test("changing envoy_config through the API moves the file watch to the new bootstrap", async () => {
  await using fixture = createConfigFixture();
  const epochd = await fixture.start();
  const second = fixture.directory.at("second.yaml");
  Deno.copyFileSync(fixture.edge.bootstrapPath, second);
  const changed = await callApi(epochd, "PATCH", "/v1/config/services/edge?wait=drained", {
    envoy_config: second,
  });
  assert.equal(changed.status, 200, JSON.stringify(changed.body));
  fixture.edge.editBootstrap("not watched");
  Deno.writeTextFileSync(second, Deno.readTextFileSync(second).replaceAll("first", "second"));
  await epochd.waitForEvent("handoff_done", ({ service, handoff }) => service === "edge" && handoff === 2);
  assert.deepEqual(findEvents(epochd, "handoff_began").map(({ source }) => source), ["api", "bootstrap"]);
  const off = await callApi(epochd, "PATCH", "/v1/config/services/edge", { watch_config: false });
  assert.equal(off.status, 200);
  assert.deepEqual((await callApi(epochd, "GET", "/v1/status")).body.services.edge.watch, []);
  Deno.writeTextFileSync(second, Deno.readTextFileSync(second).replaceAll("second", "third"));
  const restarted = await callApi(epochd, "POST", "/v1/services/edge/restart?wait=drained");
  assert.equal(restarted.status, 200);
  assert.equal(
    findEvents(epochd, "handoff_began").length,
    3,
    "an edit of an unwatched bootstrap must not start a handoff",
  );
});

Deno.test("a rollback restores the previous Envoy flags, but not log.level", async () => {
  await using fixture = createConfigFixture();
  // Do not pass --log-format, because a flag would override the file.
  const epochd = await fixture.start();
  const level = await epochd.command("config", "set", "log.level=debug", "services.edge.drain_time=2s");
  assert.equal(level.code, 1, "a drain_time equal to parent_shutdown_time must be refused");
  assert.match(level.stderr, /parent_shutdown_time 2s: must be greater than drain_time \(2s\)/);
  const set = await epochd.command(
    ...["config", "set", "log.level=debug", "services.edge.parent_shutdown_time=3s", "--wait"],
  );
  assert.deepEqual([set.code, set.stderr], [0, ""]);
  const back = await epochd.command("rollback", "--wait", "--json");
  assert.equal(back.code, 0, back.stderr);
  assert.equal(JSON.parse(back.stdout).services.edge.outcome, "live");
  const args = Deno.readTextFileSync(`/proc/${await waitForSingleEnvoyPid(fixture.edge)}/cmdline`).split("\0");
  assert.equal(args[args.indexOf("--parent-shutdown-time-s") + 1], "302");
  assert.match(fixture.readConfig(), /level: debug/);
  const list = await epochd.command("history", "--kind", "revision");
  assert.equal(list.stdout.trimEnd().split("\n").filter((line) => /^\d/.test(line)).length, 3);
});
