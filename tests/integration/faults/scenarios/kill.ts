/**
 * Successors that are killed before they are LIVE. See crash.ts for epochs that were already serving.
 *
 * @module
 */

import assert from "node:assert/strict";
import { setInitializingFlag } from "../../../support/envoy/base_ids.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { MAX_RECOVERY_MS, type Scenario } from "../support/scenario.ts";
import type { ScenarioFixture } from "../support/fixture.ts";

const NO_RETRY = ["--retry-limit", "0"];
const KILL_POINTS = 20;

/** How epochd treated a killed successor: as a failed handoff, or as a crash after LIVE that it recovered from. */
type KillOutcome = "failed" | "revived";

/** Starts a handoff, kills the successor `afterMs` after its epoch_spawned event, and waits for epochd to recover. */
async function startHandoffAndKillSuccessorAfter(
  fixture: ScenarioFixture,
  afterMs: number,
): Promise<{ readonly fate: KillOutcome; readonly epoch: number }> {
  const since = fixture.getLogPosition();
  const from = (await fixture.fetchStatus()).epochs[0]?.epoch ?? 0;
  // The stream keeps the predecessor draining if the successor is already LIVE at the kill.
  const held = fixture.traffic.hold();
  await held.opened;
  const killed = new Promise<void>((resolve) => {
    let done = false;
    fixture.epochd.log.onEvent((event) => {
      if (done || event.event !== "epoch_spawned") return;
      done = true;
      // A fixed delay is intended here: the test varies the moment of the kill.
      const kill = () => {
        Deno.kill(Number(event.pid), "SIGKILL");
        resolve();
      };
      if (afterMs < 1) kill();
      else setTimeout(kill, afterMs);
    });
  });
  fixture.epochd.signal("SIGHUP");
  await killed;
  await fixture.waitForEvent("epoch_exited", ({ epoch }) => epoch === from + 1, since);
  await assertStreamCompletes(held);
  return await waitForRecovery(fixture, since, from);
}

async function waitForRecovery(
  fixture: ScenarioFixture,
  since: number,
  epochBeforeHandoff: number,
): Promise<{ readonly fate: KillOutcome; readonly epoch: number }> {
  const { fate } = await until("epochd has noticed the killed successor", () => {
    const events = fixture.epochd.log.events.slice(since);
    const outcomeEvent = events.find(({ event }) => event === "handoff_failed" || event === "serving_epoch_died");
    return outcomeEvent !== undefined &&
      { fate: outcomeEvent.event === "handoff_failed" ? "failed" as const : "revived" as const };
  });
  const { epoch } = await until("exactly one epoch is serving and has its admin", async () => {
    const { phase, epochs, note } = await fixture.fetchStatus();
    return phase === "serving" && epochs.length === 1 && note === undefined && epochs[0]!;
  });
  assert.ok(
    epoch === epochBeforeHandoff || epoch === epochBeforeHandoff + 1,
    `unexpected epoch ${epoch} after a handoff from ${epochBeforeHandoff}`,
  );
  return { fate, epoch };
}

/** Performs one normal handoff and returns the milliseconds from spawn to LIVE. */
async function measureSuccessorStartupMs(fixture: ScenarioFixture): Promise<number> {
  const since = fixture.getLogPosition();
  const live = fixture.waitForEvent("epoch_live", undefined, since);
  const done = fixture.waitForEvent("handoff_done", undefined, since);
  fixture.epochd.signal("SIGHUP");
  const { tookMs } = await live;
  await done;
  return Number(tookMs);
}

/**
 * Returns a scenario that kills the successor at the given indexes of `KILL_POINTS` evenly spaced points between spawn
 * and LIVE. Each point costs two drains, so the points are split over several scenarios.
 */
function createKillScenario(name: string, indices: readonly number[]): Scenario {
  return {
    name: `epochd recovers from a successor killed at ${indices.length} points between spawn and LIVE (${name})`,
    // The successor may already be LIVE, and its parent's listeners closed, before epochd notices.
    mayFail: ["refused", "reset", "closed_early"],
    async run(context) {
      const fixture = await context.startServing({ extraArguments: NO_RETRY });
      const startMs = await measureSuccessorStartupMs(fixture);
      const fates: Record<KillOutcome, number> = { failed: 0, revived: 0 };
      for (const index of indices) {
        const before = countFailures(fixture);
        const since = fixture.getLogPosition();
        const { fate, epoch } = await startHandoffAndKillSuccessorAfter(fixture, startMs * index / (KILL_POINTS - 1));
        fates[fate]++;
        await fixture.assertHealthy(epoch);
        const events = fixture.epochd.log.events.slice(since);
        const gap = events.find(({ event }) => event === "service_gap");
        // Envoy accepts connections shortly before it tells its parent to drain. Those die with it, but none is refused.
        const kind = events.some(({ event }) => event === "admin_lost") ? "refused" : "all";
        const failed = countFailures(fixture)[kind] - before[kind];
        assert.equal(
          gap === undefined ? "no gap reported" : "gap reported",
          fate === "failed" ? "no gap reported" : "gap reported",
        );
        assert.ok(
          gap !== undefined || failed === 0,
          `${failed} requests failed (${kind}) at kill point ${index}, but no service gap was reported`,
        );
        assert.ok(
          gap === undefined || Number(gap.durationMs) < MAX_RECOVERY_MS,
          `connections were refused for ${gap?.durationMs} ms`,
        );
        const live = await fixture.sighupAndWait();
        await fixture.waitForEvent("handoff_done", ({ handoff }) => handoff === live.handoff, 0);
      }
      return `${fates.failed} failed before LIVE, ${fates.revived} restarted after LIVE; every following handoff succeeded`;
    },
  };
}

function countFailures({ traffic }: ScenarioFixture): { readonly all: number; readonly refused: number } {
  const { failed, failuresByKind } = traffic.snapshot();
  return { all: failed, refused: failuresByKind.refused ?? 0 };
}

const all = Array.from({ length: KILL_POINTS }, (_, index) => index);
const kills: readonly Scenario[] = [
  createKillScenario("first quarter", all.slice(0, 5)),
  createKillScenario("second quarter", all.slice(5, 10)),
  createKillScenario("third quarter", all.slice(10, 15)),
  createKillScenario("last quarter", all.slice(15, 20)),
];

/**
 * Envoy tells its parent to drain and then clears INITIALIZING. A timed kill rarely lands between the two, so this
 * builds the same state: it pauses epochd, kills the child once the parent drains, and sets the flag again.
 *
 * @param pauseAt The last event that epochd logs before it is paused.
 */
function createKillBeforeFlagClearScenario(pauseAt: "epoch_spawned" | "epoch_progress"): Scenario {
  return {
    name: `a successor killed after the drain began but with INITIALIZING still set is reported as a gap (${pauseAt})`,
    mayFail: ["refused", "reset", "closed_early"],
    async run(context) {
      const unresponsiveXds = context.use(startBlackHole(freePort()));
      const fixture = await context.startServing({ extraArguments: NO_RETRY });
      const { epochd } = fixture;
      const since = fixture.getLogPosition();
      // The wait for xDS leaves time to pause epochd before the child is LIVE.
      fixture.writeBootstrap({ xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 3_000 } });
      await fixture.waitForEvent(pauseAt, undefined, since);
      epochd.signal("SIGSTOP");
      try {
        await until(
          "the parent begins to drain",
          () => epochd.log.envoyLines.some((line) => line.includes("closing and draining listeners")),
        );
        Deno.kill(fixture.getEpochPid(1), "SIGKILL");
        setInitializingFlag(epochd.baseId);
      } finally {
        epochd.signal("SIGCONT");
      }
      assert.deepEqual(await waitForRecovery(fixture, since, 0), { fate: "revived", epoch: 1 });
      const gap = await fixture.waitForEvent("service_gap", undefined, since);
      await fixture.assertHealthy(1);
      assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
      return `treated as a crash after LIVE; a new epoch served ${gap.durationMs} ms later`;
    },
  };
}

const flagStillSet = [
  createKillBeforeFlagClearScenario("epoch_spawned"),
  createKillBeforeFlagClearScenario("epoch_progress"),
];

export const scenarios: readonly Scenario[] = [...kills, ...flagStillSet, {
  name: "a successor killed while waiting for xDS is replaced by an epoch with the last good bootstrap",
  async run(context) {
    const unresponsiveXds = context.use(startBlackHole(freePort()));
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ xds: { kind: "ads", port: unresponsiveXds.port, initialFetchTimeoutMs: 0 } });
    await fixture.waitForEvent("epoch_progress", undefined, since);
    Deno.kill(fixture.getEpochPid(1), "SIGKILL");
    const { fate, epoch } = await waitForRecovery(fixture, since, 0);
    assert.deepEqual({ fate, epoch }, { fate: "failed", epoch: 1 });
    await fixture.assertHealthy(1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "treated as a successor that failed to start";
  },
}];
