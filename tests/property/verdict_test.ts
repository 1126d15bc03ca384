/**
 * Properties of traffic verdicts: an epoch that serves badly is rolled back if possible, and each verdict is reported
 * once.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { ADMIN_TIMEOUT_MS, maxDrainMs, maxHandoffMs, maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { property } from "./check.ts";
import { runScenario, type Scenario, verdictScenario } from "./world/scenario.ts";
import { pendingRollback } from "../../lib/core/probation/judgement.ts";
import type { Fact } from "../../lib/core/model/fact.ts";
import type { Behaviour } from "./world/envoys.ts";
import { SupervisorSimulation } from "./world/world.ts";

function rested(scenario: Scenario): SupervisorSimulation {
  const world = runScenario(scenario, 0);
  world.responder.controlPlane = "connected";
  world.repairWorks = true;
  for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
  world.runFor(maxTimeToSteadyStateMs(scenario.settings) + 2 * (scenario.settings.verdict?.windowMs ?? 0));
  return world;
}

property("verdicts: whatever happens, no rule of Envoy's is broken", verdictScenario, { runs: 150 }, (scenario) => {
  assert.deepEqual(rested(scenario).violations, []);
});

property(
  "verdicts: an epoch with a bad one goes, where something else is known",
  verdictScenario,
  { runs: 80 },
  (scenario) => {
    const { phase, verdict } = rested(scenario).state;
    fc.pre(phase.kind === "serving" && phase.health.kind === "answering" && verdict?.step.kind === "over");
    const isBad = verdict.step.verdict.outcome === "bad" && verdict.plan.key === phase.epoch.plan.key;
    if (isBad) assert.equal(verdict.back, undefined, verdict.step.verdict.why);
  },
);

property(
  "verdicts: each handoff that is to have one has one, and one alone",
  verdictScenario,
  { runs: 60 },
  (scenario) => {
    const facts = rested(scenario).trace.flatMap(({ facts }) => facts);
    const due = facts.flatMap((fact) =>
      fact.kind === "handoff_live" && fact.verdictInMs !== undefined ? [fact.handoff] : []
    );
    const told = facts.flatMap((fact) => fact.kind === "epoch_judged" ? [fact.handoff] : []);
    assert.deepEqual(told, due);
  },
);

property("a rollback does not wait for draining epochs", verdictScenario, { runs: 60 }, (scenario) => {
  for (const { after, event } of runScenario(scenario, 60_000).trace) {
    const isDue = event.atMs >= (pendingRollback(after)?.notBeforeMs ?? Infinity);
    const isHealthy = after.phase.kind === "serving" && after.phase.health.kind === "answering";
    assert.ok(!isDue || !isHealthy, `the rollback has not begun at ${event.atMs} ms`);
  }
});

/** An epoch that behaves so follows a good one; when that was LIVE and ended, and what was said when. */
function judgedBeside({ seed, settings, traffic }: Scenario, behaviour: Behaviour) {
  const world = new SupervisorSimulation(settings, seed);
  Object.assign(world.envoys, traffic);
  // Between any two answers: no counter of an epoch beside a parent can be told from what that one has counted.
  world.responder.flushMs = 100;
  world.runFor(30_000);
  world.editFile("bootstrap", "b1", behaviour);
  world.runFor(maxHandoffMs(settings) + maxDrainMs(settings) + 2 * (settings.verdict?.windowMs ?? 0));
  const said = world.trace.flatMap(({ event: { atMs }, facts }) => facts.map((fact) => ({ atMs, fact })));
  const find = (kind: Fact["kind"]) => said.find(({ fact }) => fact.kind === kind)!;
  const judged = find("epoch_judged");
  assert.ok(judged.fact.kind === "epoch_judged");
  assert.equal(judged.fact.outcome, "bad", judged.fact.why);
  return { liveAtMs: find("handoff_live").atMs, doneAtMs: find("handoff_done").atMs, judgedAtMs: judged.atMs };
}

property(
  "verdicts: a bad epoch has one, however often statistics are flushed",
  verdictScenario,
  { runs: 60 },
  (scenario) => {
    const { doneAtMs, judgedAtMs } = judgedBeside(scenario, "serves_badly");
    const timeoutMs = scenario.settings.verdict!.windowMs + ADMIN_TIMEOUT_MS;
    assert.ok(judgedAtMs <= doneAtMs + timeoutMs, `${judgedAtMs - doneAtMs} ms after its parent`);
  },
);

property(
  "verdicts: a slow epoch has one after a window, whatever its parent does",
  verdictScenario,
  { runs: 60 },
  (scenario) => {
    const verdict = { ...scenario.settings.verdict!, slowRequestMs: 250 };
    const settings = { ...scenario.settings, verdict };
    const { liveAtMs, judgedAtMs } = judgedBeside({ ...scenario, settings }, "serves_slowly");
    assert.ok(judgedAtMs <= liveAtMs + verdict.windowMs + ADMIN_TIMEOUT_MS, `${judgedAtMs - liveAtMs} ms after LIVE`);
  },
);
