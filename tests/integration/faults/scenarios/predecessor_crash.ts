/**
 * Predecessors that exit before parent_shutdown_time. A stand-in process then replies to their successor's hot restart
 * requests, because Envoy aborts after ten seconds without its parent.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../../support/envoy/admin.ts";
import { listHotRestartSockets } from "../../../support/envoy/base_ids.ts";
import { ENVOY_VERSIONS, envoyPath, type EnvoyVersion } from "../../../support/envoy/envoys.ts";
import { isAlive, processesWithArgument } from "../../../support/system/procfs.ts";
import { until, within } from "../../../support/until.ts";
import { NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { FixtureOptions, ScenarioContext } from "../support/context.ts";

/** A parent shutdown time longer than the ten seconds after which Envoy aborts without its parent. */
const OUTLASTS_ABORT = { parentShutdownTimeMs: 13_000, drainTimeMs: 1_000 };
/** Traffic without keep-alive clients, whose connections would die with the predecessor. */
const NEW_CONNECTIONS = { keepAliveClients: 0, newConnectionClients: 4 };

type Serve = Pick<
  FixtureOptions,
  "bootstrap" | "extraArguments" | "parentShutdownTimeMs" | "drainTimeMs" | "environment"
>;

/** Starts epochd and performs one handoff, so that epoch 1 serves and epoch 0 drains. */
async function startWithDrainingPredecessor(
  context: ScenarioContext,
  version: EnvoyVersion,
  options: Serve = OUTLASTS_ABORT,
): Promise<ScenarioFixture> {
  const fixture = await context.startServing({ envoyPath: envoyPath(version), traffic: NEW_CONNECTIONS, ...options });
  await fixture.sighupAndWait();
  await fixture.waitForMoreRequests();
  return fixture;
}

/**
 * Sends `signal` to the predecessor Envoy. Returns the pid of the stand-in process that epochd starts to respond on the
 * dead Envoy's hot restart socket.
 */
async function killPredecessorAndGetStandInPid(
  fixture: ScenarioFixture,
  epoch: number,
  signal: Deno.Signal = "SIGKILL",
): Promise<number> {
  const since = fixture.getLogPosition();
  Deno.kill(fixture.getEpochPid(epoch), signal);
  const { pid } = await fixture.waitForEvent("stand_in_began", (event) => event.epoch === epoch, since);
  return Number(pid);
}

/**
 * Waits until the stand-in process, which replaces the dead Envoy of `epoch` on its hot restart socket, has exited on
 * the successor's Terminate request.
 */
function waitForStandInProcessExit(fixture: ScenarioFixture, epoch: number, since = 0): Promise<unknown> {
  const isTermination = (event: Record<string, unknown>) => event.epoch === epoch && event.why === "terminated";
  return fixture.waitForEvent("stand_in_ended", isTermination, since);
}

interface TerminatingPredecessor {
  readonly fixture: ScenarioFixture;
  /**
   * Pid of the stand-in process, which waits to bind the predecessor's hot restart socket once that Envoy has exited.
   */
  readonly standIn: number;
  /** Resumes the paused predecessor, so that it exits before epochd has to kill it. */
  readonly resumePredecessor: () => void;
}

/** Pauses the predecessor and runs `epochd drain --finish`, so that the predecessor has a pending SIGTERM. */
async function startWithTerminatingPredecessor(context: ScenarioContext): Promise<TerminatingPredecessor> {
  const fixture = await startWithDrainingPredecessor(context, "1.40.0", {
    parentShutdownTimeMs: 60_000,
    // Avoid stats flushes, which would block the successor on its paused parent.
    bootstrap: { statsFlushIntervalMs: 200_000 },
    extraArguments: ["--on-crash", "restart"],
  });
  const predecessor = fixture.getEpochPid(0);
  Deno.kill(predecessor, "SIGSTOP");
  const { code, stderr } = await fixture.epochd.command("drain", "--finish");
  assert.equal(code, 0, stderr);
  await fixture.waitForEvent("drain_finished", undefined, 0);
  const [standIn] = processesWithArgument(String(fixture.epochd.baseId), "0");
  assert.ok(standIn !== undefined, "no stand-in was started");
  const resumePredecessor = () => {
    if (isAlive(predecessor)) Deno.kill(predecessor, "SIGCONT");
  };
  return { fixture, standIn, resumePredecessor };
}

async function runConcurrentlyForEachEnvoyVersion(run: (version: EnvoyVersion) => Promise<unknown>): Promise<void> {
  await Promise.all(ENVOY_VERSIONS.map(run));
}

const bySignal = (["SIGKILL", "SIGTERM", "SIGSEGV"] as const).map((signal): Scenario => ({
  name: `the successor keeps serving when its draining predecessor dies of ${signal}, on every Envoy version`,
  async run(context) {
    await runConcurrentlyForEachEnvoyVersion(async (version) => {
      const fixture = await startWithDrainingPredecessor(context, version);
      await killPredecessorAndGetStandInPid(fixture, 0, signal);
      assert.match(
        (await fixture.fetchStatus()).note ?? "",
        /^epoch 0 died while draining; a stand-in responds to epoch 1/,
      );
      await waitForStandInProcessExit(fixture, 0);
      await fixture.assertHealthy(1);
      assert.equal((await fixture.sighupAndWait()).to, 2);
      assert.equal(fixture.countEvents("serving_epoch_died") + fixture.countEvents("epoch_hung"), 0);
    });
    return "epoch 1 outlived the ten seconds and terminated the stand-in; epoch 2 followed";
  },
}));

/**
 * The scenario in which the epochd-stand-in executable is missing. It is skipped for a compiled epochd, because only
 * one that runs from source looks for that executable in TOOLS_DIR.
 */
const withoutStandIn: readonly Scenario[] = Deno.env.get("EPOCHD_TEST_PROGRAM") !== undefined ? [] : [{
  name: "without epochd-stand-in, killing the predecessor logs the missing path and ends in a restart in place",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const restart = { parentShutdownTimeMs: 60_000, extraArguments: ["--on-crash", "restart"] };
    const fixture = await startWithDrainingPredecessor(context, "1.40.0", {
      ...restart,
      environment: { TOOLS_DIR: "/nowhere" },
    });
    const since = fixture.getLogPosition();
    Deno.kill(fixture.getEpochPid(0), "SIGKILL");
    const last = await fixture.waitForEvent("stand_in_failed", ({ waitMs }) => waitMs === undefined, since);
    assert.match(String(last.problem), /^run \/nowhere\/.*epochd-stand-in.*: no such file/);
    const { exitSignal } = await fixture.waitForEvent("serving_epoch_died", undefined, since);
    assert.equal(exitSignal, "SIGABRT");
    await fixture.assertHealthy(0);
    return "epoch 1 aborted and was restarted as epoch 0";
  },
}];

export const scenarios: readonly Scenario[] = [...bySignal, ...withoutStandIn, {
  name: "each stand-in exits normally when six predecessors in a row are killed",
  async run(context) {
    await runConcurrentlyForEachEnvoyVersion(async (version) => {
      const fixture = await startWithDrainingPredecessor(context, version, {
        ...OUTLASTS_ABORT,
        extraArguments: ["--min-gap", "0"],
      });
      for (let epoch = 0; epoch < 6; epoch++) {
        await killPredecessorAndGetStandInPid(fixture, epoch);
        const since = fixture.getLogPosition();
        assert.equal((await fixture.sighupAndWait()).to, epoch + 2);
        await waitForStandInProcessExit(fixture, epoch, since);
      }
      await fixture.waitForMoreRequests();
      assert.equal(fixture.countEvents("serving_epoch_died"), 0);
    });
    return "six predecessors killed; epoch 7 serves";
  },
}, {
  name: "a queued change is applied immediately when the draining predecessor is killed",
  async run(context) {
    const fixture = await startWithDrainingPredecessor(context, "1.40.0", { parentShutdownTimeMs: 60_000 });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ generation: "waiting" });
    await fixture.waitForEvent("trigger_deferred", undefined, since);
    await killPredecessorAndGetStandInPid(fixture, 0);
    assert.equal((await fixture.waitForEvent("handoff_live", undefined, since)).to, 2);
    await waitForStandInProcessExit(fixture, 0, since);
    await until("the changed bootstrap is served", () => fixture.traffic.snapshot().generations.includes("waiting"));
    return "epoch 2 serves the change; the stand-in was terminated";
  },
}, {
  name: "the stand-in replies to a request that the killed predecessor left unanswered, on every Envoy version",
  async run(context) {
    await runConcurrentlyForEachEnvoyVersion(async (version) => {
      const fixture = await startWithDrainingPredecessor(context, version, { parentShutdownTimeMs: 60_000 });
      const admin = { port: fixture.adminPort };
      // epochd resumes a paused predecessor, so keep pausing it until a request is pending on its socket.
      const hold = setInterval(() => Deno.kill(fixture.getEpochPid(0), "SIGSTOP"), 5);
      try {
        await until(
          "the successor is blocked on its parent",
          () => serverInfo(admin, 300).then(() => false, () => true),
        );
      } finally {
        clearInterval(hold);
      }
      await killPredecessorAndGetStandInPid(fixture, 0);
      await until(
        "the successor's admin responds",
        () => serverInfo(admin).then(({ epoch }) => epoch === 1, () => false),
      );
      await fixture.waitForMoreRequests();
      assert.equal((await fixture.sighupAndWait()).to, 2);
    });
    return "the stand-in replied to the pending request; epoch 2 followed";
  },
}, {
  name: "a killed stand-in is restarted",
  async run(context) {
    const fixture = await startWithDrainingPredecessor(context, "1.39.3");
    const first = await killPredecessorAndGetStandInPid(fixture, 0);
    const since = fixture.getLogPosition();
    Deno.kill(first, "SIGKILL");
    await fixture.waitForEvent("stand_in_failed", ({ waitMs }) => waitMs !== undefined, since);
    const { pid } = await fixture.waitForEvent("stand_in_began", undefined, since);
    assert.notEqual(Number(pid), first);
    await waitForStandInProcessExit(fixture, 0, since);
    await fixture.assertHealthy(1);
    return "stand-in restarted; epoch 1 kept serving";
  },
}, {
  name: "epochd gives up on a stand-in that is killed repeatedly, then restarts the aborted Envoy in place",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await startWithDrainingPredecessor(context, "1.40.0", {
      parentShutdownTimeMs: 60_000,
      extraArguments: ["--on-crash", "restart"],
    });
    let pid = await killPredecessorAndGetStandInPid(fixture, 0);
    for (;;) {
      const since = fixture.getLogPosition();
      Deno.kill(pid, "SIGKILL");
      const { waitMs } = await fixture.waitForEvent("stand_in_failed", undefined, since);
      if (waitMs === undefined) break;
      pid = Number((await fixture.waitForEvent("stand_in_began", undefined, since)).pid);
    }
    const { exitSignal } = await fixture.waitForEvent("serving_epoch_died", undefined, 0);
    assert.equal(exitSignal, "SIGABRT");
    await fixture.assertHealthy(0);
    assert.equal((await fixture.sighupAndWait()).to, 1);
    return "five attempts, then epoch 1 aborted and was restarted as epoch 0";
  },
}, {
  name: "stopping epochd while a stand-in runs exits with 0 and leaves no process behind",
  async run(context) {
    await runConcurrentlyForEachEnvoyVersion(async (version) => {
      const fixture = await startWithDrainingPredecessor(context, version, { parentShutdownTimeMs: 60_000 });
      const pid = await killPredecessorAndGetStandInPid(fixture, 0);
      await fixture.traffic.stop();
      fixture.epochd.signal("SIGTERM");
      assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
      const killed = fixture.epochd.log.events.filter(({ event, signal }) =>
        event === "epoch_ending" && signal === "SIGKILL"
      );
      assert.deepEqual(killed, []);
      await until(
        "the stand-in and the hot restart sockets are gone",
        () => !isAlive(pid) && listHotRestartSockets(fixture.epochd.baseId).length === 0,
      );
    });
    return "exit 0; the serving epoch terminated the stand-in and exited on SIGTERM";
  },
}, {
  name: "killing epochd while a stand-in runs leaves no process behind",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await startWithDrainingPredecessor(context, "1.38.3", { parentShutdownTimeMs: 60_000 });
    const pid = await killPredecessorAndGetStandInPid(fixture, 0);
    Deno.kill(fixture.epochd.pid, "SIGKILL");
    await until("the stand-in has exited", () => !isAlive(pid));
    // This is slow: before it exits, Envoy tries ten times to send Terminate to its missing parent.
    await until("the hot restart sockets are gone", () => listHotRestartSockets(fixture.epochd.baseId).length === 0);
    return "the stand-in exited with epochd, and Envoy after its retries";
  },
}, {
  name: "a stand-in that is killed while it waits for the predecessor to exit is restarted",
  async run(context) {
    const { fixture, standIn, resumePredecessor } = await startWithTerminatingPredecessor(context);
    const since = fixture.getLogPosition();
    Deno.kill(standIn, "SIGKILL");
    await fixture.waitForEvent("stand_in_failed", ({ waitMs }) => waitMs !== undefined, since);
    resumePredecessor();
    await fixture.waitForEvent("stand_in_began", undefined, since);
    await fixture.assertHealthy(1);
    assert.equal((await fixture.sighupAndWait()).to, 2);
    await waitForStandInProcessExit(fixture, 0, since);
    assert.equal(fixture.countEvents("serving_epoch_died"), 0);
    return "stand-in restarted; epoch 1 kept serving; epoch 2 followed";
  },
}, {
  name: "a serving epoch killed while its predecessor is being terminated is restarted as epoch 0",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const { fixture, standIn, resumePredecessor } = await startWithTerminatingPredecessor(context);
    const since = fixture.getLogPosition();
    Deno.kill(fixture.getEpochPid(1), "SIGKILL");
    await fixture.waitForEvent("serving_epoch_died", undefined, since);
    resumePredecessor();
    await fixture.assertHealthy(0);
    await until("the stand-in has exited", () => !isAlive(standIn));
    assert.equal((await fixture.sighupAndWait()).to, 1);
    return "restarted as epoch 0, because the exiting predecessor cannot be a parent";
  },
}, {
  name: "killing epochd while a predecessor is being terminated leaves no process behind",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const { fixture, standIn, resumePredecessor } = await startWithTerminatingPredecessor(context);
    Deno.kill(fixture.epochd.pid, "SIGKILL");
    await until("the stand-in has exited", () => !isAlive(standIn));
    resumePredecessor();
    await until("the hot restart sockets are gone", () => listHotRestartSockets(fixture.epochd.baseId).length === 0);
    return "both Envoys and the stand-in exited with epochd";
  },
}, {
  name: "a handoff that starts just as the stand-in is killed waits for its replacement",
  async run(context) {
    const fixture = await startWithDrainingPredecessor(context, "1.40.0", { parentShutdownTimeMs: 60_000 });
    const standIn = await killPredecessorAndGetStandInPid(fixture, 0);
    const since = fixture.getLogPosition();
    Deno.kill(standIn, "SIGKILL");
    assert.equal((await fixture.sighupAndWait()).to, 2);
    await waitForStandInProcessExit(fixture, 0, since);
    await fixture.waitForMoreRequests();
    assert.equal(fixture.countEvents("serving_epoch_died"), 0);
    return "stand-in restarted; epoch 2 followed";
  },
}];
