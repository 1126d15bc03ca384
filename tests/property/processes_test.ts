/**
 * Safety properties of process management: which Envoys are signalled, how many run, how they are numbered and that all
 * are reaped.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "./check.ts";
import { maxStopMs, maxTimeToSteadyStateMs } from "./world/time_limits.ts";
import { anyScenario, onlySuccessorsFail, runScenario, type Scenario } from "./world/scenario.ts";
import type { SupervisorSimulation } from "./world/world.ts";

const SETTLE_MS = 60_000;

function assertNoViolations(world: SupervisorSimulation, ...rules: string[]): void {
  assert.deepEqual(world.violations.filter(({ rule }) => rules.includes(rule)), []);
}

property("an epoch with a running successor is never signalled", anyScenario, { runs: 600 }, (scenario) => {
  assertNoViolations(runScenario(scenario, SETTLE_MS), "signalled_with_successor", "signal_to_no_envoy");
});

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

property("at most two Envoys run at once, or three if min_gap allows it", anyScenario, { runs: 400 }, (scenario) => {
  const world = runScenario(scenario, SETTLE_MS);
  const limit = scenario.settings.minGapMs === "parent_shutdown_time" ? 2 : 3;
  for (const { living, event } of world.trace) {
    // A stopped or deadlocked Envoy ignores its child's terminate request, so it remains until epochd kills it on a
    // timeout.
    const isFrozen = world.envoys.all.some((envoy) => living.has(envoy.attempt) && envoy.frozeAtMs !== undefined);
    if (!isFrozen) assert.ok(living.size <= limit, `${living.size} Envoys are running at ${event.atMs} ms`);
  }
});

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
  const stops = world.trace.filter(({ facts }) =>
    facts.some(({ kind }) => kind === "stop_requested" || kind === "serving_epoch_died")
  );
  const untilMs = stops[0]?.event.atMs ?? Infinity;
  const mayDie = scenario.actions.some(({ action }) =>
    action.kind === "edit" && action.behaviour === "dies_after_live"
  );
  const served = new Set(
    world.trace.flatMap(({ after: { phase } }) => phase.kind === "serving" ? phase.epoch.attempt : []),
  );
  // Predecessors that epochd may terminate early: those without connections, and those whose drain the user finished.
  const emptied = new Set(
    world.trace.filter(({ facts }) =>
      facts.some(({ kind }) => kind === "predecessor_empty" || kind === "drain_finished")
    )
      .flatMap(({ effects }) => effects.flatMap((effect) => effect.kind === "signal" ? [effect.attempt] : [])),
  );
  for (const { attempt, cause, endedAtMs = 0, epoch } of world.envoys.all) {
    if (!served.has(attempt) || endedAtMs >= untilMs || cause === undefined || emptied.has(attempt)) continue;
    assert.ok(
      cause === "protocol" || cause === "content" || (cause === "orphaned" && mayDie),
      `epoch ${epoch} exited at ${endedAtMs} ms, cause: ${cause}`,
    );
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
    const refused = new Set<string>();
    for (const { event, effects } of runScenario(scenario, SETTLE_MS).trace) {
      if (event.kind === "preflight_refused" && event.checkedDigests) {
        refused.add(`${event.checkedDigests.bootstrapDigest}+${event.checkedDigests.binaryDigest}`);
      }
      for (const effect of effects) {
        if (effect.kind === "spawn") assert.equal(refused.has(effect.plan.key), false, effect.plan.key);
      }
    }
  },
);

property(
  "during a graceful stop, the serving epoch is not signalled before its predecessor has exited",
  anyScenario,
  { runs: 270 },
  (scenario) => {
    // Always drain, because `on_stop: end` terminates draining epochs too.
    const settings = { ...scenario.settings, onStop: "drain" as const };
    for (const { before, effects, event } of runThenStop({ ...scenario, settings }).trace) {
      const { phase } = before;
      if (phase.kind !== "stopping" || phase.times !== 1 || event.kind === "stop") continue;
      const { newest } = phase;
      const { predecessor } = before.envoys;
      // epochd may signal the serving Envoy in the same transition that handles the exit of its draining parent.
      const isReaped = event.kind === "child_exited" && event.attempt === predecessor?.epoch.attempt;
      if (newest === undefined || predecessor === undefined || isReaped) continue;
      assert.ok(!effects.some((effect) => effect.kind === "signal" && effect.attempt === newest.attempt));
    }
  },
);
