import assert from "node:assert/strict";
import { activeAttemptIds, isEventStillRelevant } from "../../../lib/core/envoys/stale_events.ts";
import type { Event } from "../../../lib/core/model/event.ts";
import { makeChild, makeDraining, makeEpoch, makeServingState, makeState, plan } from "./states.ts";

function makeEnvoyExitEvent(spawnId: number): Event {
  return { kind: "child_exited", attempt: spawnId, exit: { code: 0 }, atMs: 1 };
}

Deno.test("an exit event is expected from the serving epoch and from every draining one", () => {
  const draining = [makeDraining(3, 1), makeDraining(2, 0)];
  const state = makeServingState({ epoch: makeEpoch(4, 2) }, draining);
  assert.deepEqual([...activeAttemptIds(state)].sort(), [2, 3, 4]);
  for (const attempt of [2, 3, 4]) assert.equal(isEventStillRelevant(state, makeEnvoyExitEvent(attempt)), true);
  assert.equal(isEventStillRelevant(state, makeEnvoyExitEvent(1)), false);
});

Deno.test("events that are not replies, such as signals and timers, are never discarded as late", () => {
  assert.equal(isEventStillRelevant(makeState({ kind: "idle" }), { kind: "stop", source: "SIGTERM", atMs: 1 }), true);
  assert.equal(isEventStillRelevant(makeState({ kind: "idle" }), { kind: "timer", name: "kill", atMs: 1 }), true);
});

Deno.test("the exit and segment repair of a child that is cleaned up after a crash are expected", () => {
  const goal = {
    cause: "crash",
    number: 0,
    plan: plan("b0"),
    peerEpoch: undefined,
    gapSinceMs: 1,
    tries: 0,
  } as const;
  for (const one of [makeChild(3, 1), undefined]) {
    const state = makeState({ kind: "starting", goal, step: { kind: "clearing", attempt: 3, child: one } });
    assert.equal(isEventStillRelevant(state, makeEnvoyExitEvent(3)), true);
    const repaired: Event = { kind: "segment_repaired", attempt: 3, outcome: { kind: "cleared" }, atMs: 1 };
    assert.equal(isEventStillRelevant(state, repaired), true);
  }
});

Deno.test("a segment repair result from an earlier attempt is expected only during shutdown", () => {
  const repaired: Event = { kind: "segment_repaired", attempt: 3, outcome: { kind: "clean" }, atMs: 1 };
  const stopping = makeState({
    kind: "stopping",
    exitCode: 0,
    reason: "",
    times: 1,
    child: undefined,
    newest: makeEpoch(2, 0),
    step: { kind: "terminating" },
  });
  assert.equal(isEventStillRelevant(stopping, repaired), true);
  assert.equal(isEventStillRelevant(makeServingState(), repaired), false);
});
