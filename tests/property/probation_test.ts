/**
 * Properties of the probation, of automatic and manual rollbacks, and of the last good plan.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { isAdminSilent } from "../../lib/core/envoys/health.ts";
import { listOverrides } from "../../lib/core/desired/selection.ts";
import { FILE_INPUTS, isSamePlan } from "../../lib/core/model/inputs.ts";
import type { State } from "../../lib/core/model/state.ts";
import { BACKOFF_MAX_MS } from "../../lib/core/model/timing.ts";
import { currentServingEpoch } from "../../lib/core/envoys/running.ts";
import { nameOf } from "./world/contents.ts";
import { property } from "./check.ts";
import { probationScenario, runScenario, type Scenario } from "./world/scenario.ts";
import { maxHandoffMs, maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { SupervisorSimulation, type TraceStep } from "./world/world.ts";

function runUntilSteady(scenario: Scenario): SupervisorSimulation {
  const { settings } = scenario;
  const world = runScenario(scenario, 0);
  world.responder.controlPlane = "connected";
  world.repairWorks = true;
  for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
  world.runFor(maxTimeToSteadyStateMs(settings) + 3 * settings.probationMs + BACKOFF_MAX_MS);
  return world;
}

/** Registers a property of the trace of a scenario whose changes often fail their probation. */
function traceProperty(name: string, holds: (trace: readonly TraceStep[], scenario: Scenario) => void): void {
  property(name, probationScenario, { runs: 150 }, (scenario) => holds(runScenario(scenario, 20_000).trace, scenario));
}

function isUnfinished({ probation }: State): boolean {
  return probation !== undefined && probation.step.kind !== "ended";
}

function findResult({ facts }: TraceStep) {
  return facts.findLast((fact) => fact.kind === "probation_ended");
}

property(
  "rollbacks break no rule of hot restart, and find their snapshot and binary",
  probationScenario,
  { runs: 150 },
  (scenario) => {
    assert.deepEqual(runScenario(scenario, 40_000, false).violations, []);
  },
);

property("every probation ends exactly once, and nothing is left waiting", probationScenario, { runs: 80 }, (one) => {
  const { trace, state } = runUntilSteady(one);
  const facts = trace.flatMap(({ facts }) => facts);
  const begun = facts.flatMap((fact) => fact.kind === "handoff_live" && fact.probationMs ? fact.handoff : []);
  const ended = facts.flatMap((fact) => fact.kind === "probation_ended" ? fact.handoff ?? [] : []);
  assert.deepEqual(ended, begun);
  // A rollback that cannot start stays due.
  assert.ok(
    !isUnfinished(state) || state.failure !== undefined,
    `the probation is still ${state.probation?.step.kind}`,
  );
  if (state.phase.kind === "serving") {
    assert.deepEqual([state.requests, state.queued, state.debouncing], [[], undefined, undefined]);
  }
});

traceProperty("a running probation has its timer", (trace) => {
  for (const { after: { probation }, timers, event } of trace) {
    assert.ok(probation?.step.kind !== "running" || timers.has("probation"), `no timer at ${event.atMs} ms`);
  }
});

traceProperty("a rollback waits only for its backoff, another handoff or a silent admin", (trace) => {
  for (const { after, event } of trace) {
    const { probation, phase } = after;
    if (probation?.step.kind !== "rolling_back" || phase.kind !== "serving" || isAdminSilent(after, phase.epoch)) {
      continue;
    }
    assert.ok(after.failure !== undefined, `the rollback has not begun at ${event.atMs} ms`);
  }
});

traceProperty("the last good plan changes only when a probation lasts its full time, or on request", (trace) => {
  for (const step of trace) {
    const { before, after, event } = step;
    if (before.lastGood === undefined || isSamePlan(before.lastGood, after.lastGood)) continue;
    if (step.facts.some(({ kind }) => kind === "request_fulfilled")) continue;
    if (step.facts.some((fact) => fact.kind === "handoff_live" && fact.probationMs === undefined)) {
      assert.ok(step.facts.some((fact) => fact.kind === "handoff_live" && fact.requests.length > 0));
      continue;
    }
    assert.ok(before.probation?.step.kind === "running" && event.atMs >= before.probation.step.endsAtMs);
    assert.notEqual(findResult(step)?.outcome, "failed");
    assert.ok(isSamePlan(after.lastGood, before.probation.plan));
  }
});

traceProperty("the serving plan is the last good one, or that of the newest probation", (trace) => {
  for (const { after, event } of trace) {
    const plan = currentServingEpoch(after)?.plan;
    const isKnown = [after.lastGood, after.probation?.plan].some((one) => isSamePlan(one, plan));
    assert.ok(plan === undefined || isKnown, `${nameOf(plan)} at ${event.atMs} ms`);
  }
});

traceProperty("a failed probation is rolled back exactly when `rollback_on` says so", (trace, { settings }) => {
  for (const step of trace) {
    const [result, { probation, lastGood }] = [findResult(step), step.before];
    if (result?.outcome !== "failed" || result.why === "rolled back on request") continue;
    if (probation?.step.kind !== "running") continue;
    const { binary } = probation.plan;
    const isPushed = listOverrides(step.before.overrides.binary).some(({ kind, use }) =>
      kind === "push" && use === binary
    );
    const isWanted = /^epoch \d+ died/.test(result.why)
      ? settings.rollbackOn !== "never" || (isPushed && binary !== lastGood?.binary)
      : settings.rollbackOn === "errors";
    assert.equal(result.isRolledBack ?? false, isWanted && !isSamePlan(probation.plan, lastGood), result.why);
  }
});

traceProperty("a rolled-back file is not applied again until it changes or the user asks", (trace) => {
  for (const name of FILE_INPUTS) {
    let blocked: string | undefined;
    for (const { event, after, effects, facts } of trace) {
      const [content, override] = [after.observed[name], after.overrides[name]];
      const hasChanged = content?.kind === "usable" && content.digest !== blocked;
      const isRequested = event.kind === "request" && (event.request.force || event.request.kind === "rollback");
      if (hasChanged || isRequested) blocked = undefined;
      const hasFailed = facts.some((fact) => fact.kind === "probation_ended" && fact.isRolledBack);
      if (hasFailed && override?.kind === "rollback") blocked = override.accepted;
      // If the rollback cannot start either, the failed plan is better than none.
      if (after.phase.kind !== "replacing" || after.phase.handoff.source === "recovery") continue;
      const spawned = effects.flatMap((one) => one.kind === "spawn" ? one.plan[name] : []);
      assert.ok(!spawned.includes(blocked!), `${blocked} was spawned at ${event.atMs} ms`);
    }
  }
});

property("a total outage is rolled back within seconds of the commit", probationScenario, { runs: 40 }, (scenario) => {
  const settings = { ...scenario.settings, rollbackOn: "errors", probationMs: 60_000 } as const;
  const world = new SupervisorSimulation(settings, scenario.seed);
  Object.assign(world.envoys, scenario.traffic);
  world.runFor(30_000);
  world.editFile("bootstrap", "b1", "serves_badly");
  world.runFor(2 * maxHandoffMs(settings));
  const commit = world.trace.find(({ facts }) => facts.some(({ kind }) => kind === "handoff_live"));
  fc.pre(commit !== undefined);
  const failure = world.trace.find((step) => findResult(step)?.isRolledBack);
  // The simulation delays some admin responses by up to a second.
  assert.ok(failure !== undefined && failure.event.atMs - commit.event.atMs <= 4_000);
  assert.equal(currentServingEpoch(world.state)?.plan.bootstrap, "b0");
});
