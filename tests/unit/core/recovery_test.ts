import assert from "node:assert/strict";
import type { Replacing } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { makeChild, makeEpoch, makeServingState, makeState, plan, settings } from "./states.ts";

function makePhaseWithInitialisingSuccessor(): Replacing {
  return {
    kind: "replacing",
    from: makeEpoch(2, 0),
    health: { kind: "answering" },
    handoff: {
      id: 1,
      source: "bootstrap",
      requests: [],
      when: "changed",
      force: false,
      tries: 0,
      onTrial: false,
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

const exitOfTheParent = { kind: "child_exited", attempt: 2 } as const;

Deno.test("if the parent exits at parent shutdown time, its unobserved successor keeps serving without an admin interface", () => {
  const atMs = 1_000 + settings.parentShutdownTimeMs + 10;
  const { state, effects, facts } = transition(
    makeState(makePhaseWithInitialisingSuccessor(), { attempts: 3 }),
    { ...exitOfTheParent, exit: { code: 0 }, atMs },
    settings,
  );
  assert.equal(state.phase.kind, "serving");
  assert.equal(state.phase.kind === "serving" && state.phase.health.kind, "admin_lost");
  assert.equal(effects.some(({ kind }) => kind === "signal"), false);
  const failed = facts.find((fact) => fact.kind === "handoff_failed");
  assert.equal(failed?.kind === "handoff_failed" && failed.refusal.name, "admin_unreachable");
});

Deno.test("if the parent crashes or exits before parent shutdown time, its child is not assumed to be LIVE", () => {
  for (
    const [exit, ageMs] of [
      [{ code: 137, signal: "SIGKILL" }, settings.parentShutdownTimeMs + 10],
      [{ code: 0 }, settings.parentShutdownTimeMs - 1_000],
    ] as const
  ) {
    const atMs = 1_000 + ageMs;
    const { state } = transition(makeState(makePhaseWithInitialisingSuccessor(), { attempts: 3 }), {
      ...exitOfTheParent,
      exit,
      atMs,
    }, settings);
    assert.equal(state.phase.kind, "starting");
  }
});

Deno.test("an admin request that epochd itself failed to send does not affect Envoy's health", () => {
  let state = makeServingState();
  for (let atMs = 10_000; atMs < 60_000; atMs += 1_000) {
    const response = { kind: "silent", why: "unasked", detail: "Too many open files" } as const;
    const step = transition(state, { kind: "identity", attempt: 2, sentAtMs: atMs - 1, response, atMs }, settings);
    assert.deepEqual(step.facts, []);
    state = step.state;
  }
  assert.equal(state.phase.kind === "serving" && state.phase.health.kind, "answering");
});
