/**
 * Serving epochs that crash or exit, with and without a predecessor. See kill.ts for deaths before LIVE.
 *
 * @module
 */

import assert from "node:assert/strict";
import { adminRequest } from "../../../support/envoy/admin.ts";
import { listHotRestartSockets, removeSharedMemory } from "../../../support/envoy/base_ids.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort, freePorts } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { createBlockingEnvoy } from "../support/envoy_wrappers.ts";
import { MAX_RECOVERY_MS, NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";
import type { EpochStatus, ScenarioFixture } from "../support/fixture.ts";
import type { ScenarioContext } from "../support/context.ts";
import { isAlive } from "../../../support/system/procfs.ts";

const RESTART = ["--on-crash", "restart"];

/** Asserts that epochd exits with `code` and leaves no ready marker, Envoy or hot restart socket behind. */
async function assertExitCodeAndNoLeftovers(fixture: ScenarioFixture, code: number): Promise<void> {
  assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, code);
  assert.equal(fixture.hasReadyMarker(), false);
  await until(
    "no Envoy is left",
    () => fixture.epochd.envoyPids().length === 0 && listHotRestartSockets(fixture.epochd.baseId).length === 0,
  );
}

/**
 * Calls `killServingEnvoy` while the successor is stuck waiting for xDS, then asserts that the last good bootstrap
 * serves again. Returns the scenario's outcome text.
 */
async function crashDuringStuckHandoff(
  context: ScenarioContext,
  killServingEnvoy: (fixture: ScenarioFixture) => void | Promise<void>,
): Promise<string> {
  const unresponsiveXds = context.use(startBlackHole(freePort()));
  const fixture = await context.startServing({ extraArguments: [...RESTART, "--retry-limit", "0"] });
  await fixture.waitForKeptSockets();
  const since = fixture.getLogPosition();
  fixture.writeBootstrap({
    generation: "stuck",
    xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 },
  });
  await fixture.waitForEvent("epoch_progress", undefined, since);
  await killServingEnvoy(fixture);
  await fixture.waitForEvent("service_gap", undefined, since);
  // Clients may have reached the successor, so the attempt counts against retry_limit.
  await fixture.waitForEvent("handoff_failed", undefined, since);
  const { epoch } = await waitForSingleEpoch(fixture);
  await fixture.assertHealthy(epoch);
  assert.ok(!fixture.traffic.snapshot().generations.includes("stuck"));
  await fixture.editBootstrapAndAwaitHandoff();
  return `epoch ${epoch} serves the last good bootstrap`;
}

/** Waits for the service_gap event and returns for how many milliseconds no Envoy accepted connections. */
async function waitForOutageDurationMs(fixture: ScenarioFixture, since: number): Promise<number> {
  const { durationMs } = await fixture.waitForEvent("service_gap", undefined, since);
  assert.ok(Number(durationMs) < MAX_RECOVERY_MS, `no Envoy served for ${durationMs} ms`);
  return Math.round(Number(durationMs));
}

/** Waits until exactly one epoch is running and ready, and returns it. */
function waitForSingleEpoch(fixture: ScenarioFixture): Promise<EpochStatus> {
  return until("exactly one epoch is serving", async () => {
    const { phase, epochs, ready } = await fixture.fetchStatus();
    return phase === "serving" && ready && epochs.length === 1 && epochs[0]!;
  });
}

function postQuitQuitQuit(fixture: ScenarioFixture): Promise<unknown> {
  return adminRequest({ port: fixture.adminPort }, "/quitquitquit", "POST");
}

export const scenarios: readonly Scenario[] = [{
  name: "a serving epoch killed while three epochs drain is restarted, and their streams survive",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing();
    const streams = [];
    for (let epoch = 0; epoch < 3; epoch++) streams.push(await fixture.holdStreamAndHandOver());
    const since = await fixture.crashEpoch(3);
    const gap = await waitForOutageDurationMs(fixture, since);
    assert.equal((await fixture.waitForEvent("epoch_live", undefined, since)).epoch, 3);
    await fixture.waitForMoreRequests();
    await Promise.all(streams.map(assertStreamCompletes));
    await fixture.assertHealthy(3);
    assert.equal(fixture.countEvents("drain_cut"), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 4);
    assert.equal(fixture.countEvents("handoff_done"), 4);
    return `epoch 3 restarted; connections queued for ${gap} ms; the streams completed`;
  },
}, {
  name: "epochd exits with 1 if the serving epoch is killed repeatedly during one drain",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing();
    await fixture.holdStreamAndHandOver();
    let revivals = 0;
    for (;;) {
      const since = await fixture.crashEpoch(1);
      const { answer } = await fixture.waitForEvent("serving_epoch_died", undefined, since);
      if (answer !== "revival") break;
      revivals++;
      await fixture.waitForEvent("epoch_live", undefined, since);
    }
    assert.ok(revivals >= 1 && revivals <= 5, `${revivals} restarts`);
    await assertExitCodeAndNoLeftovers(fixture, 1);
    return `${revivals} restarts, then exit 1`;
  },
}, {
  name: "on_crash restart: a draining epoch keeps its stream however often the serving epoch is killed",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ["--on-crash", "restart"] });
    await fixture.holdStreamAndHandOver();
    const drainingPid = fixture.getEpochPid(0);
    for (let crash = 0; crash < 8; crash++) {
      await fixture.waitForEvent("epoch_live", undefined, await fixture.crashEpoch(1));
    }
    assert.ok(isAlive(drainingPid));
    assert.equal(fixture.countEvents("drain_cut"), 0);
    return "8 restarts next to the draining epoch";
  },
}, {
  name: "a queued change is still applied after the serving epoch is killed during a drain",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing({
      drainTimeMs: 200_000,
      extraArguments: ["--max-draining-epochs", "1"],
      // With this drain time, Envoy would take long to close keep-alive connections.
      traffic: { keepAliveClients: 0 },
    });
    const held = await fixture.holdStreamAndHandOver();
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ generation: "waiting" });
    await fixture.waitForEvent("trigger_deferred", undefined, since);
    await fixture.crashEpoch(1);
    await waitForOutageDurationMs(fixture, since);
    await assertStreamCompletes(held);
    const live = await fixture.waitForEvent("handoff_live", undefined, since);
    assert.equal(live.to, 2);
    await until("the changed bootstrap is served", () => fixture.traffic.snapshot().generations.includes("waiting"));
    await fixture.assertHealthy(2);
    return "epoch 1 restarted, then epoch 2 with the change";
  },
}, {
  name: "on_crash exit: epochd exits with 1 and cleans up when the only epoch is killed",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing();
    await fixture.crashEpoch(0);
    await assertExitCodeAndNoLeftovers(fixture, 1);
    assert.equal(fixture.countEvents("epoch_spawned"), 1);
    return "exit 1";
  },
}, {
  name: "on_crash restart: twenty crashes under load refuse no connection on any kind of static listener",
  crashes: 20,
  async run(context) {
    const workers = 3;
    const [plainPort, ipv6Port, replacedPort] = freePorts(3) as [number, number, number];
    const socketPath = context.use(tempDir()).at("listener");
    const fixture = await context.startServing({
      concurrency: workers,
      extraArguments: [...RESTART, "--crash-budget", "20 in 10m"],
      traffic: { requestsPerSecond: 100 },
      bootstrap: {
        extraListenPorts: [plainPort, ipv6Port, replacedPort],
        change: ({ static_resources: { listeners } }) => {
          listeners[1].enable_reuse_port = false;
          listeners[2].address.socket_address.address = "::1";
          listeners[3].address = { pipe: { path: socketPath } };
        },
      },
    });
    const traffics = [
      fixture.traffic,
      context.startTraffic(plainPort, { requestsPerSecond: 100 }),
      context.startTraffic(ipv6Port, { requestsPerSecond: 100, hostname: "::1" }),
      context.startTraffic(0, { requestsPerSecond: 100, socketPath }),
    ];
    await fixture.waitForKeptSockets({ port: fixture.listenPort }, workers);
    await fixture.waitForKeptSockets({ path: socketPath });
    const gaps = [];
    for (let epoch = 0; epoch < 20; epoch++) {
      const since = fixture.getLogPosition();
      Deno.kill(fixture.getEpochPid(epoch), "SIGKILL");
      gaps.push(await waitForOutageDurationMs(fixture, since));
      const latest = fixture.epochd.log.events.findLast(({ event }) => event === "epoch_live");
      assert.equal(latest?.epoch, epoch + 1);
      await until("every listener responds", () => traffics.every((one) => one.snapshot().epochs.includes(epoch + 1)));
    }
    await fixture.assertHealthy(20);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 21);
    return `connections queued for ${Math.min(...gaps)} to ${Math.max(...gaps)} ms`;
  },
}, {
  name: "on_crash restart: Envoy is restarted as epoch 0 if the shared memory segment is gone",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    // Epoch 0 binds the port itself, which fails without reuse_port if a copy is still open.
    const fixture = await context.startServing({
      extraArguments: RESTART,
      bootstrap: { change: (it) => it.static_resources.listeners[0].enable_reuse_port = false },
    });
    removeSharedMemory(fixture.epochd.baseId);
    const since = await fixture.crashEpoch(0);
    const gap = await waitForOutageDurationMs(fixture, since);
    await fixture.assertHealthy(0);
    assert.deepEqual(["epoch_spawned", "serving_epoch_died"].map((name) => fixture.countEvents(name, since)), [2, 1]);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return `epoch 1 failed to start; epoch 0 served after ${gap} ms`;
  },
}, {
  name: "epochd exits with 1 when crashes exceed crash_budget",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: [...RESTART, "--crash-budget", "2 in 10m"] });
    for (const [epoch, action] of ["restart", "restart", "budget_used_up"].entries()) {
      const since = await fixture.crashEpoch(epoch);
      assert.equal((await fixture.waitForEvent("serving_epoch_died", undefined, since)).answer, action);
      if (action === "restart") await fixture.waitForEvent("epoch_live", undefined, since);
    }
    assert.equal(fixture.countEvents("restart_paused"), 0);
    await assertExitCodeAndNoLeftovers(fixture, 1);
    return "two immediate restarts, then exit 1";
  },
}, {
  name: "on_crash restart: the service recovers when both epochs are killed together",
  crashes: 1,
  mayFail: ["broken_stream"],
  async run(context) {
    const fixture = await context.startServing({ extraArguments: RESTART });
    await fixture.holdStreamAndHandOver();
    const since = fixture.getLogPosition();
    for (const epoch of [0, 1]) Deno.kill(fixture.getEpochPid(epoch), "SIGKILL");
    const gap = await waitForOutageDurationMs(fixture, since);
    // The new epoch's number depends on which of the two exits epochd sees first.
    const { epoch } = await waitForSingleEpoch(fixture);
    await fixture.assertHealthy(epoch);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), epoch + 1);
    return `restarted as epoch ${epoch}; connections queued for ${gap} ms`;
  },
}, {
  name: "on_crash exit: when both epochs are killed together, epochd exits with 1 or restarts epoch 1",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing();
    await fixture.holdStreamAndHandOver();
    const since = fixture.getLogPosition();
    for (const epoch of [1, 0]) Deno.kill(fixture.getEpochPid(epoch), "SIGKILL");
    // Before this event, the status can still show the dead epoch as the only serving one.
    await fixture.waitForEvent("serving_epoch_died", undefined, since);
    // If epochd sees epoch 1 exit first, it has already restarted it by the time it sees epoch 0 exit.
    const serves = waitForSingleEpoch(fixture).then(({ epoch }) => epoch);
    const ended = fixture.epochd.exit.then(() => undefined);
    const epoch = await Promise.race([serves.catch(() => undefined), ended]);
    if (epoch === undefined) {
      await assertExitCodeAndNoLeftovers(fixture, 1);
      return "exit 1";
    }
    await fixture.assertHealthy(1);
    return "epoch 1 restarted without a parent";
  },
}, {
  name: "on_crash restart: the last good bootstrap serves after a crash while the successor waits for xDS",
  crashes: 1,
  run: (context) =>
    crashDuringStuckHandoff(context, async (fixture) => {
      const failed = fixture.waitForEvent("handoff_failed");
      Deno.kill(fixture.getEpochPid(0), "SIGKILL");
      assert.equal((await failed).refusal, "superseded_by_crash");
    }),
}, {
  name: "a successor that is starting when the serving epoch crashes takes over its queued connections",
  crashes: 1,
  async run(context) {
    const held = createBlockingEnvoy(context, envoyPath());
    const fixture = await context.startServing({ envoyPath: held.path, extraArguments: RESTART });
    await fixture.waitForKeptSockets();
    await fixture.sighupAndWait("epoch_spawned");
    const since = await fixture.crashEpoch(0);
    await fixture.waitForEvent("serving_epoch_died", undefined, since);
    held.releaseAll();
    const gap = await waitForOutageDurationMs(fixture, since);
    const { epoch } = await waitForSingleEpoch(fixture);
    await fixture.assertHealthy(epoch);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), epoch + 1);
    return `epoch ${epoch} serves; connections queued for ${gap} ms`;
  },
}, {
  name: "on_crash exit: epochd exits with 1 after /quitquitquit",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing();
    await postQuitQuitQuit(fixture);
    await assertExitCodeAndNoLeftovers(fixture, 1);
    const died = await fixture.waitForEvent("serving_epoch_died", undefined, 0);
    assert.deepEqual([died.exitCode, died.answer], [0, "exit"]);
    return "exit 1";
  },
}, {
  name: "on_crash restart: Envoy is restarted in place after /quitquitquit",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: RESTART });
    await fixture.waitForKeptSockets();
    const since = fixture.getLogPosition();
    await postQuitQuitQuit(fixture);
    const gap = await waitForOutageDurationMs(fixture, since);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return `restarted as epoch 1; connections queued for ${gap} ms`;
  },
}, {
  name: "on_crash restart: Envoy is restarted in place after an external SIGTERM",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing({ extraArguments: RESTART });
    const since = await fixture.crashEpoch(0, "SIGTERM");
    const gap = await waitForOutageDurationMs(fixture, since);
    await fixture.assertHealthy(1);
    return `restarted as epoch 1; connections queued for ${gap} ms`;
  },
}, {
  name: "a serving epoch that gets an external SIGTERM during a drain is restarted, and the stream survives",
  crashes: 1,
  async run(context) {
    const fixture = await context.startServing();
    const held = await fixture.holdStreamAndHandOver();
    const since = await fixture.crashEpoch(1, "SIGTERM");
    const gap = await waitForOutageDurationMs(fixture, since);
    await assertStreamCompletes(held);
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return `epoch 1 restarted; connections queued for ${gap} ms; the stream completed`;
  },
}, {
  name: "on_crash restart: the last good bootstrap serves after `pkill envoy` while the successor waits for xDS",
  crashes: 1,
  run: (context) =>
    crashDuringStuckHandoff(context, (fixture) => {
      for (const epoch of [0, 1]) Deno.kill(fixture.getEpochPid(epoch), "SIGTERM");
    }),
}, {
  name: "on_crash restart: the last good bootstrap serves if a stuck successor dies just before the serving epoch",
  crashes: 1,
  run: (context) =>
    crashDuringStuckHandoff(context, async (fixture) => {
      const failed = fixture.waitForEvent("handoff_failed");
      const serving = fixture.getEpochPid(0);
      Deno.kill(serving, "SIGSTOP");
      Deno.kill(serving, "SIGTERM");
      Deno.kill(fixture.getEpochPid(1), "SIGKILL");
      assert.equal((await failed).refusal, "child_died");
      Deno.kill(serving, "SIGCONT");
    }),
}];
