/**
 * Safety properties of process management: which Envoys are signalled, how many run, how they are numbered and that all
 * are reaped.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { nameOf } from "./world/contents.ts";
import { property } from "./check.ts";
import { maxStopMs, maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { anyScenario, onlySuccessorsFail, runScenario, type Scenario, withSeveralEpochs } from "./world/scenario.ts";
import type { SupervisorSimulation } from "./world/world.ts";

const SETTLE_MS = 60_000;

function assertNoViolations(world: SupervisorSimulation, ...rules: string[]): void {
  assert.deepEqual(world.violations.filter(({ rule }) => rules.includes(rule)), []);
}

property(
  "running epochs have unique numbers, and only one chain serves",
  withSeveralEpochs,
  { runs: 600 },
  (scenario) => {
    assertNoViolations(runScenario(scenario, SETTLE_MS), "duplicate_epoch", "two_chains", "signal_to_no_envoy");
  },
);

property("every running timer is one that the current state allows", anyScenario, { runs: 300 }, (scenario) => {
  assertNoViolations(runScenario(scenario, SETTLE_MS), "stray_timer");
});

property(
  "the shared memory segment is never repaired while a child is starting",
  anyScenario,
  { runs: 600 },
  (scenario) => {
    assertNoViolations(runScenario(scenario, SETTLE_MS), "repair_beside_child");
  },
);

property(
  "only one child starts at a time, and epoch 0 only when no Envoy is running",
  anyScenario,
  { runs: 600 },
  (scenario) => {
    assertNoViolations(runScenario(scenario, SETTLE_MS), "two_children", "epoch_0_beside");
  },
);

property(
  "a bootstrap snapshot is never pruned while it may still be started",
  anyScenario,
  { runs: 300 },
  (scenario) => {
    assertNoViolations(runScenario(scenario, SETTLE_MS), "snapshot_gone");
  },
);

property(
  "a dead child's INITIALIZING flag is not left set while an epoch serves",
  anyScenario,
  { runs: 290 },
  (scenario) => {
    const world = runScenario(scenario, maxTimeToSteadyStateMs(scenario.settings));
    const mayFail = scenario.actions.some(({ action }) => action.kind === "repair" && !action.works);
    fc.pre(world.state.phase.kind === "serving" && !mayFail);
    assert.equal(world.envoys.hasStaleInitializingFlag, false);
  },
);

property(
  "a new epoch's number is the serving epoch's plus one, even after a failure",
  anyScenario,
  { runs: 400 },
  (scenario) => {
    for (const { after, effects } of runScenario(scenario, SETTLE_MS).trace) {
      for (const effect of effects) {
        if (effect.kind !== "spawn") continue;
        const { phase } = after;
        if (phase.kind === "replacing") assert.equal(effect.epoch, phase.from.number + 1);
        else if (phase.kind === "starting") assert.equal(effect.epoch, phase.goal.number);
        else assert.fail(`spawn in ${phase.kind}`);
      }
    }
  },
);

property("the numbers of the epochs that became LIVE have no gaps", anyScenario, { runs: 300 }, (scenario) => {
  let last: number | undefined;
  for (const { facts } of runScenario(scenario, SETTLE_MS).trace) {
    for (const fact of facts) {
      // An epoch may become LIVE and die before epochd has seen it.
      if (fact.kind === "handoff_live") last = fact.to;
      if (fact.kind !== "epoch_live") continue;
      const isNext = last === undefined ? fact.epoch === 0 : fact.epoch === last + 1;
      const isAgain = fact.epoch === 0 || fact.epoch === last;
      assert.ok(isNext || isAgain, `${fact.epoch} after ${last}`);
      last = fact.epoch;
    }
  }
});

property("a failing successor never terminates the serving epoch", onlySuccessorsFail, { runs: 600 }, (scenario) => {
  const world = runScenario(scenario, SETTLE_MS);
  for (const { liveAtMs, succeededAtMs, cause, endedAtMs, epoch, attempt } of world.envoys.all) {
    const hasServed = liveAtMs !== undefined &&
      world.trace.some(({ after: { phase } }) => phase.kind === "serving" && phase.epoch.attempt === attempt);
    if (!hasServed || succeededAtMs !== undefined || cause === undefined) continue;
    assert.equal(cause, "content", `epoch ${epoch} exited at ${endedAtMs} ms`);
  }
});

property("each exit is reported exactly once, with its attempt number", anyScenario, { runs: 400 }, (scenario) => {
  const reportCounts = new Map<number, number>();
  for (const { event, facts } of runScenario(scenario, SETTLE_MS).trace) {
    for (const fact of facts) {
      if (fact.kind === "epoch_exited") reportCounts.set(fact.attempt, (reportCounts.get(fact.attempt) ?? 0) + 1);
    }
    if (event.kind === "child_exited") assert.equal(reportCounts.get(event.attempt), 1, `attempt ${event.attempt}`);
  }
  for (const [attempt, times] of reportCounts) assert.equal(times, 1, `attempt ${attempt}`);
});

function runThenStop(scenario: Scenario): SupervisorSimulation {
  const world = runScenario(scenario, 0);
  world.requestStop();
  world.runFor(maxStopMs(scenario.settings));
  return world;
}

property("no Envoy is still running when the service has exited", anyScenario, { runs: 600 }, (scenario) => {
  const world = runThenStop(scenario);
  fc.pre(world.hasEnded);
  const ended = world.trace.find(({ after }) => after.phase.kind === "ended");
  assert.deepEqual([...ended?.living ?? []], []);
});

property(
  "a bootstrap and binary that preflight refused are never spawned",
  anyScenario,
  { runs: 300 },
  (scenario) => {
    const world = runScenario(scenario, SETTLE_MS);
    // A start does not validate, because Envoy itself does.
    for (const { effects } of world.trace.filter(({ before }) => before.phase.kind === "replacing")) {
      for (const effect of effects) {
        if (effect.kind !== "spawn") continue;
        assert.ok(!["refused", "unreadable"].includes(world.disk.behaviourOf(effect.plan)), nameOf(effect.plan));
      }
    }
  },
);
