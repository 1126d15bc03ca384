/**
 * Tests `epochd restart --cold`, the cold restart for an Envoy that cannot be hot restarted.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { installIncompatibleEnvoy } from "../../support/envoy/incompatible_envoy.ts";
import { createFixture, findEvents, installByRename, waitForHandoff } from "../fixture.ts";
import { startWithBinaryStore } from "./helpers.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

Deno.test("restart --cold switches to an Envoy with an incompatible hot restart version", async () => {
  await using fixture = createFixture();
  const envoy = fixture.directory.at("envoy");
  installByRename(envoyPath("1.40.2"), envoy);
  const epochd = await fixture.start({ ...SHORT_DRAIN, envoyPath: envoy });
  const traffic = fixture.startTraffic();
  const held = traffic.hold({ chunks: 2_000, everyMs: 50 });
  await held.opened;
  installIncompatibleEnvoy(envoy);
  epochd.signal("SIGHUP");
  const refused = await epochd.waitForEvent("handoff_failed");
  assert.equal(refused.refusal, "hot_restart_version_differs");
  assert.match(String(refused.detail), /epochd restart --cold/);
  const plan = await epochd.command("restart", "--cold", "--dry-run", "--json");
  const { connections, outcome, drainTimeMs } = JSON.parse(plan.stdout);
  assert.deepEqual([plan.code, outcome, drainTimeMs], [0, "planned", SHORT_DRAIN.drainTimeMs]);
  assert.ok(connections >= 1, plan.stdout);
  assert.equal((await serverInfo(fixture.admin)).version, "1.40.2", "a dry run must not restart Envoy");
  const { code, stdout, stderr } = await epochd.command("restart", "--cold", "--wait");
  assert.deepEqual([code, stderr], [0, ""], stdout);
  assert.match(stdout, /^a cold restart of envoy closes \d+ connections? after draining for 1 s/);
  const info = await serverInfo(fixture.admin);
  assert.deepEqual([info.epoch, info.version, info.state], [0, "1.39.3", "LIVE"]);
  assert.equal((await held.outcome).kind, "broken", "a stream that outlasts the drain must be cut");
  const [restart] = findEvents(epochd, "cold_restart");
  assert.ok(Number(restart?.connections) >= 1);
  await epochd.waitForEvent("service_gap");
  const before = (await traffic.stop()).requests;
  assert.ok(before > 0);
  // After the cold restart, hot restarts work again.
  const after = fixture.startTraffic();
  installByRename(envoyPath("1.40.2"), envoy);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 3);
  assert.equal((await serverInfo(fixture.admin)).version, "1.40.2");
  assert.deepEqual((await after.stop()).failures, []);
});

Deno.test("restart --cold rolls back and exits with 1 if the new Envoy fails to start", async () => {
  await using fixture = createFixture();
  const envoy = fixture.directory.at("envoy");
  installByRename(envoyPath("1.40.2"), envoy);
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoy });
  installIncompatibleEnvoy(envoy, "exit 41");
  const { code, stdout, stderr } = await epochd.command("restart", "--cold", "--wait");
  assert.equal(code, 1, stdout);
  assert.match(stderr, /^refused \(child_died\): epoch 0 exited before LIVE: exit code 41$/m);
  await epochd.waitForEvent("service_gap");
  assert.deepEqual((await serverInfo(fixture.admin)).version, "1.40.2");
  assert.deepEqual(findEvents(epochd, "serving_epoch_died").map(({ answer }) => answer), ["rollback"]);
});

Deno.test("SIGTERM during restart --cold stops epochd normally and fails the command", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 60_000, parentShutdownTimeMs: 61_000 });
  const traffic = fixture.startTraffic();
  const held = traffic.hold({ chunks: 2_000, everyMs: 50 });
  await held.opened;
  const command = epochd.command("restart", "--cold", "--wait");
  await epochd.waitForEvent("drain_began");
  epochd.signal("SIGTERM");
  await epochd.waitForEvent("stop_requested");
  // The drain ends once there are no more connections.
  await traffic.stop();
  const { code, stderr } = await command;
  assert.equal(code, 1);
  assert.match(stderr, /refused \(stopping\)/);
  assert.equal((await epochd.exit).code, 0);
  assert.equal(findEvents(epochd, "epoch_spawned").length, 1);
});

Deno.test("restart --cold with --cross-pod starts epoch 0, and the next handoff works", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--cross-pod"] });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  const { code, stdout, stderr } = await epochd.command("restart", "--cold", "--wait");
  assert.deepEqual([code, stderr], [0, ""], stdout);
  assert.deepEqual([(await serverInfo(fixture.admin)).epoch, epochd.envoyPids().length], [0, 1]);
  const traffic = fixture.startTraffic();
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 3, "done");
  assert.equal((await serverInfo(fixture.admin)).epoch, 1);
  assert.deepEqual((await traffic.stop()).failures, []);
});
