/**
 * Checks that `transition` is pure and total: it is deterministic, does not mutate its input and never throws.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { type Event, type EventData, TIMER_NAMES } from "../../lib/core/model/event.ts";
import type { Settings } from "../../lib/core/model/settings.ts";
import { initialState, type State } from "../../lib/core/model/state.ts";
import { transition } from "../../lib/core/transition.ts";
import { deriveStatus } from "../../lib/core/status/view.ts";
import { property } from "./check.ts";
import { happenings } from "./world/happenings.ts";
import { anyScenario, anySettings, play } from "./world/scenario.ts";

function deepFreeze<T>(value: T): T {
  if (typeof value === "object" && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value);
    Object.values(value).forEach(deepFreeze);
  }
  return value;
}

property("transition is deterministic and does not mutate its input", anyScenario, { runs: 150 }, (scenario) => {
  const { settings } = scenario;
  for (const { before, event, after, effects, facts } of play(scenario, 20_000).trace) {
    const again = transition(deepFreeze(before), deepFreeze(event), settings);
    assert.deepEqual(again, { state: after, effects, facts });
  }
});

/** Asserts the invariants that hold in every state of the core. */
function isSound(state: State): void {
  const { phase, envoys: { predecessor } } = state;
  deriveStatus(state, 1_000_000);
  assert.ok(state.refused.length <= 16 && state.proven.length <= 2);
  if (phase.kind === "serving" && predecessor) {
    assert.notEqual(predecessor.epoch.attempt, phase.epoch.attempt);
  }
  isPlainData(state, "state");
}

/** Asserts that a value is plain, comparable data, without handles, promises, functions, dates or NaN. */
function isPlainData(value: unknown, path: string): void {
  if (typeof value === "number") return assert.ok(!Number.isNaN(value), `${path} is NaN`);
  if (value === undefined || value === null || typeof value === "string" || typeof value === "boolean") return;
  assert.equal(typeof value, "object", `${path} is a ${typeof value}`);
  const prototype = Object.getPrototypeOf(value);
  assert.ok([Object.prototype, Array.prototype, null].includes(prototype), `${path} is not a plain object`);
  for (const [key, of] of Object.entries(value as object)) isPlainData(of, `${path}.${key}`);
}

Deno.test("the plain data check rejects functions, dates, maps and NaN", () => {
  for (const value of [() => 1, new Date(0), NaN, new Map()]) {
    assert.throws(() => isPlainData({ ...initialState, held: [value] }, "state"), /state\.held\.0/);
  }
});

const anyHappening = fc.oneof(...Object.values(happenings));

/** Sets an event's attempt number to a recent one, so that random events often match a pending attempt. */
function aimed(happening: EventData, state: State, aim: number): EventData {
  if (!("attempt" in happening) || aim < 0) return happening;
  return { ...happening, attempt: Math.max(0, state.attempts - aim) };
}

property(
  "any sequence of arbitrary events is handled without an exception",
  fc.record({
    settings: fc.record({
      base: anySettings,
      crossPod: fc.boolean(),
      whenSuperseded: fc.constantFrom("wait", "exit"),
      onSupervisorDeath: fc.constantFrom("end", "serve"),
    }).map(({ base, ...others }) => ({ ...base, ...others }) as Settings),
    events: fc.array(
      fc.record({ happening: anyHappening, aim: fc.integer({ min: -1, max: 3 }), afterMs: fc.nat({ max: 4_000 }) }),
      { maxLength: 60 },
    ),
  }),
  { runs: 2_000 },
  ({ settings, events }) => {
    let atMs = 1_000;
    let state = transition(initialState, { kind: "start", atMs }, settings).state;
    for (const { happening, aim, afterMs } of events) {
      atMs += afterMs;
      const event: Event = { ...aimed(happening, state, aim), atMs };
      state = transition(deepFreeze(state), event, settings).state;
      isSound(state);
    }
  },
);

property(
  "every kind of event is handled in every reachable state without an exception",
  fc.record({ scenario: anyScenario, happenings: fc.record(happenings), at: fc.nat() }),
  { runs: 60 },
  ({ scenario, happenings, at }) => {
    const { trace } = play(scenario, 20_000);
    const kinds = new Map(trace.map((taken) => [stepName(taken.after), taken]));
    const states = [...kinds.values(), trace[at % trace.length]!];
    for (const { after, event: { atMs } } of states) {
      for (const happening of Object.values(happenings)) {
        for (let aim = -1; aim < 3; aim++) {
          isSound(transition(deepFreeze(after), { ...aimed(happening, after, aim), atMs }, scenario.settings).state);
        }
      }
      for (const name of TIMER_NAMES) {
        isSound(transition(after, { kind: "timer", name, atMs }, scenario.settings).state);
      }
    }
  },
);

function stepName({ phase }: State): string {
  return "step" in phase ? `${phase.kind} ${phase.step.kind}` : phase.kind;
}

property(
  "a response to an unknown attempt is counted and otherwise ignored",
  fc.record({ scenario: anyScenario, happening: anyHappening, at: fc.nat() }),
  { runs: 400 },
  ({ scenario, happening, at }) => {
    const { trace } = play(scenario, 5_000);
    const { after, event: { atMs } } = trace[at % trace.length]!;
    if (!("attempt" in happening) || after.phase.kind === "ended") return;
    // These two are handled even when late: a segment repair may outlive its attempt, and a late lock must be released.
    if (happening.kind === "segment_repaired" || happening.kind === "handoff_lock") return;
    const step = transition(after, { ...happening, attempt: 9_999, atMs }, scenario.settings);
    assert.deepEqual(step.state, { ...after, staleEvents: after.staleEvents + 1 });
    assert.deepEqual([step.effects, step.facts.map((fact) => fact.kind)], [[], ["late_answer"]]);
  },
);
