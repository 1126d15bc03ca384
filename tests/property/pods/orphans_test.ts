/**
 * Properties of `on_supervisor_death: serve`: whenever a supervisor is killed, its Envoys keep serving and the next
 * supervisor takes over.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "../check.ts";
import { type Action, atRest, Play, REST_MS, type Scenario, scenarioOf, SETTINGS, standing, unharmed } from "./play.ts";

const SERVE = { ...SETTINGS, onSupervisorDeath: "serve" as const, gracePeriodMs: 0 };

/** Kills the supervisor and starts a new one, as systemd would. Only one runs at a time. */
const kills = fc.constant<Action>({ kind: "replace" });
const events = fc.oneof(
  { weight: 4, arbitrary: kills },
  { weight: 2, arbitrary: fc.constant<Action>({ kind: "hangup", which: -1 }) },
);

/** Runs a scenario in which the Envoys of a killed supervisor keep running. */
function play(scenario: Scenario): Play {
  return new Play({ ...scenario, whenSuperseded: "exit", drain: "full_time" }, SERVE);
}

property(
  "killing and restarting the supervisor at any time causes no outage",
  scenarioOf(events, fc.constant([])),
  { runs: 500 },
  (scenario) => {
    const told = play(scenario);
    told.runFor(REST_MS);
    unharmed(told);
    assert.equal(told.gapMs, 0, told.story());
    atRest(told);
  },
);

property(
  "killing a supervisor whose new epochs never become LIVE does not affect the serving Envoy",
  scenarioOf(events, fc.uniqueArray(fc.integer({ min: 1, max: 4 }), { maxLength: 3 })),
  { runs: 300 },
  (scenario) => {
    const told = play(scenario);
    told.runFor(REST_MS);
    unharmed(told);
    assert.equal(told.gapMs, 0, told.story());
  },
);

property(
  "after supervisors and Envoys are killed at random, exactly one Envoy serves",
  scenarioOf(
    fc.oneof(
      { weight: 3, arbitrary: events },
      { weight: 1, arbitrary: fc.constant<Action>({ kind: "kill_newest" }) },
      { weight: 1, arbitrary: fc.constant<Action>({ kind: "start" }) },
    ),
    fc.constant([]),
  ),
  { runs: 500 },
  (scenario) => {
    const told = play(scenario);
    told.runFor(REST_MS);
    unharmed(told);
    if (standing(told).length > 0) {
      assert.equal(told.node.living.filter(({ accepts }) => accepts).length, 1, told.story());
    }
  },
);

property(
  "a stop after any number of kills leaves no Envoy running and no lock held",
  scenarioOf(events, fc.constant([])),
  { runs: 500 },
  (scenario) => {
    const told = play(scenario);
    for (const pod of standing(told)) pod.submit({ kind: "stop", source: "SIGTERM" });
    told.runFor(120_000);
    unharmed(told);
    for (const pod of told.pods) assert.ok(pod.isOver, told.story());
    assert.deepEqual(told.node.living.map(({ number }) => number), [], told.story());
    assert.equal(told.node.lockedBy, undefined);
  },
);
