/**
 * Successors that are killed before they are LIVE. See death.ts for epochs that were already serving.
 *
 * @module
 */

import assert from "node:assert/strict";
import { setInitializingFlag } from "../../../support/envoy/base_ids.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";
import { blackHole } from "../../../support/xds/xds.ts";
import { NO_TIMEOUT_MS, type Scenario } from "../support/scenario.ts";
import type { Scene } from "../support/scene.ts";

const NO_RETRY = ["--retry-limit", "0"];
const MOMENTS = 20;

/** How epochd treated a killed successor: as a failed handoff, or as a crash after LIVE that it recovered from. */
type Fate = "failed" | "revived";

/** Starts a handoff, kills the successor `afterMs` after its epoch_spawned event, and waits for epochd to recover. */
async function killChildAfter(scene: Scene, afterMs: number): Promise<{ readonly fate: Fate; readonly epoch: number }> {
  const since = scene.mark();
  const from = (await scene.shown()).epochs[0]?.epoch ?? 0;
  const killed = new Promise<void>((resolve) => {
    let done = false;
    scene.epochd.log.onEvent((event) => {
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
  scene.epochd.signal("SIGHUP");
  await killed;
  return await settled(scene, since, from);
}

async function settled(
  scene: Scene,
  since: number,
  from: number,
): Promise<{ readonly fate: Fate; readonly epoch: number }> {
  const { fate } = await until("epochd has noticed the killed successor", () => {
    const events = scene.epochd.log.events.slice(since);
    const told = events.find(({ event }) => event === "handoff_failed" || event === "newest_died");
    return told !== undefined && { fate: told.event === "handoff_failed" ? "failed" as const : "revived" as const };
  });
  const { epoch } = await until("exactly one epoch is serving and has its admin", async () => {
    const { phase, epochs, note } = await scene.shown();
    return phase === "serving" && epochs.length === 1 && note === undefined && epochs[0]!;
  });
  assert.ok(epoch === from || epoch === from + 1, `unexpected epoch ${epoch} after a handoff from ${from}`);
  return { fate, epoch };
}

/** Performs one normal handoff and returns the milliseconds from spawn to LIVE. */
async function measuredStart(scene: Scene): Promise<number> {
  const since = scene.mark();
  const live = scene.event("epoch_live", undefined, since);
  const done = scene.event("handoff_done", undefined, since);
  scene.epochd.signal("SIGHUP");
  const { tookMs } = await live;
  await done;
  return Number(tookMs);
}

/**
 * Returns a scenario that kills the successor at the given indexes of `KILL_POINTS` evenly spaced points between spawn
 * and LIVE. Each point costs two drains, so the points are split over several scenarios.
 */
function moments(name: string, indices: readonly number[]): Scenario {
  return {
    name: `epochd recovers from a successor killed at ${indices.length} points between spawn and LIVE (${name})`,
    // The successor may already be LIVE, and its parent's listeners closed, before epochd notices.
    mayFail: ["refused", "reset", "closed_early"],
    async run(stage) {
      const scene = await stage.serve({ extraArguments: NO_RETRY });
      const startMs = await measuredStart(scene);
      const fates: Record<Fate, number> = { failed: 0, revived: 0 };
      for (const index of indices) {
        const before = scene.traffic.snapshot().failed;
        const since = scene.mark();
        const { fate, epoch } = await killChildAfter(scene, startMs * index / (MOMENTS - 1));
        fates[fate]++;
        await scene.unharmed(epoch);
        const failed = scene.traffic.snapshot().failed - before;
        const gap = scene.epochd.log.events.slice(since).find(({ event }) => event === "service_gap");
        assert.equal(
          gap === undefined ? "no gap reported" : "gap reported",
          fate === "failed" ? "no gap reported" : "gap reported",
        );
        const isExplained = gap !== undefined || metStaleAnswer(scene, since);
        assert.ok(
          isExplained || failed === 0,
          `${failed} requests failed at kill point ${index}, but no service gap was reported`,
        );
        assert.ok(
          gap === undefined || Number(gap.refusedMs) < NO_TIMEOUT_MS,
          `connections were refused for ${gap?.refusedMs} ms`,
        );
        const live = await scene.hup();
        await scene.event("handoff_done", ({ handoff }) => handoff === live.handoff, 0);
      }
      return `${fates.failed} failed before LIVE, ${fates.revived} restarted after LIVE; every following handoff succeeded`;
    },
  };
}

/**
 * Returns true if a successor aborted, presumably on a hot restart reply meant for the killed one. The parent resends a
 * reply every second, and the next successor uses the same socket name. Envoy 1.40 aborts on the unexpected reply and
 * drops the connections that it has already accepted.
 */
function metStaleAnswer(scene: Scene, since: number): boolean {
  return scene.epochd.log.events.slice(since).some(({ event, role, exitSignal }) =>
    event === "epoch_exited" && role === "child" && exitSignal === "SIGABRT"
  );
}

const all = Array.from({ length: MOMENTS }, (_, index) => index);
const kills: readonly Scenario[] = [
  moments("first quarter", all.slice(0, 5)),
  moments("second quarter", all.slice(5, 10)),
  moments("third quarter", all.slice(10, 15)),
  moments("last quarter", all.slice(15, 20)),
];

/**
 * Envoy tells its parent to drain and then clears INITIALIZING. A timed kill rarely lands between the two, so this
 * builds the same state: it pauses epochd, kills the child once the parent drains, and sets the flag again.
 *
 * @param pauseAt The last event that epochd logs before it is paused.
 */
function killedBeforeClearingFlag(pauseAt: "epoch_spawned" | "epoch_progress"): Scenario {
  return {
    name: `a successor killed after the drain began but with INITIALIZING still set is reported as a gap (${pauseAt})`,
    mayFail: ["refused", "reset", "closed_early"],
    async run(stage) {
      const hole = stage.use(blackHole(freePort()));
      const scene = await stage.serve({ extraArguments: NO_RETRY });
      const { epochd } = scene;
      const since = scene.mark();
      // The wait for xDS leaves time to pause epochd before the child is LIVE.
      scene.write({ xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 3_000 } });
      await scene.event(pauseAt, undefined, since);
      epochd.signal("SIGSTOP");
      try {
        await until(
          "the parent begins to drain",
          () => epochd.log.envoyLines.some((line) => line.includes("closing and draining listeners")),
        );
        Deno.kill(scene.pidOf(1), "SIGKILL");
        setInitializingFlag(epochd.baseId);
      } finally {
        epochd.signal("SIGCONT");
      }
      assert.deepEqual(await settled(scene, since, 0), { fate: "revived", epoch: 1 });
      const gap = await scene.event("service_gap", undefined, since);
      await scene.unharmed(1);
      assert.equal(await scene.goodChange(), 2);
      return `treated as a crash after LIVE; a new epoch served ${gap.refusedMs} ms later`;
    },
  };
}

const flagStillSet = [killedBeforeClearingFlag("epoch_spawned"), killedBeforeClearingFlag("epoch_progress")];

export const scenarios: readonly Scenario[] = [...kills, ...flagStillSet, {
  name: "a successor killed while waiting for xDS is replaced by an epoch with the last good bootstrap",
  async run(stage) {
    const hole = stage.use(blackHole(freePort()));
    const scene = await stage.serve({ extraArguments: NO_RETRY });
    const since = scene.mark();
    scene.write({ xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 0 } });
    await scene.event("epoch_progress", undefined, since);
    Deno.kill(scene.pidOf(1), "SIGKILL");
    const { fate, epoch } = await settled(scene, since, 0);
    assert.deepEqual({ fate, epoch }, { fate: "failed", epoch: 1 });
    await scene.unharmed(1);
    assert.equal(await scene.goodChange(), 2);
    return "treated as a successor that failed to start";
  },
}];
