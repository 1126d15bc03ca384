/**
 * Serving epochs that crash or exit, with and without a predecessor. See kill.ts for deaths before LIVE.
 *
 * @module
 */

import assert from "node:assert/strict";
import { adminRequest } from "../../../support/envoy/admin.ts";
import { domainSockets } from "../../../support/envoy/base_ids.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { until, within } from "../../../support/until.ts";
import { blackHole } from "../../../support/xds/xds.ts";
import { heldEnvoy } from "../support/held_envoy.ts";
import { NO_EPOCH_SERVES, NO_TIMEOUT_MS, type Scenario } from "../support/scenario.ts";
import type { EpochShown, Scene } from "../support/scene.ts";
import type { Stage } from "../support/stage.ts";

const RESTART = ["--on-crash", "restart"];
/** Keeps the predecessor draining until the scenario has finished with its successor. */
const LONG_DRAIN = { parentShutdownTimeMs: 8_000 };
/** Request failures allowed between the crash and the next LIVE epoch. Streams on the predecessor must survive. */
const GAP = ["refused", "reset", "closed_early"] as const;

/** Asserts that epochd exits with `code` and leaves no ready marker, Envoy or hot restart socket behind. */
async function endsWith(scene: Scene, code: number): Promise<void> {
  assert.equal((await within("epochd's exit", scene.epochd.exit)).code, code);
  assert.equal(scene.hasMarker(), false);
  await until(
    "no Envoy is left",
    () => scene.epochd.envoyPids().length === 0 && domainSockets(scene.epochd.baseId).length === 0,
  );
}

/**
 * Calls `die` to kill the serving epoch while its successor is stuck waiting for xDS, then asserts that the last good
 * bootstrap serves again. Returns the scenario's outcome text.
 */
async function diesBesideStuckChild(stage: Stage, die: (scene: Scene) => void | Promise<void>): Promise<string> {
  const hole = stage.use(blackHole(freePort()));
  const scene = await stage.serve({ extraArguments: [...RESTART, "--retry-limit", "0"] });
  const since = scene.mark();
  scene.write({ generation: "stuck", xds: { kind: "ads", port: hole.port, initialFetchTimeoutMs: 0 } });
  await scene.event("epoch_progress", undefined, since);
  await die(scene);
  await scene.event("service_gap", undefined, since);
  // epochd may see two simultaneous exits in either order. If it sees the child's first, that was the only attempt.
  const { refusal: first } = await scene.event("handoff_failed", undefined, since);
  if (first !== "child_died") {
    // The crash interrupted the handoff, so epochd tries the stuck bootstrap once more and then times out.
    await scene.set({ live_timeout: "2s" });
    await scene.event("handoff_failed", ({ refusal }) => refusal === "live_timeout", since);
    await scene.set({ live_timeout: "60s" });
  }
  const { epoch } = await oneServes(scene);
  await scene.unharmed(epoch);
  assert.ok(!scene.traffic.snapshot().generations.includes("stuck"));
  await scene.goodChange();
  return `epoch ${epoch} serves the last good bootstrap`;
}

/** Waits for the service_gap event and returns for how many milliseconds epochd says connections were refused. */
async function toldGap(scene: Scene, since: number): Promise<number> {
  const { refusedMs } = await scene.event("service_gap", undefined, since);
  assert.ok(Number(refusedMs) < NO_TIMEOUT_MS, `connections were refused for ${refusedMs} ms`);
  return Math.round(Number(refusedMs));
}

/** Waits until exactly one epoch is running and ready, and returns it. */
function oneServes(scene: Scene): Promise<EpochShown> {
  return until("exactly one epoch is serving", async () => {
    const { phase, epochs, ready } = await scene.shown();
    return phase === "serving" && ready && epochs.length === 1 && epochs[0]!;
  });
}

function quit(scene: Scene): Promise<unknown> {
  return adminRequest({ port: scene.adminPort }, "/quitquitquit", "POST");
}

export const scenarios: readonly Scenario[] = [{
  name: "a serving epoch killed during a drain is restarted, and the predecessor's stream survives",
  mayFail: GAP,
  async run(stage) {
    const scene = await stage.serve(LONG_DRAIN);
    const held = scene.traffic.hold();
    await held.opened;
    await scene.hup();
    const since = scene.mark();
    Deno.kill(scene.pidOf(1), "SIGKILL");
    const gap = await toldGap(scene, since);
    assert.equal((await scene.event("epoch_live", undefined, since)).epoch, 1);
    assert.equal((await held.finish()).kind, "complete");
    await scene.unharmed(1);
    assert.equal(scene.count("handoff_done"), 1);
    assert.equal(await scene.goodChange(), 2);
    return `epoch 1 restarted; connections refused for ${gap} ms; the stream completed`;
  },
}, {
  name: "epochd exits with 1 if the serving epoch is killed repeatedly during one drain",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ parentShutdownTimeMs: 30_000 });
    await scene.hup();
    let revivals = 0;
    for (;;) {
      const since = scene.mark();
      Deno.kill(scene.pidOf(1), "SIGKILL");
      const { answer } = await scene.event("newest_died", undefined, since);
      if (answer !== "revival") break;
      revivals++;
      await scene.event("epoch_live", undefined, since);
    }
    assert.ok(revivals >= 1 && revivals <= 5, `${revivals} restarts`);
    await endsWith(scene, 1);
    return `${revivals} restarts, then exit 1`;
  },
}, {
  name: "a queued change is still applied after the serving epoch is killed during a drain",
  mayFail: GAP,
  async run(stage) {
    const scene = await stage.serve(LONG_DRAIN);
    await scene.hup();
    const since = scene.mark();
    scene.write({ generation: "waiting" });
    await scene.event("trigger_deferred", undefined, since);
    Deno.kill(scene.pidOf(1), "SIGKILL");
    await toldGap(scene, since);
    const live = await scene.event("handoff_live", undefined, since);
    assert.equal(live.to, 2);
    await until("the changed bootstrap is served", () => scene.traffic.snapshot().generations.includes("waiting"));
    await scene.unharmed(2);
    return "epoch 1 restarted, then epoch 2 with the change";
  },
}, {
  name: "on_crash exit: epochd exits with 1 and cleans up when the only epoch is killed",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve();
    Deno.kill(scene.pidOf(0), "SIGKILL");
    await endsWith(scene, 1);
    return "exit 1";
  },
}, {
  name: "on_crash restart: the only epoch is restarted in place after SIGKILL",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: RESTART });
    await scene.goodChange();
    const since = scene.mark();
    Deno.kill(scene.pidOf(1), "SIGKILL");
    const gap = await toldGap(scene, since);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return `restarted as epoch 0; connections refused for ${gap} ms`;
  },
}, {
  name: "epochd backs off and then exits with 1 when crashes exceed crash_budget",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: [...RESTART, "--crash-budget", "2 in 10m"] });
    for (const answer of ["restart", "restart", "budget_used_up"]) {
      const since = scene.mark();
      Deno.kill(scene.pidOf(0), "SIGKILL");
      assert.equal((await scene.event("newest_died", undefined, since)).answer, answer);
      if (answer === "restart") await scene.event("epoch_live", undefined, since);
    }
    assert.equal(scene.count("restart_paused"), 1);
    await endsWith(scene, 1);
    return "two restarts, the second after a backoff, then exit 1";
  },
}, {
  name: "on_crash restart: the service recovers when both epochs are killed together",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ ...LONG_DRAIN, extraArguments: RESTART });
    await scene.hup();
    const since = scene.mark();
    for (const epoch of [0, 1]) Deno.kill(scene.pidOf(epoch), "SIGKILL");
    const gap = await toldGap(scene, since);
    // The new epoch's number depends on which of the two exits epochd sees first.
    const { epoch } = await oneServes(scene);
    await scene.unharmed(epoch);
    assert.equal(await scene.goodChange(), epoch + 1);
    return `restarted as epoch ${epoch}; connections refused for ${gap} ms`;
  },
}, {
  name: "on_crash exit: when both epochs are killed together, epochd exits with 1 or restarts epoch 1",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve(LONG_DRAIN);
    await scene.hup();
    const since = scene.mark();
    for (const epoch of [1, 0]) Deno.kill(scene.pidOf(epoch), "SIGKILL");
    // Before this event, the status can still show the dead epoch as the only serving one.
    await scene.event("newest_died", undefined, since);
    // If epochd sees epoch 1 exit first, it has already restarted it by the time it sees epoch 0 exit.
    const serves = oneServes(scene).then(({ epoch }) => epoch);
    const ended = scene.epochd.exit.then(() => undefined);
    const epoch = await Promise.race([serves.catch(() => undefined), ended]);
    if (epoch === undefined) {
      await endsWith(scene, 1);
      return "exit 1";
    }
    await scene.unharmed(1);
    return "epoch 1 restarted without a parent";
  },
}, {
  name: "on_crash restart: the last good bootstrap serves after a crash while the successor waits for xDS",
  mayFail: NO_EPOCH_SERVES,
  run: (stage) =>
    diesBesideStuckChild(stage, async (scene) => {
      const failed = scene.event("handoff_failed");
      Deno.kill(scene.pidOf(0), "SIGKILL");
      assert.equal((await failed).refusal, "superseded_by_crash");
    }),
}, {
  name: "on_crash restart: the service recovers from a crash while the successor is starting",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const held = heldEnvoy(stage, envoyPath());
    const scene = await stage.serve({ envoyPath: held.path, extraArguments: RESTART });
    const since = scene.mark();
    scene.epochd.log.onEvent(({ event, epoch }) => {
      if (event !== "epoch_spawned" || epoch !== 1) return;
      // Kill only once: the later handoff may spawn another epoch 1.
      if (scene.count("newest_died", since) === 0) Deno.kill(scene.pidOf(0), "SIGKILL");
      held.letAllGo();
    });
    scene.epochd.signal("SIGHUP");
    await scene.event("newest_died", undefined, since);
    const { epoch } = await oneServes(scene);
    await scene.unharmed(epoch);
    assert.equal(await scene.goodChange(), epoch + 1);
    return `epoch ${epoch} serves`;
  },
}, {
  name: "on_crash exit: epochd exits with 1 after /quitquitquit",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve();
    await quit(scene);
    await endsWith(scene, 1);
    const died = await scene.event("newest_died", undefined, 0);
    assert.deepEqual([died.exitCode, died.answer], [0, "exit"]);
    return "exit 1";
  },
}, {
  name: "on_crash restart: Envoy is restarted in place after /quitquitquit",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: RESTART });
    const since = scene.mark();
    await quit(scene);
    const gap = await toldGap(scene, since);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return `restarted as epoch 0; connections refused for ${gap} ms`;
  },
}, {
  name: "on_crash restart: Envoy is restarted in place after an external SIGTERM",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ extraArguments: RESTART });
    const since = scene.mark();
    Deno.kill(scene.pidOf(0), "SIGTERM");
    const gap = await toldGap(scene, since);
    await scene.unharmed(0);
    return `restarted as epoch 0; connections refused for ${gap} ms`;
  },
}, {
  name: "on_crash restart: the service recovers from an external SIGTERM during a drain",
  mayFail: NO_EPOCH_SERVES,
  async run(stage) {
    const scene = await stage.serve({ ...LONG_DRAIN, extraArguments: RESTART });
    await scene.hup();
    const since = scene.mark();
    Deno.kill(scene.pidOf(1), "SIGTERM");
    await scene.event("newest_died", undefined, since);
    const { epoch } = await oneServes(scene);
    await scene.unharmed(epoch);
    assert.equal(await scene.goodChange(), epoch + 1);
    return `epoch ${epoch} serves; the terminated Envoy also terminated its predecessor`;
  },
}, {
  name: "on_crash restart: the last good bootstrap serves after `pkill envoy` while the successor waits for xDS",
  mayFail: NO_EPOCH_SERVES,
  run: (stage) =>
    diesBesideStuckChild(stage, (scene) => {
      for (const epoch of [0, 1]) Deno.kill(scene.pidOf(epoch), "SIGTERM");
    }),
}, {
  name: "on_crash restart: the last good bootstrap serves if a stuck successor dies just before the serving epoch",
  mayFail: NO_EPOCH_SERVES,
  run: (stage) =>
    diesBesideStuckChild(stage, async (scene) => {
      const failed = scene.event("handoff_failed");
      const serving = scene.pidOf(0);
      Deno.kill(serving, "SIGSTOP");
      Deno.kill(serving, "SIGTERM");
      Deno.kill(scene.pidOf(1), "SIGKILL");
      assert.equal((await failed).refusal, "child_died");
      Deno.kill(serving, "SIGCONT");
    }),
}];
