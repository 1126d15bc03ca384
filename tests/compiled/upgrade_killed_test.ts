/**
 * Tests `epochd upgrade` when the new supervisor, the old supervisor or the CLI command is killed partway.
 *
 * @module
 */
import assert from "node:assert/strict";
import { assertNoFailures } from "../integration/fixture.ts";
import { assertNoneRefused, buildAdminTraffic, waitForKeptSockets } from "../integration/pods/support/sockets.ts";
import { serverInfo } from "../support/envoy/admin.ts";
import type { BootstrapOptions } from "../support/envoy/bootstrap.ts";
import { freePort } from "../support/ports.ts";
import { until, within } from "../support/until.ts";
import { type BlackHole, startBlackHole } from "../support/xds/xds.ts";
import { createUpgradeFixture, fetchStatus, INSTALLED, OTHER_VERSION } from "./upgrade_fixture.ts";

/** Bootstrap options that make Envoy wait for an unresponsive control plane, so it cannot be LIVE before the kill. */
const blockOnControlPlane = ({ port }: BlackHole): Partial<BootstrapOptions> => ({ xds: { kind: "ads", port } });

/** Log events of an upgrade before the new Envoy is LIVE. */
const STEPS_BEFORE_LIVE = ["upgrade_began", "preflight_passed", "predecessor_found", "epoch_spawned", "epoch_progress"];

for (const moment of STEPS_BEFORE_LIVE) {
  Deno.test(`if the new supervisor is killed at ${moment}, the old one keeps serving and a later upgrade succeeds`, async () => {
    await using fixture = await createUpgradeFixture();
    const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--no-watch-config"] });
    const traffic = fixture.startTraffic();
    const admin = fixture.startTraffic(buildAdminTraffic(fixture.adminPort));
    const old = await fetchStatus(epochd);
    await using controlPlane = startBlackHole(freePort());
    fixture.editBootstrap(blockOnControlPlane(controlPlane));
    const since = epochd.log.events.length;
    const command = fixture.upgrade(fixture.other);
    const began = await epochd.waitForEvent("upgrade_began");
    if (moment !== "upgrade_began") {
      await until(moment, () => epochd.log.events.slice(since).some(({ event }) => event === moment), { everyMs: 1 });
    }
    Deno.kill(began.pid as number, "SIGKILL");
    const { code, stderr } = await within("the upgrade command to exit", command);
    assert.equal(code, 1);
    assert.match(stderr, /refused \(upgrade_failed\): the new supervisor exited on SIGKILL\n$/);
    await until(
      "the old supervisor is serving",
      async () => (await fetchStatus(epochd)).services.envoy!.phase === "serving",
    );
    const now = await fetchStatus(epochd);
    assert.deepEqual([now.pid, now.upgrade?.phase], [old.pid, "failed"]);
    assert.equal((await serverInfo({ port: fixture.adminPort })).epoch, 0);
    assertNoFailures(await admin.stop());
    assert.deepEqual([...Deno.readDirSync(fixture.directory.at("bin"))].map(({ name }) => name).sort(), INSTALLED);
    fixture.editBootstrap({});
    await until("a second upgrade succeeds", async () => (await fixture.upgrade(fixture.other)).code === 0);
    assertNoFailures(await traffic.stop());
    await fixture.stop();
  });
}

Deno.test("if the new supervisor is killed between LIVE and its commit, no connection is refused", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--no-watch-config"] });
  const held = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold({ chunks: Infinity });
  await held.opened;
  const traffic = fixture.startTraffic();
  const admin = fixture.startTraffic(buildAdminTraffic(fixture.adminPort));
  await using controlPlane = startBlackHole(freePort());
  fixture.editBootstrap({ xds: { kind: "ads", port: controlPlane.port, initialFetchTimeoutMs: 1_500 } });
  const since = epochd.log.nextEventIndex();
  const command = fixture.upgrade(fixture.other);
  const { pid } = await epochd.waitForEvent("upgrade_began");
  await epochd.waitForEvent("epoch_progress", undefined, { since });
  Deno.kill(pid as number, "SIGSTOP");
  try {
    await until("the successor accepts connections", () => traffic.snapshot().epochs.includes(1));
  } finally {
    Deno.kill(pid as number, "SIGKILL");
  }
  assert.equal((await within("the upgrade command to exit", command)).code, 1);
  await epochd.waitForEvent("successor_vanished", ({ wasLive }) => wasLive === false);
  assert.equal((await serverInfo({ port: fixture.adminPort })).epoch, 0);
  assert.equal((await held.finish()).kind, "complete");
  assertNoFailures(await admin.stop());
  assertNoneRefused(await traffic.stop());
  await fixture.stop();
});

Deno.test("if the new supervisor is killed right after its commit, no connection is refused", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ parentShutdownTimeMs: 600_000 });
  await waitForKeptSockets(epochd, fixture.listenPort);
  const held = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold({ chunks: Infinity });
  await held.opened;
  const traffic = fixture.startTraffic();
  const command = fixture.upgrade(fixture.other);
  const { pid } = await epochd.waitForEvent("upgrade_began");
  await epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 1);
  const since = epochd.log.nextEventIndex();
  Deno.kill(pid as number, "SIGKILL");
  await epochd.waitForEvent("epoch_live", undefined, { since });
  await within("the upgrade command to exit", command);
  assertNoneRefused(await traffic.stop());
  assert.equal((await held.finish()).kind, "complete");
  assert.deepEqual(fixture.findSupervisors(), [epochd.pid]);
  await fixture.stop();
});

Deno.test("if the new supervisor is killed after the upgrade, an old one that still drains refuses no connection", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ parentShutdownTimeMs: 600_000 });
  const held = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold({ chunks: Infinity });
  await held.opened;
  const { code, stdout, stderr } = await fixture.upgrade(fixture.other, "--json");
  assert.equal(code, 0, stderr);
  const since = epochd.log.nextEventIndex();
  await waitForKeptSockets(epochd, fixture.listenPort);
  const during = fixture.startTraffic();
  Deno.kill(JSON.parse(stdout).to.pid, "SIGKILL");
  for (const event of ["upgrade_failed", "api_listening", "epoch_live"]) {
    await epochd.waitForEvent(event, undefined, { since });
  }
  assertNoneRefused(await during.stop());
  assert.equal((await held.finish()).kind, "complete");
  const { pid, services: { envoy } } = await fetchStatus(epochd);
  assert.deepEqual([pid, envoy!.phase, fixture.findSupervisors()], [epochd.pid, "serving", [epochd.pid]]);
  const afterwards = fixture.startTraffic();
  await until("100 requests", () => afterwards.snapshot().requests >= 100);
  assertNoFailures(await afterwards.stop());
  await fixture.stop();
});

Deno.test("the upgrade completes if the old supervisor is killed while its epochs drain", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ parentShutdownTimeMs: 600_000 });
  await fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold({ chunks: Infinity }).opened;
  const command = fixture.upgrade(fixture.other, "--json");
  const { pid } = await epochd.waitForEvent("upgrade_taken_over");
  epochd.signal("SIGKILL");
  const { code, stdout, stderr } = await within("the upgrade command to exit", command);
  assert.equal(code, 0, stderr);
  assert.deepEqual([JSON.parse(stdout).outcome, JSON.parse(stdout).to.pid], ["upgraded", pid]);
  const now = await fetchStatus(epochd);
  assert.deepEqual([now.pid, now.version, now.executable], [pid, OTHER_VERSION, fixture.installed]);
  await fixture.stop();
});

Deno.test("if the upgrade command is killed, the new supervisor serves and later upgrades remove the leftover files", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start();
  const traffic = fixture.startTraffic();
  const child = new Deno.Command(fixture.installed, {
    args: ["upgrade", "--to", fixture.other, "--api-socket", epochd.apiSocket],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  await epochd.waitForEvent("upgrade_began");
  child.kill("SIGKILL");
  await child.status;
  assert.equal((await within("the old supervisor's exit", epochd.exit)).code, 0);
  const now = await until("the new supervisor responds", async () => await fetchStatus(epochd));
  assert.deepEqual([now.version, now.executable], [OTHER_VERSION, `${fixture.installed}.next-${child.pid}/epochd`]);
  const { code, stderr } = await fixture.upgrade(fixture.other, "--json");
  assert.equal(code, 0, stderr);
  assert.equal((await fetchStatus(epochd)).executable, fixture.installed);
  await fixture.waitForOneSupervisor();
  // The previous upgrade could not delete its temporary copy of epochd, which was still running. This upgrade deletes
  // it.
  const third = await fixture.upgrade(fixture.previous);
  assert.equal(third.code, 0, third.stderr);
  const left = [...Deno.readDirSync(fixture.directory.at("bin"))].map(({ name }) => name).sort();
  assert.deepEqual(left, [...INSTALLED, "epochd.previous"].sort());
  assertNoFailures(await traffic.stop());
  await fixture.stop();
});

Deno.test("SIGTERM to the old supervisor during an upgrade makes both supervisors exit with 0", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--no-watch-config"] });
  await using controlPlane = startBlackHole(freePort());
  fixture.editBootstrap(blockOnControlPlane(controlPlane));
  const since = epochd.log.nextEventIndex();
  const command = fixture.upgrade(fixture.other);
  await epochd.waitForEvent("epoch_spawned", undefined, { since });
  epochd.signal("SIGTERM");
  assert.equal((await within("the old supervisor's exit", epochd.exit)).code, 0);
  assert.deepEqual(fixture.findSupervisors(), []);
  const listExitCodes = () =>
    epochd.log.events.filter(({ event }) => event === "supervisor_exited").map(({ exitCode }) => exitCode);
  await until("both supervisors have logged their exit", () => listExitCodes().length >= 2);
  assert.deepEqual(listExitCodes(), [0, 0]);
  await command;
});
