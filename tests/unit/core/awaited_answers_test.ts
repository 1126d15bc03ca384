import assert from "node:assert/strict";
import { awaitedAttempts, isAwaited } from "../../../lib/core/envoys/stale_events.ts";
import type { Event } from "../../../lib/core/model/event.ts";
import { at, child, epoch, plan, predecessor, serving } from "./states.ts";

function exit(attempt: number): Event {
  return { kind: "child_exited", attempt, exit: { code: 0 }, atMs: 1 };
}

Deno.test("isAwaited + the newest, who drains, and who was ended by a third generation", () => {
  const draining = { predecessor: predecessor(3, 1), thirdGenerations: [predecessor(2, 0)] };
  const state = serving({ epoch: epoch(4, 2) }, draining);
  assert.deepEqual([...awaitedAttempts(state)].sort(), [2, 3, 4]);
  for (const attempt of [2, 3, 4]) assert.equal(isAwaited(state, exit(attempt)), true);
  assert.equal(isAwaited(state, exit(1)), false);
});

Deno.test("isAwaited + what is no answer, always", () => {
  assert.equal(isAwaited(at({ kind: "idle" }), { kind: "stop", source: "SIGTERM", atMs: 1 }), true);
  assert.equal(isAwaited(at({ kind: "idle" }), { kind: "timer", name: "kill", atMs: 1 }), true);
});

Deno.test("isAwaited + the child that is put away after the serving epoch died, and its repair", () => {
  const goal = {
    cause: "crash",
    number: 0,
    plan: plan("b0"),
    peerEpoch: undefined,
    gapSinceMs: 1,
    tries: 0,
  } as const;
  for (const one of [child(3, 1), undefined]) {
    const state = at({ kind: "starting", goal, step: { kind: "clearing", attempt: 3, child: one } });
    assert.equal(isAwaited(state, exit(3)), true);
    const repaired: Event = { kind: "segment_repaired", attempt: 3, outcome: { kind: "cleared" }, atMs: 1 };
    assert.equal(isAwaited(state, repaired), true);
  }
});

Deno.test("isAwaited + a repair that outlives its attempt, only while stopping", () => {
  const repaired: Event = { kind: "segment_repaired", attempt: 3, outcome: { kind: "clean" }, atMs: 1 };
  const stopping = at({
    kind: "stopping",
    exitCode: 0,
    reason: "",
    times: 1,
    child: undefined,
    newest: epoch(2, 0),
    step: { kind: "terminating" },
  });
  assert.equal(isAwaited(stopping, repaired), true);
  assert.equal(isAwaited(serving(), repaired), false);
});
