/**
 * Properties of a pod with two slots on a simulated node: one slot keeps serving, and neither harms the other's Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { property } from "../check.ts";
import { REST_MS } from "./play.ts";
import { atRest, peaceful, slot, SlotPlay, slotScenario, unharmed, violent } from "./slot_play.ts";

property(
  "switching slots at any time causes no outage, and the last selected slot ends up serving",
  fc.tuple(slotScenario(peaceful), slot),
  { runs: 100 },
  ([scenario, last]) => {
    const actions = [...scenario.actions, { afterMs: 20_000, action: { kind: "name", slot: undefined } as const }, {
      afterMs: 20_000,
      action: { kind: "name", slot: last } as const,
    }];
    const play = new SlotPlay({ ...scenario, actions });
    play.runFor(REST_MS);
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
    atRest(play);
    assert.equal(play.serving, last, play.story());
  },
);

property(
  "after containers and Envoys die at random, one slot serves and the other is on standby",
  slotScenario(violent),
  { runs: 250 },
  (scenario) => {
    const play = new SlotPlay(scenario);
    play.runFor(REST_MS);
    unharmed(play);
    atRest(play);
  },
);

property(
  "a slot whose Envoy never becomes LIVE does not disturb the serving slot",
  slotScenario(peaceful, fc.constant(["b"])),
  { runs: 80 },
  (scenario) => {
    const play = new SlotPlay(scenario);
    play.runFor(REST_MS);
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
    atRest(play);
    assert.equal(play.serving, "a", play.story());
  },
);

property(
  "when the serving slot's container is stopped, the other slot takes over without an outage",
  fc.tuple(slotScenario(peaceful), slot),
  { runs: 80 },
  ([scenario, which]) => {
    const actions = [...scenario.actions, { afterMs: 60_000, action: { kind: "stop", slot: which } as const }];
    const play = new SlotPlay({ ...scenario, failover: true, actions });
    play.runFor(REST_MS);
    unharmed(play);
    assert.equal(play.gapMs, 0, play.story());
    atRest(play);
    assert.notEqual(play.serving, which, play.story());
  },
);

property(
  "a drained takeover switches slots, and switches back if the new Envoy never becomes LIVE",
  fc.tuple(slotScenario(peaceful), fc.boolean(), fc.boolean()),
  { runs: 120 },
  ([scenario, failover, isStuck]) => {
    const before = new SlotPlay({ ...scenario, failover });
    before.runFor(60_000);
    const which = before.serving === "a" ? "b" : "a";
    const actions = [...scenario.actions, {
      afterMs: 60_000,
      action: { kind: "takeover_drained", slot: which } as const,
    }];
    const play = new SlotPlay({ ...scenario, failover, actions });
    if (isStuck) play.running.get(which)!.isStuck = true;
    play.runFor(REST_MS);
    unharmed(play);
    atRest(play);
    assert.equal(play.serving, isStuck ? before.serving : which, play.story());
  },
);

property(
  "a drained restart of the serving slot does not cause a failover",
  fc.tuple(slotScenario(peaceful), fc.boolean()),
  { runs: 80 },
  ([scenario, failover]) => {
    const before = new SlotPlay({ ...scenario, failover });
    before.runFor(60_000);
    const which = before.serving!;
    const actions = [...scenario.actions, { afterMs: 60_000, action: { kind: "drained", slot: which } as const }];
    const play = new SlotPlay({ ...scenario, failover, actions });
    play.runFor(REST_MS);
    unharmed(play);
    atRest(play);
    assert.equal(play.serving, which, play.story());
  },
);
