/**
 * Properties of cross-pod handoffs on a simulated node: one Envoy keeps serving, and no supervisor harms another's
 * Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "../check.ts";
import { atRest, peaceful, Play, REST_MS, scenarioOf, SETTINGS, standing, unharmed, violent } from "./play.ts";

property(
  "pods that start at any time cause no outage, and one ends up serving and Ready",
  scenarioOf(peaceful, fc.constant([])),
  { runs: 300 },
  (scenario) => {
    const play = new Play(scenario);
    play.runFor(REST_MS);
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
    atRest(play);
  },
);

property(
  "pods that never become LIVE do not disturb the serving pod",
  scenarioOf(peaceful, fc.uniqueArray(fc.integer({ min: 1, max: 4 }), { maxLength: 3 })),
  { runs: 200 },
  (scenario) => {
    const play = new Play(scenario);
    play.runFor(REST_MS);
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
  },
);

property(
  "after pods are stopped and killed at random, one ends up serving and Ready",
  scenarioOf(violent, fc.uniqueArray(fc.integer({ min: 1, max: 4 }), { maxLength: 1 })),
  { runs: 500 },
  (scenario) => {
    const play = new Play(scenario);
    play.runFor(REST_MS);
    unharmed(play);
    atRest(play);
  },
);

property(
  "stopping all pods leaves no Envoy running and no lock held",
  scenarioOf(violent, fc.constant([])),
  {
    runs: 300,
  },
  (scenario) => {
    const play = new Play(scenario);
    for (const pod of standing(play)) pod.submit({ kind: "stop", source: "SIGTERM" });
    play.runFor(120_000);
    unharmed(play);
    for (const pod of play.pods) assert.ok(pod.isOver, play.story());
    assert.deepEqual(play.node.living.map(({ number }) => number), [], play.story());
    assert.equal(play.node.lockedBy, undefined);
  },
);

property(
  "with drain: until_empty, each replaced pod's Envoy exits early without an outage",
  fc.nat(),
  { runs: 200 },
  (seed) => {
    const scenario = { seed, whenSuperseded: "wait", drain: "until_empty", stuck: [], actions: [] } as const;
    const play = new Play(scenario, { ...SETTINGS, parentShutdownTimeMs: 600_000, gracePeriodMs: 0 });
    for (const epoch of [0, 1, 2]) {
      if (epoch > 0) play.start();
      play.runFor(20_000);
      assert.deepEqual(play.node.living.map(({ number }) => number), [epoch], play.story());
    }
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
  },
);

property(
  "toggling the drain setting during cross-pod handoffs causes no outage",
  fc.nat(),
  { runs: 200 },
  (seed) => {
    const scenario = { seed, whenSuperseded: "wait", drain: "until_empty", stuck: [], actions: [] } as const;
    const play = new Play(scenario, { ...SETTINGS, parentShutdownTimeMs: 30_000, gracePeriodMs: 0 });
    for (let change = 0; change < 400; change++) {
      if (change % 100 === 99) play.start();
      const drain = change % 2 === 0 ? "full_time" : "until_empty";
      for (const pod of standing(play)) {
        pod.settings = { ...pod.settings, drain };
        pod.submit({ kind: "settings" });
      }
      // Vary the interval, so that some changes happen while a query is in flight.
      play.runFor(play.random.between(10, 100));
    }
    play.runFor(REST_MS);
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
    atRest(play);
  },
);
