/**
 * Properties of `on_supervisor_death: serve`: whenever a supervisor is killed, its Envoys keep serving and the next
 * supervisor takes over.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "../check.ts";
import {
  type Action,
  assertNoViolations,
  assertOneEnvoyServesAndLockIsFree,
  podScenario,
  PodSimulation,
  runningPods,
  type Scenario,
  SETTINGS,
  SETTLE_MS,
} from "./pod_simulation.ts";

const SERVE = { ...SETTINGS, onSupervisorDeath: "serve" as const, gracePeriodMs: 0 };

/** Kills the supervisor and starts a new one, as systemd would. Only one runs at a time. */
const kills = fc.constant<Action>({ kind: "replace" });
const events = fc.oneof(
  { weight: 4, arbitrary: kills },
  { weight: 2, arbitrary: fc.constant<Action>({ kind: "hangup", which: -1 }) },
);

/** Runs a scenario in which the Envoys of a killed supervisor keep running. */
function simulateWithSurvivingEnvoys(scenario: Scenario): PodSimulation {
  return new PodSimulation({ ...scenario, whenSuperseded: "exit" }, SERVE);
}

property(
  "killing and restarting the supervisor at any time causes no outage",
  podScenario(events, fc.constant([])),
  { runs: 500 },
  (scenario) => {
    const simulation = simulateWithSurvivingEnvoys(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
    assertOneEnvoyServesAndLockIsFree(simulation);
  },
);

property(
  "killing a supervisor whose new epochs never become LIVE or are incomplete does not affect the serving Envoy",
  podScenario(events, fc.uniqueArray(fc.integer({ min: 1, max: 4 }), { maxLength: 3 })),
  { runs: 300 },
  (scenario) => {
    const simulation = simulateWithSurvivingEnvoys(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
  },
);

property(
  "after supervisors and Envoys are killed at random, exactly one Envoy serves",
  podScenario(
    fc.oneof(
      { weight: 3, arbitrary: events },
      { weight: 1, arbitrary: fc.constant<Action>({ kind: "kill_newest" }) },
      { weight: 1, arbitrary: fc.constant<Action>({ kind: "start" }) },
    ),
    fc.constant([]),
  ),
  { runs: 500 },
  (scenario) => {
    const simulation = simulateWithSurvivingEnvoys(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    if (runningPods(simulation).length > 0) {
      assert.equal(simulation.node.living.filter(({ accepts }) => accepts).length, 1, simulation.formatTimeline());
    }
  },
);

property(
  "a stop after any number of kills leaves no Envoy running and no lock held",
  podScenario(events, fc.constant([])),
  { runs: 500 },
  (scenario) => {
    const simulation = simulateWithSurvivingEnvoys(scenario);
    for (const pod of runningPods(simulation)) pod.submitEvent({ kind: "stop", source: "SIGTERM" });
    simulation.runFor(120_000);
    assertNoViolations(simulation);
    for (const pod of simulation.pods) assert.ok(pod.hasExited, simulation.formatTimeline());
    assert.deepEqual(simulation.node.living.map(({ number }) => number), [], simulation.formatTimeline());
    assert.equal(simulation.node.lockedBy, undefined);
  },
);
