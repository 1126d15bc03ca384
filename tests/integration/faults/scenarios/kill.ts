/**
 * Successors that are killed before the commit. See crash.ts for epochs that were already serving.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../../support/envoy/admin.ts";
import { setInitializingFlag } from "../../../support/envoy/base_ids.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { isAlive } from "../../../support/system/procfs.ts";
import { pause, until } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { createBlockingEnvoy } from "../support/envoy_wrappers.ts";
import type { Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import { ENVOY_INFO_LOG } from "../../../support/epochd.ts";

const NO_RETRY = ["--retry-limit", "0"];
const KILL_POINTS = 20;

/** Starts a handoff and kills the successor `afterMs` after its spawn. Returns whether it was committed by then. */
async function killSuccessorAfter(fixture: ScenarioFixture, afterMs: number): Promise<boolean> {
  const since = fixture.getLogPosition();
  const { pid } = await fixture.sighupAndWait("epoch_spawned");
  // A fixed delay is intended here: the test varies the moment of the kill.
  if (afterMs >= 1) await pause(afterMs);
  Deno.kill(Number(pid), "SIGKILL");
  await until(
    "the handoff has failed, or the committed successor has been replaced",
    () => fixture.countEvents("handoff_failed", since) + fixture.countEvents("service_gap", since) > 0,
  );
  return fixture.countEvents("handoff_live", since) > 0;
}

/** Performs one normal handoff and returns the milliseconds from spawn to the commit. */
async function measureSuccessorStartupMs(fixture: ScenarioFixture): Promise<number> {
  const since = fixture.getLogPosition();
  const { tookMs } = await fixture.sighupAndWait("epoch_live");
  await fixture.waitForEvent("handoff_done", undefined, since);
  return Number(tookMs);
}

/** Counts the Envoys that have started to accept connections. */
function countWorkerStarts({ epochd }: ScenarioFixture): number {
  return epochd.log.envoyLines.filter((line) => line.includes("starting workers")).length;
}

/**
 * Returns a scenario that kills the successor at the given indexes of `KILL_POINTS` evenly spaced points between spawn
 * and commit. Each point costs a drain, so the points are split over several scenarios.
 */
function createKillScenario(name: string, indices: readonly number[]): Scenario {
  return {
    name: `a successor killed at ${indices.length} points before the commit loses only what it has accepted (${name})`,
    crashes: indices.length,
    async run(context) {
      const fixture = await context.startServing({ extraArguments: [...NO_RETRY, ...ENVOY_INFO_LOG] });
      const startMs = await measureSuccessorStartupMs(fixture);
      let commits = 0;
      for (const index of indices) {
        const { epoch, pid } = (await fixture.fetchStatus()).epochs[0]!;
        const [failedBefore, startsBefore] = [fixture.traffic.snapshot().failed, countWorkerStarts(fixture)];
        const held = fixture.traffic.hold();
        await held.opened;
        const wasCommitted = await killSuccessorAfter(fixture, startMs * index / (KILL_POINTS - 1));
        await assertStreamCompletes(held);
        const { epochs } = await fixture.assertHealthy(wasCommitted ? epoch + 1 : epoch);
        if (wasCommitted) commits++;
        else assert.deepEqual([epochs[0]?.pid, (await serverInfo(fixture.admin)).epoch], [pid, epoch]);
        if (countWorkerStarts(fixture) === startsBefore) {
          assert.equal(fixture.traffic.snapshot().failed, failedBefore, `requests failed at kill point ${index}`);
        }
        await fixture.waitForHandoffDone(await fixture.sighupAndWait());
      }
      assert.ok(countWorkerStarts(fixture) > 0, "Envoy's log no longer shows when it starts its workers");
      return `${indices.length - commits} failed, ${commits} restarted after the commit; each next handoff succeeded`;
    },
  };
}

const all = Array.from({ length: KILL_POINTS }, (_, index) => index);
const kills: readonly Scenario[] = [
  createKillScenario("first quarter", all.slice(0, 5)),
  createKillScenario("second quarter", all.slice(5, 10)),
  createKillScenario("third quarter", all.slice(10, 15)),
  createKillScenario("last quarter", all.slice(15, 20)),
];

export const scenarios: readonly Scenario[] = [...kills, {
  name: "a successor that is killed after it has started its workers leaves the serving epoch untouched",
  crashes: 1,
  async run(context) {
    const held = createBlockingEnvoy(context, envoyPath());
    const fixture = await context.startServing({ envoyPath: held.path, extraArguments: NO_RETRY });
    const { epochd } = fixture;
    await fixture.assertServingEpochUnaffected(async () => {
      const pid = Number((await fixture.sighupAndWait("epoch_spawned")).pid);
      // A paused epochd cannot commit.
      epochd.signal("SIGSTOP");
      try {
        held.releaseAll();
        await until("the successor responds to requests", () => fixture.traffic.snapshot().epochs.includes(1));
        Deno.kill(pid, "SIGKILL");
        await until("the successor is dead", () => !isAlive(pid));
        // Envoy clears this flag just after it has started its workers. A timed kill rarely lands between the two.
        setInitializingFlag(epochd.baseId);
      } finally {
        epochd.signal("SIGCONT");
      }
      assert.equal((await fixture.waitForEvent("handoff_failed", undefined, 0)).refusal, "child_died");
    });
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "a failed handoff; only the successor's own connections were reset";
  },
}, {
  name: "a successor killed while waiting for xDS leaves the serving epoch untouched",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    await fixture.assertServingEpochUnaffected(async () => {
      const since = fixture.getLogPosition();
      fixture.writeBootstrap({ xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 } });
      await fixture.waitForEvent("epoch_progress", undefined, since);
      Deno.kill(fixture.getEpochPid(1), "SIGKILL");
      assert.equal((await fixture.waitForEvent("handoff_failed", undefined, since)).refusal, "child_died");
    });
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "a failed handoff; epoch 0 unaffected";
  },
}];
