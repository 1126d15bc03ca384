import assert from "node:assert/strict";
import type { Replacing } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { makeChild, makeEpoch, makeServingState, makeState, plan, settings } from "./states.ts";

function makePhaseWithInitialisingSuccessor(): Replacing {
  return {
    kind: "replacing",
    from: makeEpoch(2, 0),
    handoff: {
      id: 1,
      source: "bootstrap",
      requests: [],
      plan: plan("b1"),
      beganAtMs: 1_000,
    },
    step: {
      kind: "initialising",
      child: makeChild(3, 1, plan("b1")),
      lastResponse: undefined,
      deadlineAtMs: undefined,
      before: undefined,
    },
  };
}

Deno.test("a starting successor is neither signalled nor assumed to be LIVE when its parent exits", () => {
  for (const exit of [{ code: 137, signal: "SIGKILL" }, { code: 0 }]) {
    const replacing = makeState(makePhaseWithInitialisingSuccessor(), { attempts: 3 });
    const { state, effects } = transition(replacing, { kind: "child_exited", attempt: 2, exit, atMs: 2_000 }, settings);
    assert.equal(state.phase.kind === "starting" && state.phase.step.kind, "initialising");
    assert.equal(effects.some(({ kind }) => kind === "signal"), false);
  }
});

Deno.test("an admin request that epochd itself failed to send does not affect Envoy's health", () => {
  let state = makeServingState();
  for (let atMs = 10_000; atMs < 60_000; atMs += 1_000) {
    const response = { kind: "silent", why: "unasked", detail: "Too many open files" } as const;
    const poll = transition(state, { kind: "timer", name: "watchdog", atMs: atMs - 1 }, settings);
    const step = transition(poll.state, { kind: "identity", attempt: 2, sentAtMs: atMs - 1, response, atMs }, settings);
    assert.deepEqual([...poll.facts, ...step.facts], []);
    state = step.state;
  }
});
