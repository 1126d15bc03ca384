/**
 * Tests that a predecessor's exit deadline comes from its successor's plan, even if the settings have changed since.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { EventData, TimerName } from "../../../lib/core/model/event.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { at, child, epoch, handoff, plan, predecessor, serving, settings } from "./states.ts";

const SHORT = { ...settings, parentShutdownTimeMs: 5_000 };
const long = { ...plan("b1"), parentShutdownTimeMs: 45_000 };
const BOUND_MS = 55_000;

function step(state: State, happening: EventData, atMs = 3_000) {
  const { effects, facts, state: next } = transition(state, { ...happening, atMs }, SHORT);
  const armed = (name: TimerName) =>
    effects.flatMap((effect) => effect.kind === "set_timer" && effect.name === name ? [effect.afterMs] : []).at(-1);
  const told = facts.flatMap((fact) => fact.kind === "predecessor_overdue" ? [fact.boundMs] : []);
  return { next, armed, told };
}

const initialising = at({
  kind: "replacing",
  from: epoch(2, 0),
  health: { kind: "answering" },
  handoff,
  step: {
    kind: "initialising",
    child: child(3, 1, long),
    lastResponse: {
      identity: { epoch: 1, state: "INITIALIZING", version: "x", hotRestartVersion: "11.104" },
      askedAtMs: 1_000,
    },
    deadlineAtMs: undefined,
    before: undefined,
  },
});

Deno.test("an overdue predecessor is logged with the deadline that its timer was set to", () => {
  const identity = { epoch: 1, state: "LIVE", version: "v/1.40.0", hotRestartVersion: "11.104" } as const;
  const live = step(initialising, {
    kind: "identity",
    attempt: 3,
    askedAtMs: 2_900,
    answer: { kind: "answered", identity },
  });
  assert.equal(live.armed("predecessor"), BOUND_MS);
  const overdue = step(live.next, { kind: "timer", name: "predecessor" }, 3_000 + BOUND_MS);
  assert.deepEqual(overdue.told, [BOUND_MS]);
});

Deno.test("the parent of a successor that went LIVE unobserved gets the deadline from that successor's plan", () => {
  const { next } = step(initialising, { kind: "child_exited", attempt: 3, exit: { code: 1 } });
  const died = step(next, { kind: "segment_repaired", attempt: 3, outcome: { kind: "clean" } });
  assert.equal(died.armed("predecessor"), BOUND_MS);
});

Deno.test("an overdue third generation is logged with the deadline of its own handoff", () => {
  const old = { ...predecessor(2, 0), overdueAfterMs: BOUND_MS };
  const state = serving({ epoch: epoch(4, 2) }, { thirdGenerations: [old] });
  const { told } = step(state, { kind: "timer", name: "third_generation" }, old.drainsSinceMs + BOUND_MS);
  assert.deepEqual(told, [BOUND_MS]);
});

Deno.test("a superseded supervisor kills its third generation and waits for it before exiting", () => {
  const exits = { ...settings, crossPod: true, whenSuperseded: "exit" } as const;
  const observation = { heartbeat: { kind: "none" }, isOwnRecord: false, socketIndexes: [2] } as const;
  const superseded: State = {
    ...initialState,
    envoys: { ...initialState.envoys, thirdGenerations: [predecessor(2, 0)] },
    phase: {
      kind: "superseded",
      epoch: epoch(4, 1),
      exit: { code: 0 },
      sinceMs: 2_000,
      attached: true,
      verified: false,
      markerHeld: false,
      vanishedSinceMs: undefined,
    },
  };
  const { state, effects } = transition(
    superseded,
    { kind: "peers_observed", askedAtMs: 2_500, observation, atMs: 2_600 },
    exits,
  );
  assert.ok(effects.some((effect) => effect.kind === "signal" && effect.attempt === 2 && effect.signal === "SIGKILL"));
  const last = transition(state, { kind: "child_exited", attempt: 2, exit: { code: 137 }, atMs: 2_700 }, exits);
  assert.equal(last.state.phase.kind, "ended");
  assert.ok(last.facts.some(({ kind }) => kind === "handoff_done"));
});
