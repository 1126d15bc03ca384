/**
 * Properties of recovery: a valid change is applied after any earlier failures, and a refused one is not retried
 * forever.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { desiredPlan, isSamePlan } from "../../lib/core/model/inputs.ts";
import { nameOf } from "./world/contents.ts";
import { property } from "./check.ts";
import { onlySuccessorsFail, runScenario, type Scenario, scenarioWithoutStops } from "./world/scenario.ts";
import type { SupervisorSimulation } from "./world/world.ts";

/** Clears all injected faults and resumes frozen Envoys. */
function clearFaults(world: SupervisorSimulation): void {
  world.responder.controlPlane = "connected";
  world.markerWorks = true;
  world.repairWorks = true;
  for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
}

function servingBootstrapAndBinaryKey(world: SupervisorSimulation): string | undefined {
  const { phase } = world.state;
  return phase.kind === "serving" ? nameOf(phase.epoch.plan) : undefined;
}

function runScenarioThenApplyValidChange(scenario: Scenario): SupervisorSimulation {
  const world = runScenario(scenario, 0);
  clearFaults(world);
  world.editFile("binary", "x-good", "good");
  world.editFile("bootstrap", "b-good", "good");
  world.runFor(maxTimeToSteadyStateMs(scenario.settings));
  return world;
}

property(
  "a valid change is applied after any number of failed successors",
  onlySuccessorsFail,
  { runs: 560 },
  (scenario) => {
    const world = runScenarioThenApplyValidChange(scenario);
    const hasDied = world.trace.some(({ facts }) => facts.some(({ kind }) => kind === "serving_epoch_died"));
    fc.pre(!(world.hasEnded && hasDied));
    // If the first start fails because its bootstrap or binary was replaced by a broken one, nothing ever serves.
    const hasServed = world.trace.some(({ after }) => after.phase.kind === "serving");
    fc.pre(hasServed);
    assert.equal(servingBootstrapAndBinaryKey(world), "b-good+x-good");
  },
);

property(
  "a valid change is applied after Envoys were killed or frozen",
  scenarioWithoutStops,
  { runs: 450 },
  (scenario) => {
    const world = runScenarioThenApplyValidChange(scenario);
    // If the new Envoy is killed from outside right after the change, epochd blames the change and rolls it back.
    const isRolledBack = Object.values(world.state.overrides).some((one) => one?.accepted.endsWith("-good"));
    fc.pre(!world.hasEnded && !isRolledBack);
    assert.equal(servingBootstrapAndBinaryKey(world), "b-good+x-good");
  },
);

property("without a trigger, nothing is preflighted or spawned", scenarioWithoutStops, { runs: 300 }, (scenario) => {
  const world = runScenario(scenario, 0);
  clearFaults(world);
  world.runFor(maxTimeToSteadyStateMs(scenario.settings));
  const steps = world.trace.length;
  world.runFor(300_000);
  const later = world.trace.slice(steps).flatMap(({ effects }) => effects);
  assert.equal(later.filter(({ kind }) => kind === "spawn" || kind === "preflight").length, 0);
});

property(
  "a failing plan is spawned no more often than the retry limit allows",
  onlySuccessorsFail,
  { runs: 270 },
  (scenario) => {
    const actions = scenario.actions.filter(({ action }) => action.kind !== "hangup" && action.kind !== "request");
    const world = runScenario({ ...scenario, actions }, maxTimeToSteadyStateMs(scenario.settings));
    const forks = new Map<string, number>();
    for (const { before, after, facts, effects } of world.trace) {
      // The count starts again when another plan has been desired, or on request.
      if (!isSamePlan(desiredPlan(before), desiredPlan(after))) forks.clear();
      fc.pre(!facts.some(({ kind }) => kind === "serving_epoch_died"));
      for (const effect of effects) {
        if (effect.kind !== "spawn" || before.phase.kind !== "replacing") continue;
        if (before.phase.handoff.source === "recovery" || isSamePlan(before.phase.from.plan, effect.plan)) continue;
        const name = nameOf(effect.plan)!;
        forks.set(name, (forks.get(name) ?? 0) + 1);
      }
      // A successful handoff resets the retry count.
      for (const fact of facts) if (fact.kind === "handoff_live") forks.clear();
    }
    for (const [key, times] of forks) {
      assert.ok(times <= 1 + scenario.settings.retryLimit, `${key} was spawned ${times} times`);
    }
  },
);
