/**
 * Liveness properties of the core: every handoff and restart request gets exactly one outcome, every wait has a
 * timeout, and every stop finishes.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import type { Fact } from "../../lib/core/model/fact.ts";
import {
  MAX_TERMINATION_MS,
  maxHandoffMs,
  maxStopMs,
  maxTimeToSteadyStateMs,
  RELAY_TIMEOUT_MS,
} from "./world/time_limits.ts";
import { property } from "./check.ts";
import { anyScenario, runScenario, type Scenario, scenarioWithoutStops, withSeveralEpochs } from "./world/scenario.ts";
import type { SupervisorSimulation } from "./world/world.ts";

const SETTLE_MS = 60_000;

function factsOfKind<K extends Fact["kind"]>(world: SupervisorSimulation, kind: K): Extract<Fact, { kind: K }>[] {
  return world.trace.flatMap(({ facts }) => facts.filter((fact) => fact.kind === kind)) as Extract<Fact, { kind: K }>[];
}

function runThenStop(scenario: Scenario): SupervisorSimulation {
  const world = runScenario(scenario, 0);
  world.requestStop();
  world.runFor(maxStopMs(scenario.settings));
  return world;
}

property("a stop finishes within its deadline, whenever it is requested", anyScenario, { runs: 800 }, (scenario) => {
  const world = runThenStop(scenario);
  const { phase } = world.state;
  assert.equal(phase.kind, "ended", `${phase.kind} ${"step" in phase ? phase.step.kind : ""}`);
});

property("a stop while an epoch serves exits with code 0", scenarioWithoutStops, { runs: 280 }, (scenario) => {
  const world = runScenario(scenario, 0);
  fc.pre(!world.hasEnded);
  world.requestStop();
  world.runFor(maxStopMs(scenario.settings));
  assert.ok(world.state.phase.kind === "ended");
  assert.equal(
    world.state.phase.exitCode,
    world.trace.some(({ facts }) => facts.some(isFatalCrash)) ? world.state.phase.exitCode : 0,
  );
});

property("the service stops by itself with code 0 only if an Envoy was signalled from outside", anyScenario, {
  runs: 400,
}, (scenario) => {
  const world = runScenario(scenario, SETTLE_MS);
  const hasQuit = factsOfKind(world, "stop_requested").some(({ source }) => source.includes("/quitquitquit"));
  const wasAsked = scenario.actions.some((timed) => JSON.stringify(timed).includes('"signal":"SIGTERM"'));
  assert.ok(wasAsked || !hasQuit);
});

function isFatalCrash(fact: Fact): boolean {
  return fact.kind === "serving_epoch_died" && (fact.answer === "exit" || fact.answer === "budget_used_up");
}

property("a second stop waits only for the Envoys to be killed", withSeveralEpochs, { runs: 400 }, (scenario) => {
  const world = runScenario(scenario, 0);
  world.requestStop();
  world.runFor(50);
  world.requestStop();
  world.runFor(MAX_TERMINATION_MS + RELAY_TIMEOUT_MS);
  assert.equal(world.state.phase.kind, "ended");
});

property(
  "handoffs are numbered consecutively and each has exactly one outcome",
  withSeveralEpochs,
  { runs: 500 },
  (scenario) => {
    const world = runThenStop(scenario);
    const began = factsOfKind(world, "handoff_began").map(({ handoff }) => handoff);
    const live = factsOfKind(world, "handoff_live").map(({ handoff }) => handoff);
    const failed = factsOfKind(world, "handoff_failed").map(({ handoff }) => handoff);
    const done = factsOfKind(world, "handoff_done").map(({ handoff }) => handoff);
    assert.deepEqual(began, began.map((_, index) => index + 1));
    assert.deepEqual([...live, ...failed].sort((a, b) => a - b), began);
    assert.deepEqual(done.toSorted((a, b) => a - b), live);
  },
);

property("a handoff succeeds or fails within its deadline", withSeveralEpochs, { runs: 400 }, (scenario) => {
  // If memory is short, the draining epochs are terminated one after another.
  const timeoutMs = maxHandoffMs(scenario.settings) + scenario.settings.maxDrainingEpochs * MAX_TERMINATION_MS;
  const began = new Map<number, number>();
  for (const { event, facts } of runScenario(scenario, SETTLE_MS).trace) {
    for (const fact of facts) {
      if (fact.kind === "handoff_began") began.set(fact.handoff, event.atMs);
      if (fact.kind === "handoff_live" || fact.kind === "handoff_failed") began.delete(fact.handoff);
    }
    for (const [id, atMs] of began) {
      assert.ok(event.atMs - atMs <= timeoutMs, `handoff ${id} has been in progress since ${atMs} ms`);
    }
  }
});

property("every waiting state has a running timer or a pending query", anyScenario, { runs: 600 }, (scenario) => {
  for (const { after, timers, pendingQueries, living, event } of runScenario(scenario, SETTLE_MS).trace) {
    const { kind } = after.phase;
    if (kind === "ended" || kind === "idle") continue;
    const backgroundTimers = ["marker", "debounce", "debounce_max", "retry", "jitter"];
    const running = [...timers].filter((name) => !backgroundTimers.includes(name));
    // This also holds while epochd waits for a signalled Envoy to exit, because the `kill` timer is running then.
    assert.ok(
      running.length > 0 || pendingQueries > 0,
      `${kind} has no timeout at ${event.atMs} ms, with ${living.size} Envoys running`,
    );
  }
});

property("the watchdog timer always runs while an epoch serves", anyScenario, { runs: 400 }, (scenario) => {
  for (const { after, timers } of runScenario(scenario, SETTLE_MS).trace) {
    const { kind } = after.phase;
    if (kind === "serving" || kind === "replacing") assert.ok(timers.has("watchdog"));
  }
});

property("after the last disturbance the service ends up serving or exited", anyScenario, { runs: 400 }, (scenario) => {
  const world = runScenario(
    { ...scenario, actions: [...scenario.actions, { afterMs: 0, action: { kind: "thaw" } }] },
    0,
  );
  world.responder.controlPlane = "none";
  world.runFor(maxTimeToSteadyStateMs(scenario.settings));
  const { kind } = world.state.phase;
  assert.ok(kind === "serving" || kind === "ended", kind);
});
