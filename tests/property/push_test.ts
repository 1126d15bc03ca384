/**
 * Property tests for upgrading Envoy by pushing a new binary to epochd, with random failures injected.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { property } from "./check.ts";
import { pushScenario, runScenario } from "./world/scenario.ts";

property(
  "a push that has failed is never started again, and one that serves is the one in the journal",
  pushScenario,
  { runs: 120 },
  (scenario) => {
    const world = runScenario(scenario, 0);
    world.responder.controlPlane = "connected";
    for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
    world.runFor(maxTimeToSteadyStateMs(scenario.settings) + scenario.settings.probationMs);
    const failed = new Set<string>();
    for (const { facts, effects } of world.trace) {
      for (const fact of facts) {
        if (fact.kind !== "trigger_dropped" && fact.kind !== "handoff_failed") continue;
        // A successor that loses its parent still serves, because nothing else does.
        if (fact.refusal.name === "superseded_by_crash") continue;
        for (const id of fact.requests) failed.add(id.replace("r", "s"));
      }
      for (const effect of effects) assert.ok(effect.kind !== "spawn" || !failed.has(effect.plan.binary));
    }
    const { disk, state: { phase, failure } } = world;
    fc.pre(phase.kind === "serving" && failure === undefined);
    assert.equal(disk.journal.overrides.binary?.use ?? "x0", phase.epoch.plan.binary);
  },
);
