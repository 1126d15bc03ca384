/**
 * Properties of recovery: a valid change is applied after any earlier failures, and a refused one is not retried
 * forever.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { maxTimeToSteadyStateMs } from "./world/time_limits.ts";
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
  return phase.kind === "serving" ? phase.epoch.plan.key : undefined;
}

function runScenarioThenApplyValidChange(scenario: Scenario): SupervisorSimulation {
  const world = runScenario(scenario, 0);
  clearFaults(world);
  world.editFile("binary", "x-good", "good");
  world.editFile("bootstrap", "b-good", "good");
  world.runFor(maxTimeToSteadyStateMs(scenario.settings));
  return world;
}

function abortedPlanKeys({ trace, envoys }: SupervisorSimulation): ReadonlySet<string> {
  const aborts = trace.flatMap(({ effects }) => effects.filter((effect) => effect.kind === "abort"));
  return new Set(aborts.map(({ attempt }) => envoys.findByAttemptId(attempt)!.plan.key));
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
    const isRolledBack = Object.values(world.state.rolledBack).some(({ digest }) => digest.endsWith("-good"));
    fc.pre(!world.hasEnded && !isRolledBack);
    assert.equal(servingBootstrapAndBinaryKey(world), "b-good+x-good");
  },
);

property(
  "the last observed bootstrap and binary end up running, rolled back, refused or aborted",
  scenarioWithoutStops,
  { runs: 400 },
  (scenario) => {
    const world = runScenario(scenario, 0);
    clearFaults(world);
    world.runFor(maxTimeToSteadyStateMs(scenario.settings));
    const { phase, seen, refused, rolledBack } = world.state;
    fc.pre(phase.kind === "serving" && seen.bootstrap?.kind === "usable" && seen.binary?.kind === "usable");
    const { plan } = phase.epoch;
    const wanted = {
      bootstrapDigest: rolledBack.bootstrap?.digest === seen.bootstrap.digest
        ? plan.bootstrapDigest
        : seen.bootstrap.digest,
      binaryDigest: rolledBack.binary?.digest === seen.binary.digest ? plan.binaryDigest : seen.binary.digest,
    };
    const runs = plan.bootstrapDigest === wanted.bootstrapDigest && plan.binaryDigest === wanted.binaryDigest;
    const wasRefused = refused.some((r) =>
      r.bootstrapDigest === undefined ||
      (r.bootstrapDigest === wanted.bootstrapDigest && r.binaryDigest === wanted.binaryDigest)
    );
    const wasAborted = abortedPlanKeys(world).has(`${wanted.bootstrapDigest}+${wanted.binaryDigest}`);
    assert.ok(runs || wasRefused || wasAborted, `running ${plan.key}, but last observed ${JSON.stringify(wanted)}`);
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
    for (const { before, facts, effects } of world.trace) {
      fc.pre(!facts.some(({ kind }) => kind === "serving_epoch_died"));
      for (const effect of effects) {
        if (effect.kind !== "spawn" || before.phase.kind !== "replacing") continue;
        if (before.phase.handoff.source === "recovery" || before.phase.from.plan.key === effect.plan.key) continue;
        forks.set(effect.plan.key, (forks.get(effect.plan.key) ?? 0) + 1);
      }
      // A successful handoff resets the retry count.
      for (const fact of facts) if (fact.kind === "handoff_live") forks.clear();
    }
    const aborted = abortedPlanKeys(world);
    // A push is tried even if an earlier handoff has already read its binary and failed.
    const pushes = actions.some(({ action }) => action.kind === "push") ? 1 : 0;
    for (const [key, times] of forks) {
      // An abort does not blame the content, so each change of a watched file may try it again.
      const limit = 1 + scenario.settings.retryLimit + pushes + (aborted.has(key) ? actions.length : 0);
      assert.ok(times <= limit, `${key} was spawned ${times} times`);
    }
  },
);
