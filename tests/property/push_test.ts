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
  "the binary store's link ends up at the running binary, and a rolled-back binary is never restarted",
  pushScenario,
  {
    runs: 360,
  },
  (scenario) => {
    const world = runScenario(scenario, 0, false);
    world.responder.controlPlane = "connected";
    for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
    world.runFor(maxTimeToSteadyStateMs(scenario.settings) + scenario.settings.probationMs);
    assert.deepEqual(world.violations.filter(({ rule }) => rule === "undone_started"), []);
    const { contents, state: { phase, switched, probation } } = world;
    fc.pre(phase.kind === "serving");
    assert.equal(switched, undefined);
    // A push whose successor loses its parent is undone, but that successor still serves, because nothing else does.
    fc.pre(probation === undefined || probation.handoff !== undefined);
    assert.equal(contents.current.binary.digest, phase.epoch.plan.binaryDigest);
  },
);
