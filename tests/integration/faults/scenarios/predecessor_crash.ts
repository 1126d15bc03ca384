/**
 * Draining epochs and starting successors that die or hang. That must not harm any other Envoy or its streams. See
 * hang.ts for draining epochs that are only paused.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../../support/envoy/admin.ts";
import { listHotRestartSockets } from "../../../support/envoy/base_ids.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../../support/envoy/envoys.ts";
import { listRelays } from "../../../support/envoy/relays.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import type { HeldStream } from "../../../support/traffic/held_stream.ts";
import { until, within } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { mustRun } from "../../triggers/support/program.ts";
import { MAX_RECOVERY_MS, NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { FixtureOptions, ScenarioContext } from "../support/context.ts";

/** Traffic without keep-alive clients, whose connections would die with a draining epoch. */
const NEW_CONNECTIONS = { keepAliveClients: 0, requestsPerSecond: 100 };
const MANY_EPOCHS = ["--max-draining-epochs", "10"];
/** Envoy aborts if its parent's socket is closed for ten seconds, counted from its next stats flush. */
const OUTLASTS_ABORT_MS = 12_000;

/** Performs `count` handoffs. Returns the stream on each replaced epoch, oldest first. */
async function startDrainingEpochs(fixture: ScenarioFixture, count: number): Promise<HeldStream[]> {
  const streams = [];
  while (streams.length < count) streams.push(await fixture.holdStreamAndHandOver());
  return streams;
}

async function killEpoch(fixture: ScenarioFixture, epoch: number, signal: Deno.Signal): Promise<void> {
  const pid = fixture.getEpochPid(epoch);
  Deno.kill(pid, signal);
  await fixture.waitForEvent("epoch_exited", (event) => event.pid === pid, 0);
}

/** Returns the epochs that have exited, in that order. */
function listExitedEpochs({ epochd }: ScenarioFixture): unknown[] {
  return epochd.log.events.filter(({ event }) => event === "epoch_exited").map(({ epoch }) => epoch);
}

async function assertNoProcessLeft({ epochd }: ScenarioFixture): Promise<void> {
  await until(
    "no Envoy, relay or hot restart socket is left",
    () => [...epochd.envoyPids(), ...listRelays(epochd.baseId), ...listHotRestartSockets(epochd.baseId)].length === 0,
  );
}

/**
 * Starts epochd with epoch 1 serving and epoch 0 draining, and blocks the main thread of epoch 0 for good. It then
 * ignores SIGTERM, but its worker still serves the returned stream.
 */
async function startWithHungDrainingEpoch(context: ScenarioContext, options: FixtureOptions = {}) {
  const directory = context.use(tempDir());
  const path = directory.write("lds.json", JSON.stringify({ resources: [] }));
  await mustRun("mkfifo", directory.at("fifo"));
  const fixture = await context.startServing({
    ...options,
    traffic: NEW_CONNECTIONS,
    bootstrap: { change: (it) => it.dynamic_resources = { lds_config: { path_config_source: { path } } } },
  });
  // Only epoch 0 watches the file. It blocks in open(2) when that is replaced by a FIFO without a writer.
  const held = await fixture.holdStreamAndHandOver(() => fixture.writeBootstrap({ change: undefined }));
  Deno.renameSync(directory.at("fifo"), path);
  await until("epoch 0 does not respond", async () => await fixture.fetchDrainingConnections(0) === undefined);
  return { fixture, held };
}

export const scenarios: readonly Scenario[] = [{
  name: "draining epochs that die of SIGKILL, SIGTERM and SIGSEGV harm no other Envoy, on every Envoy version",
  mayFail: ["broken_stream"],
  async run(context) {
    await Promise.all(ENVOY_VERSIONS.map(async (version) => {
      const options = { envoyPath: envoyPath(version), traffic: NEW_CONNECTIONS, extraArguments: MANY_EPOCHS };
      const fixture = await context.startServing(options);
      const streams = await startDrainingEpochs(fixture, 4);
      const onServing = fixture.traffic.hold();
      await onServing.opened;
      // Epoch 1 survives the death of its parent and its child. Without the relay, SIGTERM would be passed on to it.
      for (const [epoch, signal] of [[2, "SIGTERM"], [3, "SIGKILL"], [0, "SIGSEGV"]] as const) {
        await killEpoch(fixture, epoch, signal);
      }
      const endMs = performance.now() + OUTLASTS_ABORT_MS;
      await until("Envoy would have aborted by now", () => performance.now() > endMs, { everyMs: 250 });
      assert.equal((await serverInfo({ port: fixture.adminPort }, MAX_RECOVERY_MS)).epoch, 4);
      assert.equal((await fixture.sighupAndWait()).to, 5);
      assert.deepEqual(listExitedEpochs(fixture), [2, 3, 0]);
      await Promise.all([streams[1]!, onServing].map(assertStreamCompletes));
      await fixture.assertHealthy(5);
    }));
    return "the other draining epoch and the serving epoch kept their streams; the next handoff succeeded";
  },
}, {
  name: "a starting successor that is terminated, killed or paused harms no other Envoy",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: [...MANY_EPOCHS, "--retry-limit", "0"] });
    const streams = await startDrainingEpochs(fixture, 1);
    for (const signal of ["SIGTERM", "SIGKILL", "SIGSTOP"] as const) {
      const onServing = fixture.traffic.hold();
      streams.push(onServing);
      await onServing.opened;
      const since = fixture.getLogPosition();
      const xds = { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 } as const;
      fixture.writeBootstrap({ generation: signal, xds });
      const { epoch } = await fixture.waitForEvent("epoch_progress", undefined, since);
      Deno.kill(fixture.getEpochPid(Number(epoch)), signal);
      if (signal === "SIGSTOP") await fixture.patchSettings({ live_timeout: "2s" });
      await fixture.waitForEvent("handoff_failed", undefined, since);
      await fixture.patchSettings({ live_timeout: "60s" });
      assert.equal((await serverInfo(fixture.admin)).epoch, 1);
    }
    await Promise.all(streams.map(assertStreamCompletes));
    await fixture.assertHealthy(1);
    assert.equal(fixture.countEvents("epoch_live"), 2);
    return "the streams on the serving epoch and on all draining epochs completed";
  },
}, {
  name: "a hung draining epoch blocks neither the serving epoch nor a handoff, and is killed after its deadline",
  mayFail: ["broken_stream"],
  async run(context) {
    const parentShutdownTimeMs = 8_000;
    const { fixture } = await startWithHungDrainingEpoch(context, { parentShutdownTimeMs });
    assert.equal(await fixture.editBootstrapAndAwaitHandoff({ change: undefined }), 2);
    const onServing = fixture.traffic.hold();
    await onServing.opened;
    assert.equal((await serverInfo({ port: fixture.adminPort }, MAX_RECOVERY_MS)).epoch, 2);
    const cut = await fixture.waitForEvent("drain_cut", ({ epoch }) => epoch === 0, 0);
    assert.deepEqual([cut.why, cut.connections], ["deadline", undefined]);
    assert.ok(Number(cut.drainedMs) >= parentShutdownTimeMs, `terminated after ${cut.drainedMs} ms`);
    assert.equal((await fixture.waitForEvent("epoch_exited", ({ epoch }) => epoch === 0, 0)).exitSignal, "SIGKILL");
    await assertStreamCompletes(onServing);
    await fixture.assertHealthy(2);
    assert.equal(fixture.countEvents("epoch_hung"), 0);
    return "epoch 2 followed; epoch 0 ignored SIGTERM and was killed";
  },
}, {
  name: "a hung draining epoch does not block the restart of a crashed serving epoch",
  crashes: 1,
  async run(context) {
    const { fixture, held } = await startWithHungDrainingEpoch(context);
    const since = await fixture.crashEpoch(1);
    const { durationMs } = await fixture.waitForEvent("service_gap", undefined, since);
    assert.ok(Number(durationMs) < 2 * MAX_RECOVERY_MS, `no Envoy served for ${durationMs} ms`);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff({ change: undefined }), 2);
    await assertStreamCompletes(held);
    await killEpoch(fixture, 0, "SIGKILL");
    await fixture.assertHealthy(2);
    return `epoch 1 restarted; connections queued for ${Math.round(Number(durationMs))} ms; the stream completed`;
  },
}, {
  name: "a serving epoch killed while the only draining epoch is being terminated is restarted once that has exited",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const { fixture } = await startWithHungDrainingEpoch(context, { extraArguments: ["--on-crash", "restart"] });
    const since = fixture.getLogPosition();
    const command = fixture.epochd.command("terminate", "0");
    assert.equal((await fixture.waitForEvent("drain_cut", undefined, since)).why, "request");
    await killEpoch(fixture, 1, "SIGKILL");
    assert.equal((await command).code, 0);
    // The number depends on whether the kept sockets have expired by then.
    const epoch = Number((await fixture.waitForEvent("epoch_live", undefined, since)).epoch);
    await fixture.assertHealthy(epoch);
    assert.equal((await fixture.sighupAndWait()).to, epoch + 1);
    return `restarted as epoch ${epoch}`;
  },
}, {
  name: "a change that waits at max_draining_epochs is applied immediately when a draining epoch is killed",
  mayFail: ["broken_stream"],
  async run(context) {
    const extraArguments = ["--max-draining-epochs", "1"];
    const fixture = await context.startServing({ drainTimeMs: 200_000, traffic: NEW_CONNECTIONS, extraArguments });
    await fixture.holdStreamAndHandOver();
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ generation: "waiting" });
    await fixture.waitForEvent("trigger_deferred", ({ reason }) => reason === "predecessor_drains", since);
    await killEpoch(fixture, 0, "SIGKILL");
    await until("the changed bootstrap is served", () => fixture.traffic.snapshot().generations.includes("waiting"));
    return "epoch 2 serves the change";
  },
}, {
  name: "stopping epochd after a draining epoch was killed exits with 0 and leaves no process behind",
  mayFail: ["broken_stream"],
  async run(context) {
    const fixture = await context.startServing({ traffic: NEW_CONNECTIONS });
    await startDrainingEpochs(fixture, 2);
    await killEpoch(fixture, 1, "SIGKILL");
    await fixture.traffic.stop();
    fixture.epochd.signal("SIGTERM");
    assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
    assert.deepEqual(fixture.epochd.log.events.filter(({ signal }) => signal === "SIGKILL"), []);
    await assertNoProcessLeft(fixture);
    return "exit 0; every Envoy exited on SIGTERM";
  },
}, {
  name: "killing epochd after a draining epoch was killed leaves no process behind",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing({ traffic: NEW_CONNECTIONS });
    await startDrainingEpochs(fixture, 2);
    await killEpoch(fixture, 1, "SIGKILL");
    fixture.epochd.signal("SIGKILL");
    await assertNoProcessLeft(fixture);
    return "the Envoys and their relays exited with epochd";
  },
}];
