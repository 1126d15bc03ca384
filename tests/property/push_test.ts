/**
 * Properties of pushed Envoy binaries under arbitrary failures.
 *
 * @module
 */

import assert from "node:assert/strict";
import { restBoundMs } from "./world/bounds.ts";
import { property } from "./check.ts";
import { play, pushing } from "./world/scenario.ts";

property(
  "the binary store's link ends up at the running binary, and a rolled-back binary is never restarted",
  pushing,
  {
    runs: 400,
  },
  (scenario) => {
    const world = play(scenario, 0, false);
    world.answers.controlPlane = "connected";
    for (const envoy of world.envoys.living) world.envoys.thaw(envoy);
    world.runFor(restBoundMs(scenario.settings) + scenario.settings.binaryTrialMs);
    assert.deepEqual(world.broken.filter(({ rule }) => rule === "undone_started"), []);
    const { contents, state: { phase, switched } } = world;
    if (phase.kind !== "serving") return;
    assert.equal(switched, undefined);
    assert.equal(contents.now.binary.digest, phase.epoch.plan.binaryDigest);
  },
);
