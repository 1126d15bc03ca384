/**
 * Tests that a predecessor's exit deadline uses the parent shutdown time that its successor was started with, even if
 * the settings have changed since.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { EventData, TimerName } from "../../../lib/core/model/event.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import {
  handoff,
  makeChild,
  makeEpoch,
  makePredecessor,
  makeServingState,
  makeState,
  plan,
  settings,
} from "./states.ts";

const SHORT = { ...settings, parentShutdownTimeMs: 5_000 };
const long = { ...plan("b1"), parentShutdownTimeMs: 45_000 };
const DEADLINE_MS = 55_000;

function applyEventAndCollectDeadlines(state: State, event: EventData, atMs = 3_000) {
  const { effects, facts, state: next } = transition(state, { ...event, atMs }, SHORT);
  const getTimerMs = (name: TimerName) =>
    effects.flatMap((effect) => effect.kind === "set_timer" && effect.name === name ? [effect.afterMs] : []).at(-1);
  const loggedDeadlinesMs = facts.flatMap((fact) => fact.kind === "predecessor_overdue" ? [fact.timeoutMs] : []);
  return { next, getTimerMs, loggedDeadlinesMs };
}

const initialising = makeState({
  kind: "replacing",
  from: makeEpoch(2, 0),
  health: { kind: "answering" },
  handoff,
  step: {
    kind: "initialising",
    child: makeChild(3, 1, long),
    lastResponse: {
      identity: { epoch: 1, state: "INITIALIZING", version: "x", hotRestartVersion: "11.104" },
      sentAtMs: 1_000,
    },
    deadlineAtMs: undefined,
    before: undefined,
  },
});

Deno.test("an overdue predecessor is logged with the deadline that its timer was set to", () => {
  const identity = { epoch: 1, state: "LIVE", version: "v/1.40.0", hotRestartVersion: "11.104" } as const;
  const live = applyEventAndCollectDeadlines(initialising, {
    kind: "identity",
    attempt: 3,
    sentAtMs: 2_900,
    response: { kind: "answered", identity },
  });
  assert.equal(live.getTimerMs("predecessor"), DEADLINE_MS);
  const overdue = applyEventAndCollectDeadlines(live.next, { kind: "timer", name: "predecessor" }, 3_000 + DEADLINE_MS);
  assert.deepEqual(overdue.loggedDeadlinesMs, [DEADLINE_MS]);
});

Deno.test("the parent of a successor that went LIVE unobserved gets the deadline from that successor's plan", () => {
  const { next } = applyEventAndCollectDeadlines(initialising, { kind: "child_exited", attempt: 3, exit: { code: 1 } });
  const died = applyEventAndCollectDeadlines(next, {
    kind: "segment_repaired",
    attempt: 3,
    outcome: { kind: "clean" },
  });
  assert.equal(died.getTimerMs("predecessor"), DEADLINE_MS);
});

Deno.test("an overdue third generation is logged with the deadline of its own handoff", () => {
  const old = { ...makePredecessor(2, 0), overdueAfterMs: DEADLINE_MS };
  const state = makeServingState({ epoch: makeEpoch(4, 2) }, { thirdGenerations: [old] });
  const { loggedDeadlinesMs } = applyEventAndCollectDeadlines(
    state,
    { kind: "timer", name: "third_generation" },
    old.drainsSinceMs + DEADLINE_MS,
  );
  assert.deepEqual(loggedDeadlinesMs, [DEADLINE_MS]);
});

Deno.test("a superseded supervisor kills its third generation and waits for it before exiting", () => {
  const exits = { ...settings, crossPod: true, whenSuperseded: "exit" } as const;
  const observation = { heartbeat: { kind: "none" }, isOwnRecord: false, socketIndexes: [2] } as const;
  const superseded: State = {
    ...initialState,
    envoys: { ...initialState.envoys, thirdGenerations: [makePredecessor(2, 0)] },
    phase: {
      kind: "superseded",
      epoch: makeEpoch(4, 1),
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
    { kind: "peers_observed", sentAtMs: 2_500, observation, atMs: 2_600 },
    exits,
  );
  assert.ok(effects.some((effect) => effect.kind === "signal" && effect.attempt === 2 && effect.signal === "SIGKILL"));
  const last = transition(state, { kind: "child_exited", attempt: 2, exit: { code: 137 }, atMs: 2_700 }, exits);
  assert.equal(last.state.phase.kind, "ended");
  assert.ok(last.facts.some(({ kind }) => kind === "handoff_done"));
});
