/**
 * Properties of the probation, of automatic and manual rollbacks, and of the last good plan.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { isAdminSilent } from "../../lib/core/envoys/health.ts";
import { digestInPlan } from "../../lib/core/model/epoch.ts";
import type { WatchedFile } from "../../lib/core/model/event.ts";
import type { State } from "../../lib/core/model/state.ts";
import { BACKOFF_MAX_MS, ROLLBACK_TRIES } from "../../lib/core/model/timing.ts";
import { currentServingEpoch } from "../../lib/core/envoys/running.ts";
import { property } from "./check.ts";
import { probationScenario, runScenario, type Scenario } from "./world/scenario.ts";
import { maxHandoffMs, maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { SupervisorSimulation, type TraceStep } from "./world/world.ts";

const SUBJECTS: readonly WatchedFile[] = ["bootstrap", "binary"];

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
    // A handoff that has read a pushed binary before its probation failed still starts it, and is then rolled back.
    const { violations } = runScenario(scenario, 40_000, false);
    assert.deepEqual(violations.filter(({ rule }) => rule !== "undone_started"), []);
  },
);

property("every probation ends exactly once, and nothing is left waiting", probationScenario, { runs: 80 }, (one) => {
  const { trace, state } = runUntilSteady(one);
  const facts = trace.flatMap(({ facts }) => facts);
  const begun = facts.flatMap((fact) => fact.kind === "handoff_live" && fact.probationMs ? fact.handoff : []);
  const ended = facts.flatMap((fact) => fact.kind === "probation_ended" ? fact.handoff ?? [] : []);
  assert.deepEqual(ended, begun);
  assert.ok(!isUnfinished(state), `the probation is still ${state.probation?.step.kind}`);
  if (state.phase.kind !== "serving") return;
  assert.deepEqual([state.switched, state.pending, state.debouncing], [undefined, undefined, undefined]);
});

traceProperty("a running probation has its timer, and so has a rollback that backs off", (trace) => {
  for (const { after: { probation }, timers, event } of trace) {
    const step = probation?.step;
    const needsTimer = step?.kind === "running" || (step?.kind === "rolling_back" && event.atMs < step.notBeforeMs);
    assert.ok(!needsTimer || timers.has("probation"), `no timer at ${event.atMs} ms`);
  }
});

traceProperty("a rollback waits only for its backoff, another handoff or a silent admin", (trace) => {
  for (const { after, event } of trace) {
    const { probation, phase } = after;
    if (probation?.step.kind !== "rolling_back" || phase.kind !== "serving" || isAdminSilent(after, phase.epoch)) {
      continue;
    }
    assert.ok(event.atMs < probation.step.notBeforeMs, `the rollback has not begun at ${event.atMs} ms`);
    assert.ok(probation.step.tries < ROLLBACK_TRIES);
  }
});

traceProperty("the last good plan changes only when a probation lasts its full time, or on request", (trace) => {
  for (const step of trace) {
    const { before, after, event } = step;
    if (before.lastGood === undefined || before.lastGood.key === after.lastGood?.key) continue;
    if (step.facts.some((fact) => fact.kind === "handoff_live" && fact.probationMs === undefined)) {
      assert.ok(step.facts.some((fact) => fact.kind === "handoff_live" && fact.requests.length > 0));
      continue;
    }
    assert.ok(before.probation?.step.kind === "running" && event.atMs >= before.probation.step.endsAtMs);
    assert.notEqual(findResult(step)?.outcome, "failed");
    assert.equal(after.lastGood?.key, before.probation.plan.key);
  }
});

traceProperty("the serving plan is the last good one, or that of the newest probation", (trace) => {
  for (const { after, event } of trace) {
    const key = currentServingEpoch(after)?.plan.key;
    assert.ok([undefined, after.lastGood?.key, after.probation?.plan.key].includes(key), `${key} at ${event.atMs} ms`);
  }
});

traceProperty("a failed probation is rolled back exactly when `rollback_on` says so", (trace, { settings }) => {
  for (const step of trace) {
    const [result, { probation, lastGood }] = [findResult(step), step.before];
    if (result?.outcome !== "failed" || result.why === "rolled back on request") continue;
    if (probation?.step.kind !== "running") continue;
    const { key, isBinaryStored = false, binaryDigest } = probation!.plan;
    const isWanted = /^epoch \d+ died/.test(result.why)
      ? settings.rollbackOn !== "never" || (isBinaryStored && binaryDigest !== lastGood?.binaryDigest)
      : settings.rollbackOn === "errors";
    assert.equal(result.isRolledBack ?? false, isWanted && key !== lastGood?.key, result.why);
  }
});

traceProperty("a rolled-back file is not applied again until it changes or the user asks", (trace) => {
  for (const subject of SUBJECTS) {
    let blocked: { readonly digest: string; readonly afterHandoff: number } | undefined;
    for (const { event, before, after, effects } of trace) {
      const content = after.seen[subject];
      const hasChanged = content?.kind === "usable" && content.digest !== blocked?.digest;
      const isRequested = event.kind === "trigger" && !event.trigger.isSettingsChange;
      // A handoff that began before the failure has read the file already. It gets a probation of its own.
      const { probation, phase } = after;
      const isOnProbation = probation?.step.kind === "running" &&
        digestInPlan(probation.plan, subject) === blocked?.digest;
      if (hasChanged || isRequested || isOnProbation) blocked = undefined;
      const file = after.rolledBack[subject];
      if (file !== undefined && file !== before.rolledBack[subject]) {
        blocked = { digest: file.digest, afterHandoff: before.handoffs };
      }
      if (blocked === undefined || phase.kind !== "replacing" || phase.handoff.id <= blocked.afterHandoff) continue;
      if (phase.handoff.source === "rollback") blocked = undefined;
      else if (phase.handoff.source !== "recovery") {
        const spawned = effects.flatMap((one) => one.kind === "spawn" ? digestInPlan(one.plan, subject) : []);
        assert.ok(!spawned.includes(blocked.digest), `${blocked.digest} was spawned at ${event.atMs} ms`);
      }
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
  assert.equal(currentServingEpoch(world.state)?.plan.bootstrapDigest, "b0");
});
