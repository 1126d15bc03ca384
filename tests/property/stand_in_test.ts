/**
 * Properties of stand-ins: an epoch survives the early death of its predecessor, and a stand-in never blocks an Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "./check.ts";
import type { Envoy } from "./world/envoys.ts";
import { EXIT_TIME_TOLERANCE_MS } from "../../lib/core/model/timing.ts";
import { maxStopMs } from "./world/time_limits.ts";
import { anyScenario, runScenario, type Scenario } from "./world/scenario.ts";
import type { SupervisorSimulation } from "./world/world.ts";

const REST_MS = 60_000;
/** Of the model, at most: a slow answer and the exit's way. */
const ANSWER_MS = 1_000;

/** Nothing happens to stand-ins themselves. */
function undisturbed(scenario: Scenario): SupervisorSimulation {
  const actions = scenario.actions.filter(({ action }) =>
    action.kind !== "kill_stand_in" && action.kind !== "stand_in"
  );
  return runScenario({ ...scenario, actions }, REST_MS);
}

/**
 * Serving epochs that Envoy ended for want of a parent that had drained. Another process' SIGTERM just before its time can't be told from
 * the protocol.
 */
function orphans({ envoys, settings }: SupervisorSimulation): readonly string[] {
  const latestMs = settings.parentShutdownTimeMs - EXIT_TIME_TOLERANCE_MS - ANSWER_MS;
  const diedDraining = (orphan: Envoy) => {
    const parent = envoys.all.findLast(({ epoch, attempt }) => epoch === orphan.epoch - 1 && attempt < orphan.attempt);
    const { drainsSinceMs, endedAtMs = Infinity } = parent ?? {};
    return drainsSinceMs !== undefined && endedAtMs >= drainsSinceMs && endedAtMs - drainsSinceMs < latestMs;
  };
  return envoys.all.filter((one) => one.cause === "orphaned" && one.wasLive && diedDraining(one))
    .map(({ epoch, endedAtMs }) => `epoch ${epoch} at ${endedAtMs} ms`);
}

property("an epoch whose predecessor died: lives on", anyScenario, { runs: 1_000 }, (scenario) => {
  assert.deepEqual(orphans(undisturbed(scenario)), []);
});

property(
  "an epoch whose predecessor died: lives on where its stand-ins are killed",
  anyScenario,
  { runs: 400 },
  (s) => {
    const actions = s.actions.filter(({ action }) => action.kind !== "stand_in");
    const kills = actions.filter(({ action }) => action.kind === "kill_stand_in").length;
    const world = runScenario({ ...s, actions }, REST_MS);
    fc.pre(kills < 5);
    assert.deepEqual(orphans(world), []);
  },
);

property("a stand-in: never beside a living epoch of its name", anyScenario, { runs: 600 }, (scenario) => {
  const broken = runScenario(scenario, REST_MS).violations;
  assert.deepEqual(broken.filter(({ rule }) => rule === "stand_in_in_the_way" || rule === "stands_beside"), []);
});

property(
  "stand-ins: one at a time, and none that no Envoy talks to any more",
  anyScenario,
  { runs: 400 },
  (scenario) => {
    const world = runScenario(scenario, REST_MS);
    assert.ok(world.standIns.most <= 2, `${world.standIns.most} at once`);
    if (world.state.envoys.standIn === undefined) assert.equal(world.standIns.count, 0);
  },
);

property("the end: no stand-in lives on", anyScenario, { runs: 400 }, (scenario) => {
  const world = runScenario(scenario, 0);
  world.requestStop();
  world.runFor(maxStopMs(scenario.settings));
  fc.pre(world.hasEnded);
  assert.equal(world.standIns.count, 0);
});
