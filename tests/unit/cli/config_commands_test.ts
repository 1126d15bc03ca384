import assert from "node:assert/strict";
import { main } from "../../../lib/app/main.ts";
import { parseKeysFile } from "../../../lib/api/auth/keys.ts";
import { tempDir } from "../../support/tempdir.ts";
import { FakeControl, makeHandoffFacts } from "../api/support/fake_control.ts";
import { startTestApi, type TestApiServer } from "../api/support/test_server.ts";
import { makeTwoServicesYaml } from "../runtime/config_fixture.ts";
import { FakeTerminal } from "./fake_terminal.ts";

async function runCli(...args: readonly string[]) {
  const terminal = new FakeTerminal();
  const code = await main(args, terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

function bindCliToApi(api: TestApiServer) {
  return (...args: readonly string[]) => runCli(...args, "--api-socket", api.path);
}

async function startApiWithTwoServices(): Promise<TestApiServer> {
  const control = new FakeControl();
  control.services = { edge: control.services.edge!, core: control.services.edge! };
  control.onTrigger = ({ request, service }) => {
    control.emit(makeHandoffFacts(request).accepted, service);
    control.emit(makeHandoffFacts(request).live, service);
  };
  return await startTestApi({}, control);
}

Deno.test("config get prints the configuration, a section or a value, and suggests a fix for a typo", async () => {
  await using api = await startTestApi();
  const cli = bindCliToApi(api);
  const all = await cli("config", "get");
  assert.equal(all.code, 0);
  assert.match(all.stdout, /^services:\n {2}edge:\n/);
  assert.equal((await cli("config", "get", "services.edge.drain_time")).stdout, "10s\n");
  assert.equal((await cli("config", "get", "services.edge.drain_time", "--json")).stdout, '"10s"\n');
  assert.equal(JSON.parse((await cli("config", "get", "services", "--json")).stdout).core.base_id, 2);
  const typo = await cli("config", "get", "services.edge.drain_tim");
  assert.deepEqual([typo.code, typo.stdout], [2, ""]);
  assert.match(typo.stderr, /did you mean services\.edge\.drain_time\?/);
});

Deno.test("config set changes fields of several types, and FIELD= resets one to its default", async () => {
  await using api = await startApiWithTwoServices();
  const cli = bindCliToApi(api);
  const set = await cli(
    ...["config", "set", "services.edge.watchdog=5s", "services.edge.retry_limit=7", "log.level=debug"],
  );
  assert.deepEqual([set.code, set.stderr], [0, ""]);
  assert.match(set.stdout, /^applied \(dynamic\)\n/);
  assert.match(set.stdout, /\n {2}services\.edge\.watchdog: 10s -> 5s \(dynamic\)\n/);
  assert.match(set.stdout, /\n {2}edge applies it immediately\n$/);
  const list = await cli("config", "set", 'services.edge.envoy_args=["--log-level","debug"]', "--wait=live", "--json");
  assert.equal(JSON.parse(list.stdout).services.edge.outcome, "live");
  const unset = await cli("config", "set", "services.edge.watchdog=");
  assert.match(unset.stdout, /watchdog: 5s -> 10s/);
  assert.equal(
    (await cli("config", "set", "log.level=debug")).stdout,
    "nothing to do: this configuration is already running\n",
  );
  const kept = await cli("config", "set", "log.level=warn", "--no-persist");
  assert.match(kept.stdout, /^applied \(dynamic\), not saved to epochd\.yaml/);
});

Deno.test("config set exits 1 with the reason when it is refused, and 2 on a usage error", async () => {
  await using api = await startTestApi();
  const cli = bindCliToApi(api);
  const fixed = await cli("config", "set", "services.edge.base_id=9", "--json");
  assert.equal(fixed.code, 1);
  assert.equal(JSON.parse(fixed.stdout).type, "urn:epochd:problem:static_parameter");
  assert.match(fixed.stderr, /^error: refused \(static_parameter\): nothing was changed: services\.edge\.base_id is 1/);
  assert.match((await cli("config", "set", "services.edge.drain_tim=9s")).stderr, /did you mean drain_time\?/);
  for (const text of ["drain_time", "=5", "a..b=5"]) assert.equal((await cli("config", "set", text)).code, 2, text);
  assert.equal((await cli("config", "set")).code, 2);
  assert.equal((await cli("config", "set", "log.level=debug", "--wait=soon")).code, 2);
});

Deno.test("config set --dry-run prints the planned change and the number of affected connections", async () => {
  await using api = await startTestApi();
  const { code, stdout } = await bindCliToApi(api)("config", "set", "services.edge.drain_time=20s", "--dry-run");
  assert.equal(code, 0);
  assert.match(stdout, /^would be applied \(hot restart\), nothing was changed\n/);
  assert.match(stdout, /\n {2}edge will be hot restarted, 7 connections open\n/);
  assert.deepEqual(api.control.triggers, []);
});

Deno.test("config diff exits 1 if the file differs from the running configuration", async () => {
  await using api = await startTestApi();
  const cli = bindCliToApi(api);
  assert.deepEqual(await cli("config", "diff"), { code: 0, stdout: "no differences\n", stderr: "" });
  api.configFixture.editYaml("drain_time: 10s", "drain_time: 12s");
  const changed = await cli("config", "diff");
  assert.deepEqual([changed.code, changed.stdout], [1, "services.edge.drain_time: 10s -> 12s (hot-restart)\n"]);
  const other = api.configFixture.dir.write(
    "other-epochd.yaml",
    api.configFixture.readYaml().replace(/ {2}core:[^]*?(?=log:)/, ""),
  );
  assert.match((await cli("config", "diff", other)).stdout, /services\.core: removed\n$/);
  const none = api.configFixture.dir.at("none.yaml");
  assert.deepEqual(await cli("config", "diff", none), {
    code: 2,
    stdout: "",
    stderr: `error: ${none}: does not exist\n`,
  });
  assert.deepEqual(api.configFixture.runningServices.calls.filter((text) => !text.startsWith("preflight")), []);
});

Deno.test("config diff reports an error if the supervisor runs without an epochd.yaml", async () => {
  await using api = await startTestApi({}, new FakeControl(), { file: false });
  const { code, stdout, stderr } = await bindCliToApi(api)("config", "diff");
  assert.deepEqual([code, stdout], [2, ""]);
  assert.match(stderr, /^error: the supervisor runs without an epochd\.yaml: expected config diff FILE/);
});

Deno.test("config schema and config validate work without a supervisor", async () => {
  const schema = JSON.parse((await runCli("config", "schema")).stdout);
  assert.equal(schema.properties.log.properties.level["x-lifecycle"], "dynamic");
  await using dir = tempDir();
  const envoy = dir.write("envoy", "#!/bin/false\n");
  Deno.chmodSync(envoy, 0o755);
  const text = makeTwoServicesYaml({ envoy, bootstrap: dir.write("envoy.yaml", "{}"), dir: dir.path });
  const good = dir.write("good.yaml", text);
  const withoutEnvoy = await runCli("config", "validate", good);
  assert.equal(withoutEnvoy.code, 1);
  assert.match(withoutEnvoy.stderr, /envoy\.yaml: refused \(spawn_failed\)/);
  const bad = dir.write("bad.yaml", text.replace("drain_time", "drain_tim"));
  const refused = await runCli("config", "validate", bad, "--json");
  assert.equal(refused.code, 1);
  assert.equal(JSON.parse(refused.stdout).valid, false);
  assert.match(refused.stderr, /did you mean drain_time\?/);
  const none = dir.at("none.yaml");
  assert.deepEqual(await runCli("config", "validate", none), {
    code: 1,
    stdout: "",
    stderr: `error: ${none}: does not exist\n`,
  });
});

Deno.test("reload restarts every service, and rollback restores a revision of the history", async () => {
  await using api = await startApiWithTwoServices();
  const cli = bindCliToApi(api);
  const reloaded = await cli("reload", "--wait=live");
  assert.equal(reloaded.code, 0);
  assert.match(
    reloaded.stdout,
    /\n {2}edge is hot restarted: epoch 1 is serving after 300 ms\n {2}core is hot restarted/,
  );
  assert.equal((await cli("rollback")).code, 1);
  await cli("config", "set", "log.level=debug");
  assert.match(
    (await cli("history")).stdout,
    /^ID +TIME .*\n3 \* .* revision +running +patch +uid .*, pid .* log\.level info to debug\n[^]*1 .* start\n$/,
  );
  assert.match((await cli("rollback", "--to", "1")).stdout, /^nothing to do: revision 1 is already running/);
  const { epochs } = api.configFixture;
  epochs.begin("edge", "bootstrap", { bootstrap: "second\n" });
  epochs.finish();
  const back = await cli("rollback", "--to", "3", "--no-wait");
  assert.match(back.stdout, /^rolling back to revision 3\n {2}edge: bootstrap \w{12} -> \w{12}\n/);
  epochs.finish();
  // Revisions 3 and 5 have the same content, but only 5 may be marked as running.
  const stars = (await cli("history")).stdout.split("\n").filter((line) => line.includes("*"));
  assert.equal(stars.length, 1);
  assert.match(stars[0]!, /^5 \* /);
  const unknown = await cli("rollback", "--to", "77");
  assert.deepEqual([unknown.code, unknown.stdout], [1, ""]);
  assert.match(unknown.stderr, /revision 77 is not in the history, expected one of: 5, 4, 3, 1/);
});

Deno.test("key create prints the key once and stores its hash, and key list and key revoke use its id", async () => {
  await using dir = tempDir();
  const file = dir.at("keys");
  const made = await runCli("key", "create", "ci", "--role", "operate", "--file", file, "--note", "edge team");
  assert.equal(made.code, 0);
  assert.match(made.stdout, /^epochd_ci_[A-Za-z0-9_-]{43}\n$/);
  assert.equal(Deno.statSync(file).mode! & 0o777, 0o600);
  assert.ok(!Deno.readTextFileSync(file).includes(made.stdout.trim()));
  assert.equal((await runCli("key", "create", "two", "--role", "read", "--file", file)).code, 0);
  const parsed = parseKeysFile(Deno.readTextFileSync(file));
  assert.deepEqual(parsed.kind === "parsed" && parsed.entries.map(({ id, role, note }) => [id, role, note]), [
    ["ci", "operate", "edge team"],
    ["two", "read", ""],
  ]);
  assert.match((await runCli("key", "create", "ci", "--role", "read", "--file", file)).stderr, /already has a key ci/);
  assert.match(
    (await runCli("key", "list", "--file", file)).stdout,
    /^ID +ROLE +NOTE\nci +operate +edge team\ntwo +read\n$/,
  );
  assert.equal((await runCli("key", "revoke", "ci", "--file", file)).code, 0);
  assert.deepEqual(JSON.parse((await runCli("key", "list", "--file", file, "--json")).stdout), [
    { id: "two", role: "read", note: "" },
  ]);
  assert.equal((await runCli("key", "revoke", "ci", "--file", file)).code, 1);
});

Deno.test("key create without --file prints the entry for a keys file, and exits 2 for an invalid role or id", async () => {
  const made = JSON.parse((await runCli("key", "create", "ci", "--role", "read", "--json")).stdout);
  const parsed = parseKeysFile(made.entry);
  assert.ok(parsed.kind === "parsed" && parsed.entries[0]?.id === "ci");
  assert.match(
    (await runCli("key", "create", "ci", "--role", "raed")).stderr,
    /expected read, operate, admin, did you mean read\?/,
  );
  for (const args of [["ci", "--role", "root"], ["C I", "--role", "read"], ["ci"], []]) {
    assert.equal((await runCli("key", "create", ...args)).code, 2, args.join(" "));
  }
});

Deno.test("commands that need a supervisor exit 1 if none is running, and their help has examples", async () => {
  const nowhere = ["--api-socket", "/nowhere/api.sock"];
  for (const args of [["reload"], ["rollback"], ["config", "get"], ["config", "set", "a.b=c"], ["config", "diff"]]) {
    const { code, stderr } = await runCli(...args, ...nowhere);
    assert.equal(code, 1, args.join(" "));
    assert.match(stderr, /does not exist; is `epochd run` running/);
  }
  const commands = ["reload", "rollback", "config", "config get", "config set", "config diff", "config schema"];
  for (const command of [...commands, "config validate", "key", "key create", "key list", "key revoke"]) {
    const { code, stdout } = await runCli(...command.split(" "), "--help");
    assert.equal(code, 0);
    assert.match(stdout, /\nExamples:\n {2}epochd /, command);
  }
  assert.match((await runCli("config", "gte")).stderr, /Did you mean get\?/);
  assert.match((await runCli("relaod")).stderr, /Did you mean reload\?/);
});

Deno.test("--reason is recorded in the audit log, the handoff history, the revisions and refusals", async () => {
  await using api = await startApiWithTwoServices();
  const cli = bindCliToApi(api);
  const userReason = "ticket 7, it's \u00fcrgent";
  const set = await cli("config", "set", "services.edge.watchdog=5s", "--reason", userReason);
  assert.deepEqual([set.code, set.stderr], [0, ""]);
  assert.equal((await cli("config", "set", "services.edge.base_id=9", "--reason", "no")).code, 1);
  const { epochs } = api.configFixture;
  epochs.begin("edge", "bootstrap", { bootstrap: "second\n" });
  epochs.finish();
  for (
    const [at, command] of [["restart", "--service", "edge"], ["reload"], ["rollback", "--to", "1", "--no-wait"]]
      .entries()
  ) {
    assert.equal((await cli(...command, "--reason", `why ${at}`)).code, 0, command.join(" "));
    epochs.finish();
  }
  const audited = api.logged.flatMap((fact) => fact.kind === "api_audit" ? [fact] : []);
  assert.deepEqual(audited.map(({ reason }) => reason), [userReason, "no", "why 0", "why 1", "why 2"]);
  assert.ok(
    audited.every(({ action }) => !action.includes("reason")),
    "the reason must be a separate field, not part of the action",
  );
  assert.deepEqual([...api.telemetry.reasons.values()].slice(0, 2), ["why 0", "why 1"]);
  const { stdout } = await cli("history");
  assert.ok(stdout.includes(`watchdog 10s to 5s (reason: ${userReason})`), stdout);
  assert.match(stdout, /refused +patch +uid .*, pid .* static_parameter: .* \(reason: no\)/);
  assert.match((await cli("history")).stdout, /\(reason: why 2\)/);
  const misuse = await cli("reload", "--reason", "two\nlines");
  assert.deepEqual([misuse.code, misuse.stdout], [2, ""]);
  assert.match(misuse.stderr, /Expected 1 to 200 characters in one line/);
});
