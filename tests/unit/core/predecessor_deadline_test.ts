/**
 * Tests that a predecessor's exit deadline uses the parent shutdown time that its successor was started with, even if
 * the settings have changed since.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { EventData } from "../../../lib/core/model/event.ts";
import type { State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import { handoff, makeChild, makeEpoch, makeState, plan, settings } from "./states.ts";

const long = { ...plan("b1"), parentShutdownTimeMs: 45_000 };

function applyEvent(state: State, event: EventData): State {
  return transition(state, { ...event, atMs: 3_000 }, { ...settings, parentShutdownTimeMs: 5_000 }).state;
}

const initialising = makeState({
  kind: "replacing",
  from: makeEpoch(2, 0),
  handoff,
  step: {
    kind: "initialising",
    child: makeChild(3, 1, long),
    predecessor: { admin: makeEpoch(2, 0).admin, isForced: false },
    lastResponse: undefined,
    deadlineAtMs: undefined,
    before: undefined,
  },
});

Deno.test("a predecessor gets its deadline from its successor's plan", () => {
  const identity = { epoch: 1, state: "LIVE", version: "v/1.40.0", hotRestartVersion: "11.104" } as const;
  const response = { kind: "answered", identity } as const;
  const checking = applyEvent(initialising, { kind: "identity", attempt: 3, sentAtMs: 2_900, response });
  const live = applyEvent(checking, { kind: "successor_checked", attempt: 3, result: { kind: "complete" } });
  assert.deepEqual(live.draining.map(({ deadlineMs }) => deadlineMs), [48_000]);
});
