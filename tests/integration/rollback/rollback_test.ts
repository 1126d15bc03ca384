/**
 * Tests `epochd rollback` on real Envoys.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import {
  assertNoFailures,
  createFixture,
  findEvents,
  type Fixture,
  installByRename,
  waitForHandoff,
} from "../fixture.ts";
import { waitForSync } from "../desired/helpers.ts";
import { hashEnvoy, readDesiredVersion, startWithBinaryStore } from "../push/helpers.ts";

const WATCHED = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, extraArguments: ["--debounce", "50ms"] };

/** Runs a command that must succeed, and returns its output. */
async function run(epochd: Epochd, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await epochd.command(...args);
  assert.equal(code, 0, `${args.join(" ")}: ${stdout}${stderr}`);
  return stdout;
}

async function editBootstrap(fixture: Fixture, epochd: Epochd, generation: string): Promise<void> {
  const count = findEvents(epochd, "handoff_began").length;
  fixture.editBootstrap({ generation });
  await waitForHandoff(epochd, count + 1);
}

/** Waits until no other epoch runs, then asserts which bootstrap responds to a request. */
async function assertServes(fixture: Fixture, epochd: Epochd, generation: string): Promise<void> {
  const count = (event: string) => findEvents(epochd, event).length;
  await until("only one epoch runs", () => count("epoch_spawned") - count("epoch_exited") === 1);
  const response = await fetch(`http://127.0.0.1:${fixture.listener.port}/`, { headers: { connection: "close" } });
  await response.body?.cancel();
  assert.equal(response.headers.get("x-generation"), generation);
}

/** Starts Envoy 1.39.3, replaces its file with 1.40.2, and waits for the handoff. */
async function startAndUpgradeInPlace(fixture: Fixture, more = ["--binary-dir", fixture.directory.at("slots")]) {
  const installed = fixture.directory.at("envoy");
  installByRename(envoyPath("1.39.3"), installed);
  const options = { ...WATCHED, envoyPath: installed, extraArguments: ["--watch-binary", ...more] };
  const epochd = await fixture.start(options);
  // The command waits until the first revision is written.
  await run(epochd, "history");
  installByRename(envoyPath("1.40.2"), installed);
  await waitForHandoff(epochd, 1, "done");
  return { epochd, options };
}

async function restartEpochd(fixture: Fixture, epochd: Epochd, options: Parameters<Fixture["start"]>[0]) {
  epochd.signal("SIGTERM");
  await epochd.exit;
  return await fixture.start({ ...options, baseId: epochd.baseId });
}

function setZone(zone: string, ...more: string[]): string[] {
  return [
    "config",
    "set",
    `services.envoy.envoy_args=["--service-zone", "${zone}"]`,
    ...more,
    "--no-persist",
    "--wait",
  ];
}

function readServingArguments(epochd: Epochd): string {
  return Deno.readTextFileSync(`/proc/${findEvents(epochd, "epoch_live").at(-1)!.pid}/cmdline`);
}

Deno.test("an edit of the bootstrap stays rolled back until the user asks for it again", async () => {
  await using fixture = createFixture();
  const first = await fixture.start(WATCHED);
  const traffic = fixture.startTraffic();
  await editBootstrap(fixture, first, "second");
  const edited = Deno.readTextFileSync(fixture.bootstrapPath);
  const preview = await run(first, "rollback", "--dry-run");
  assert.match(preview, /^would roll back to revision 1, [^]*\n-.*second.*\n\+.*first/);
  assert.match(await run(first, "rollback", "--wait", "--reason", "typo"), /^rolled back to revision 1\n/);
  await assertServes(fixture, first, "first");
  assertNoFailures(await traffic.stop());
  assert.equal(findEvents(first, "handoff_began").length, 2);
  const history = await run(first, "history");
  assert.match(history, /\n5 \* .* revision +running +rollback .* rollback to 1, envoy: bootstrap .*\(reason: typo\)/);
  assert.match(history, /\n3 .* revision +rolled back +bootstrap .*\n2 .* envoy 0 -> 1 /);

  const epochd = await restartEpochd(fixture, first, WATCHED);
  await assertServes(fixture, epochd, "first");
  await run(epochd, ...setZone("b"));
  await assertServes(fixture, epochd, "first");
  assert.match(await run(epochd, "status"), /envoy\.yaml differs from what runs: .*`epochd restart --force`/);
  assert.match(await run(epochd, "history", "--kind", "revision"), /^ID .*\n\d+ \* .* patch /);
  assert.equal(Deno.readTextFileSync(fixture.bootstrapPath), edited);

  await run(epochd, "restart", "--force", "--wait");
  await assertServes(fixture, epochd, "second");
  assert.doesNotMatch(await run(epochd, "status"), /differs/);
});

Deno.test("rollbacks in a row undo edits whose file is invalid or missing, and a new edit is applied", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(WATCHED);
  for (const generation of ["second", "third", "fourth"]) await editBootstrap(fixture, epochd, generation);
  Deno.writeTextFileSync(fixture.bootstrapPath, "x: [");
  await run(epochd, "rollback", "--wait");
  await run(epochd, "rollback", "--wait");
  await assertServes(fixture, epochd, "second");
  Deno.removeSync(fixture.bootstrapPath);
  await run(epochd, "rollback", "--wait");
  await assertServes(fixture, epochd, "first");
  const none = await epochd.command("rollback");
  assert.deepEqual([none.code, /no earlier revision/.test(none.stderr)], [1, true], none.stderr);
  await editBootstrap(fixture, epochd, "fifth");
  await assertServes(fixture, epochd, "fifth");
});

Deno.test("--to restores bootstrap, flags and binary with one handoff, or nothing if the binary is gone", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...WATCHED, envoyPath: envoyPath("1.39.3") });
  const traffic = fixture.startTraffic();
  await editBootstrap(fixture, epochd, "second");
  await run(epochd, ...setZone("b"));
  await run(epochd, "push", envoyPath("1.40.2"), "--wait");
  const preview = await run(epochd, "rollback", "--to", "1", "--dry-run");
  assert.match(preview, /binary \w{12} \(1\.40\.2\) -> \w{12} \(1\.39\.3\)\n.*envoy_args: /);
  await run(epochd, "rollback", "--to", "1", "--wait");
  await assertServes(fixture, epochd, "first");
  assertNoFailures(await traffic.stop());
  assert.deepEqual([(await serverInfo(fixture.admin)).version, await readDesiredVersion(epochd)], ["1.39.3", "1.39.3"]);
  assert.doesNotMatch(readServingArguments(epochd), /service-zone/);

  Deno.removeSync(fixture.directory.at("slots/envoy", hashEnvoy("1.40.2")), { recursive: true });
  const [, pushed] = JSON.parse(await run(epochd, "history", "--kind", "revision", "--json"));
  const refused = await epochd.command("rollback", "--to", String(pushed.id));
  assert.match(refused.stderr, /nothing was changed: cannot roll back service envoy to revision \d+: /);
  assert.doesNotMatch(readServingArguments(epochd), /service-zone/);
  assert.equal(findEvents(epochd, "handoff_began").length, 4);
});

Deno.test("an automatic rollback also restores envoy_args, and `epochd rollback` then needs --to", async () => {
  await using fixture = createFixture();
  const extraArguments = [...WATCHED.extraArguments, "--rollback-on", "crash"];
  const epochd = await fixture.start({ ...WATCHED, extraArguments });
  await run(epochd, "config", "set", "services.envoy.probation=1s", "--no-persist");
  await editBootstrap(fixture, epochd, "second");
  await epochd.waitForEvent("probation_ended");
  await run(epochd, ...setZone("bad", "services.envoy.probation=10m"));
  Deno.kill(Number(findEvents(epochd, "epoch_live").at(-1)!.pid), "SIGKILL");
  await until("the last good plan serves", () => findEvents(epochd, "epoch_live").length === 4);
  assert.doesNotMatch(readServingArguments(epochd), /service-zone/);
  assert.match(await run(epochd, "status"), /envoy_args differs from what runs/);
  assert.match(
    await run(epochd, "history", "--kind", "revision"),
    /\n\d+ \* .*automatic rollback.*\n\d+ .* rolled back /,
  );
  assert.match(await run(epochd, "history"), / envoy \d+ +crashed .*killed by SIG\w+, then rollback/);
  const [, id = ""] =
    /already been rolled back automatically.*--to (\d+)/.exec((await epochd.command("rollback")).stderr) ?? [];
  assert.match(
    await run(epochd, "rollback", "--to", id, "--wait"),
    /^rolled back to revision \d+\n.*bootstrap/,
  );
  await editBootstrap(fixture, epochd, "third");
  assert.doesNotMatch(readServingArguments(epochd), /service-zone/);
});

Deno.test("a rollback restores a binary that was replaced in place, and leaves the new file", async () => {
  await using fixture = createFixture();
  const { epochd } = await startAndUpgradeInPlace(fixture);
  await run(epochd, "rollback", "--wait");
  assert.equal((await serverInfo(fixture.admin)).version, "1.39.3");
  assert.match(await run(epochd, "status"), /\/envoy differs from what runs/);
  assert.match(
    (await epochd.command("status", "--check")).stdout,
    /^WARNING: envoy: \S+\/envoy differs from what runs/,
  );
});

Deno.test("status shows a refused bootstrap while the binary is rolled back, also after a restart", async () => {
  await using fixture = createFixture();
  const { epochd: first, options } = await startAndUpgradeInPlace(fixture);
  await run(first, "rollback");
  Deno.writeTextFileSync(fixture.bootstrapPath, "listners: []\n");
  await first.waitForEvent("handoff_failed");
  assert.match(await run(first, "status"), /refused .* bootstrap_invalid.*listners/);
  assert.match((await first.command("reload")).stderr, /the settings are valid, but the new epoch .* failed/);
  const epochd = await restartEpochd(fixture, first, options);
  await epochd.waitForEvent("last_good_started");
  assert.match(await run(epochd, "status"), /listners.*another plan was started instead/);
});

Deno.test("without binary_dir, a rollback to a replaced binary is refused with a remedy", async () => {
  await using fixture = createFixture();
  const { epochd } = await startAndUpgradeInPlace(fixture, []);
  const { code, stderr } = await epochd.command("rollback", "--to", "1");
  assert.equal(code, 1);
  assert.match(stderr, /is no longer at .*binary_dir is not set/);
});

Deno.test("a rollback right after an edit cancels it during its debounce", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ extraArguments: ["--debounce", "5s"] });
  fixture.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("content_changed");
  assert.match(await run(epochd, "rollback", "--wait"), /^rolled back to revision 1\n.*keeps its epoch/);
  await waitForSync(epochd, "rolled_back");
  assert.deepEqual(findEvents(epochd, "handoff_began"), []);
});
