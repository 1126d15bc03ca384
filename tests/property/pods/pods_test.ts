/**
 * Properties of cross-pod handoffs on a simulated node: one Envoy keeps serving, and no supervisor harms another's
 * Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "../check.ts";
import {
  assertNoViolations,
  assertOneEnvoyServesAndLockIsFree,
  disruptiveActions,
  gracefulActions,
  podScenario,
  PodSimulation,
  runningPods,
  SETTINGS,
  SETTLE_MS,
} from "./pod_simulation.ts";

property(
  "pods that start at any time cause no outage, and one ends up serving and Ready",
  podScenario(gracefulActions, fc.constant([])),
  { runs: 300 },
  (scenario) => {
    const simulation = new PodSimulation(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
    assertOneEnvoyServesAndLockIsFree(simulation);
  },
);

property(
  "pods that never become LIVE do not disturb the serving pod",
  podScenario(gracefulActions, fc.uniqueArray(fc.integer({ min: 1, max: 4 }), { maxLength: 3 })),
  { runs: 200 },
  (scenario) => {
    const simulation = new PodSimulation(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
  },
);

property(
  "after pods are stopped and killed at random, one ends up serving and Ready",
  podScenario(disruptiveActions, fc.uniqueArray(fc.integer({ min: 1, max: 4 }), { maxLength: 1 })),
  { runs: 500 },
  (scenario) => {
    const simulation = new PodSimulation(scenario);
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assertOneEnvoyServesAndLockIsFree(simulation);
  },
);

property(
  "stopping all pods leaves no Envoy running and no lock held",
  podScenario(disruptiveActions, fc.constant([])),
  {
    runs: 300,
  },
  (scenario) => {
    const simulation = new PodSimulation(scenario);
    for (const pod of runningPods(simulation)) pod.submitEvent({ kind: "stop", source: "SIGTERM" });
    simulation.runFor(120_000);
    assertNoViolations(simulation);
    for (const pod of simulation.pods) assert.ok(pod.hasExited, simulation.formatTimeline());
    assert.deepEqual(simulation.node.living.map(({ number }) => number), [], simulation.formatTimeline());
    assert.equal(simulation.node.lockedBy, undefined);
  },
);

property(
  "with drain: until_empty, each replaced pod's Envoy exits early without an outage",
  fc.nat(),
  { runs: 200 },
  (seed) => {
    const scenario = { seed, whenSuperseded: "wait", drain: "until_empty", stuck: [], actions: [] } as const;
    const simulation = new PodSimulation(scenario, { ...SETTINGS, parentShutdownTimeMs: 600_000, gracePeriodMs: 0 });
    for (const epoch of [0, 1, 2]) {
      if (epoch > 0) simulation.startPod();
      simulation.runFor(20_000);
      assert.deepEqual(simulation.node.living.map(({ number }) => number), [epoch], simulation.formatTimeline());
    }
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
  },
);

property(
  "toggling the drain setting during cross-pod handoffs causes no outage",
  fc.nat(),
  { runs: 200 },
  (seed) => {
    const scenario = { seed, whenSuperseded: "wait", drain: "until_empty", stuck: [], actions: [] } as const;
    const simulation = new PodSimulation(scenario, { ...SETTINGS, parentShutdownTimeMs: 30_000, gracePeriodMs: 0 });
    for (let change = 0; change < 400; change++) {
      if (change % 100 === 99) simulation.startPod();
      const drain = change % 2 === 0 ? "full_time" : "until_empty";
      for (const pod of runningPods(simulation)) {
        pod.settings = { ...pod.settings, drain };
        pod.submitEvent({ kind: "settings" });
      }
      // Vary the interval, so that some changes happen while a query is in flight.
      simulation.runFor(simulation.random.between(10, 100));
    }
    simulation.runFor(SETTLE_MS);
    assertNoViolations(simulation);
    assert.equal(simulation.gapMs, 0, simulation.formatTimeline());
    assertOneEnvoyServesAndLockIsFree(simulation);
  },
);
