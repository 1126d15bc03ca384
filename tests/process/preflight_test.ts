/**
 * Tests preflight with fake Envoy binaries that hang, are incompatible or are not Envoy.
 *
 * @module
 */
import assert from "node:assert/strict";
import { fakeEnvoy } from "../support/fake_envoy/fake_envoy.ts";
import { argvOf, isAlive } from "../support/system/procfs.ts";
import { until, within } from "../support/until.ts";
import { createFakeEnvoyFixture, findEvents } from "./fixture.ts";

Deno.test("a hanging validator blocks neither status nor SIGTERM, and is killed when epochd exits", async () => {
  await using fixture = createFakeEnvoyFixture({ validate: { afterMs: "never" } });
  const epochd = fixture.start();
  await epochd.waitForEvent("epoch_live");
  fixture.editBootstrap();
  const [{ pid = 0 } = {}] = await fixture.envoy.untilRecord("validate");
  assert.ok(argvOf(pid).includes("validate"));
  await epochd.waitForEvent("handoff_began");
  const { code, stdout } = await epochd.command("status");
  assert.equal(code, 0);
  assert.match(stdout, /^envoy: replacing \(preflight\), ready, 1 handoff$/m);
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  await until("the validator has exited", () => !isAlive(pid));
  assert.deepEqual(fixture.envoy.recordsOf("start").map(({ epoch }) => epoch), [0]);
});

Deno.test("an edit is validated once during its debounce, and a newer edit cancels that validation", async () => {
  await using fixture = createFakeEnvoyFixture({ validate: { afterMs: "never" } });
  const epochd = fixture.start({ extraArguments: ["--debounce", "4s"] });
  await epochd.waitForEvent("epoch_live");
  await epochd.waitForEvent("watch_changed");
  fixture.editBootstrap();
  const [{ pid = 0 } = {}] = await fixture.envoy.untilRecord("validate");
  fixture.envoy.setBehaviour({});
  fixture.editBootstrap();
  await fixture.envoy.untilRecord("validate", undefined, 2);
  assert.deepEqual(findEvents(epochd, "handoff_began"), [], "the debounce must not have ended yet");
  await until("the first validator has exited", () => !isAlive(pid));
  await epochd.waitForEvent("handoff_live");
  assert.equal(fixture.envoy.recordsOf("validate").length, 2);
  const [passed] = findEvents(epochd, "preflight_passed");
  assert.deepEqual([passed?.cached, passed?.known], [true, "checked_before"]);
  assert.match(String(passed?.msg), / \(cached, validated while the change was queued\): bootstrap /);
});

Deno.test("an invalid edit that is queued at the limit of draining epochs is refused immediately", async () => {
  await using fixture = createFakeEnvoyFixture({ connections: 1 });
  const epochd = fixture.start({
    drainTimeMs: 600_000,
    parentShutdownTimeMs: 601_000,
    extraArguments: ["--max-draining-epochs", "1", "--on-stop", "end"],
  });
  await epochd.waitForEvent("epoch_live");
  await epochd.waitForEvent("watch_changed");
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_live");
  const good = Deno.readTextFileSync(fixture.bootstrapPath);
  fixture.envoy.setBehaviour({
    connections: 1,
    validate: { code: 1, stderr: "yaml-cpp: end of sequence flow not found" },
  });
  Deno.writeTextFileSync(fixture.bootstrapPath, "admin: {address: [\n");
  const dropped = await epochd.waitForEvent("trigger_dropped");
  assert.equal(dropped.refusal, "bootstrap_invalid");
  const { stdout } = await epochd.command("status");
  assert.match(stdout, /^envoy: serving \(predecessor_drains\), ready/m);
  assert.match(stdout, /refused .* ago: bootstrap_invalid/);
  assert.doesNotMatch(stdout, /waits|waited/);
  assert.deepEqual(findEvents(epochd, "handoff_began").length, 1);
  fixture.envoy.setBehaviour({ connections: 1 });
  Deno.writeTextFileSync(fixture.bootstrapPath, `${good}\n`);
  await epochd.waitForEvent("trigger_deferred");
});

Deno.test("SIGTERM stops epochd while it runs a hanging validator to diagnose a failed first epoch", async () => {
  await using fixture = createFakeEnvoyFixture({
    dieAt: { moment: "before_init", code: 1 },
    validate: { afterMs: "never" },
  });
  const epochd = fixture.start();
  const [{ pid = 0 } = {}] = await fixture.envoy.untilRecord("validate");
  epochd.signal("SIGTERM");
  const { code } = await within("epochd's exit", epochd.exit);
  assert.equal(code, 0);
  await until("the validator has exited", () => !isAlive(pid));
});

Deno.test("a binary with another hot restart version is refused, and the restored binary is accepted", async () => {
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start();
  await epochd.waitForEvent("epoch_live");
  const other = fakeEnvoy(fixture.directory.path, { hotRestartVersion: "12.104" }, "other");
  const script = Deno.readTextFileSync(fixture.envoy.path);
  installScript(Deno.readTextFileSync(other.path), fixture.envoy.path);
  epochd.signal("SIGHUP");
  const failed = await epochd.waitForEvent("handoff_failed");
  const counted = (await epochd.command("status")).stdout;
  assert.match(
    counted,
    /^envoy: serving, ready, 0 handoffs, 1 refused$/m,
    "a preflight refusal must not count as a handoff",
  );
  assert.equal(failed.refusal, "hot_restart_version_differs");
  assert.match(String(failed.detail), /12\.104.*11\.104/);
  assert.deepEqual(other.recordsOf("start"), []);
  assert.deepEqual(other.recordsOf("validate"), []);
  installScript(script, fixture.envoy.path);
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("handoff_live", ({ to }) => to === 1);
  assert.deepEqual(findEvents(epochd, "epoch_ending"), []);
});

Deno.test("a binary that hangs on --hot-restart-version is refused after a timeout", async () => {
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start();
  await epochd.waitForEvent("epoch_live");
  const other = fakeEnvoy(fixture.directory.path, { versionAfterMs: "never" }, "other");
  installScript(Deno.readTextFileSync(other.path), fixture.envoy.path);
  epochd.signal("SIGHUP");
  const failed = await epochd.waitForEvent("handoff_failed");
  assert.equal(failed.refusal, "binary_hangs");
  const [{ pid = 0 } = {}] = other.recordsOf("version");
  await until("the hanging process has exited", () => !isAlive(pid));
  assert.deepEqual(other.recordsOf("start"), []);
  assert.equal(epochd.envoyPids().length, 1);
});

Deno.test("a program that is not Envoy is refused with its error output", async () => {
  await using fixture = createFakeEnvoyFixture();
  const epochd = fixture.start();
  await epochd.waitForEvent("epoch_live");
  installScript("#!/bin/sh\necho 'no such flag' >&2; exit 64\n", fixture.envoy.path);
  epochd.signal("SIGHUP");
  const failed = await epochd.waitForEvent("handoff_failed");
  assert.equal(failed.refusal, "spawn_failed");
  assert.match(String(failed.detail), /--hot-restart-version: exited with code 64 and printed no such flag/);
  assert.equal(epochd.envoyPids().length, 1);
});

function installScript(script: string, path: string): void {
  Deno.writeTextFileSync(`${path}.new`, script);
  Deno.chmodSync(`${path}.new`, 0o755);
  Deno.renameSync(`${path}.new`, path);
}
