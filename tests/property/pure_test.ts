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
import { runningEnvoys } from "../../lib/core/envoys/running.ts";
import { deriveStatus } from "../../lib/core/status/view.ts";
import { DEFAULTS } from "../transcripts/settings.ts";
import { property } from "./check.ts";
import { eventGenerators } from "./world/event_generators.ts";
import { anyScenario, anySettings, runScenario } from "./world/scenario.ts";
import { isBeingChecked } from "./world/world.ts";

function deepFreeze<T>(value: T): T {
  if (typeof value === "object" && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value);
    Object.values(value).forEach(deepFreeze);
  }
  return value;
}

property("transition is deterministic and does not mutate its input", anyScenario, { runs: 150 }, (scenario) => {
  const { settings } = scenario;
  for (const { before, event, after, effects, facts } of runScenario(scenario, 20_000).trace) {
    const again = transition(deepFreeze(before), deepFreeze(event), settings);
    assert.deepEqual(again, { state: after, effects, facts });
  }
});

/** Asserts the invariants that hold in every state of the core. */
function assertValidState(state: State): void {
  const attempts = runningEnvoys(state).map(([{ attempt }]) => attempt);
  deriveStatus(state, DEFAULTS, 1_000_000);
  assert.equal(new Set(attempts).size, attempts.length, "an Envoy has two roles");
  assertPlainData(state, "state");
}

/** Asserts that a value is plain, comparable data, without handles, promises, functions, dates or NaN. */
function assertPlainData(value: unknown, path: string): void {
  if (typeof value === "number") return assert.ok(!Number.isNaN(value), `${path} is NaN`);
  if (value === undefined || value === null || typeof value === "string" || typeof value === "boolean") return;
  assert.equal(typeof value, "object", `${path} is a ${typeof value}`);
  const prototype = Object.getPrototypeOf(value);
  assert.ok([Object.prototype, Array.prototype, null].includes(prototype), `${path} is not a plain object`);
  for (const [key, of] of Object.entries(value as object)) assertPlainData(of, `${path}.${key}`);
}

Deno.test("the plain data check rejects functions, dates, maps and NaN", () => {
  for (const value of [() => 1, new Date(0), NaN, new Map()]) {
    assert.throws(() => assertPlainData({ ...initialState, held: [value] }, "state"), /state\.held\.0/);
  }
});

const anyEvent = fc.oneof(...Object.values(eventGenerators));

/**
 * Sets an event's `attempt`, the id of the operation that it responds to, to a recently issued id. Random events then
 * often match a pending operation instead of being ignored as stale.
 */
function withRecentOperationId(eventData: EventData, state: State, attemptsAgo: number): EventData {
  if (!("attempt" in eventData) || attemptsAgo < 0) return eventData;
  return { ...eventData, attempt: Math.max(0, state.attempts - attemptsAgo) };
}

property(
  "any sequence of arbitrary events is handled without an exception",
  fc.record({
    settings: fc.record({
      base: anySettings,
      crossPod: fc.boolean(),
      whenSuperseded: fc.constantFrom("wait", "exit"),
    }).map(({ base, ...others }) => ({ ...base, ...others }) as Settings),
    events: fc.array(
      fc.record({ eventData: anyEvent, aim: fc.integer({ min: -1, max: 3 }), afterMs: fc.nat({ max: 4_000 }) }),
      { maxLength: 60 },
    ),
  }),
  { runs: 2_000 },
  ({ settings, events }) => {
    let atMs = 1_000;
    let state = transition(initialState, { kind: "start", atMs }, settings).state;
    for (const { eventData, aim, afterMs } of events) {
      atMs += afterMs;
      const event: Event = { ...withRecentOperationId(eventData, state, aim), atMs };
      state = transition(deepFreeze(state), event, settings).state;
      assertValidState(state);
    }
  },
);

property(
  "every kind of event is handled in every reachable state without an exception",
  fc.record({ scenario: anyScenario, events: fc.record(eventGenerators), at: fc.nat() }),
  { runs: 60 },
  ({ scenario, events, at }) => {
    const { trace } = runScenario(scenario, 20_000);
    const kinds = new Map(trace.map((taken) => [phaseAndStepName(taken.after), taken]));
    const states = [...kinds.values(), trace[at % trace.length]!];
    for (const { after, event: { atMs } } of states) {
      for (const eventData of Object.values(events)) {
        for (let aim = -1; aim < 3; aim++) {
          assertValidState(
            transition(deepFreeze(after), { ...withRecentOperationId(eventData, after, aim), atMs }, scenario.settings)
              .state,
          );
        }
      }
      for (const name of TIMER_NAMES) {
        assertValidState(transition(after, { kind: "timer", name, atMs }, scenario.settings).state);
      }
    }
  },
);

function phaseAndStepName(state: State): string {
  const { phase } = state;
  return "step" in phase ? `${phase.kind} ${phase.step.kind} ${isBeingChecked(state)}` : phase.kind;
}

/**
 * Events that report the result of an asynchronous operation, identified by `attempt`. Two kinds are excluded because
 * the core handles them even when stale: a shared memory repair may finish late, and a lock acquired late must be
 * released.
 */
const anyResponse = fc.oneof(
  ...Object.values(eventGenerators).filter((generator) => {
    const [event] = fc.sample(generator, { numRuns: 1, seed: 1 });
    return "attempt" in event! && event.kind !== "segment_repaired" && event.kind !== "handoff_lock";
  }),
);

property(
  "a response to an unknown attempt is ignored",
  fc.record({ scenario: anyScenario, eventData: anyResponse, at: fc.nat() }),
  { runs: 300 },
  ({ scenario, eventData, at }) => {
    const { trace } = runScenario(scenario, 5_000);
    const { after, event: { atMs } } = trace[at % trace.length]!;
    fc.pre("attempt" in eventData && after.phase.kind !== "ended");
    const step = transition(after, { ...eventData, attempt: 9_999, atMs }, scenario.settings);
    assert.deepEqual(step.state, after);
    assert.deepEqual([step.effects, step.facts], [[], []]);
  },
);
