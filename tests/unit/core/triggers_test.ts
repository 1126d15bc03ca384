import assert from "node:assert/strict";
import type { Event, Trigger } from "../../../lib/core/model/event.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import type { State } from "../../../lib/core/model/state.ts";
import { transition } from "../../../lib/core/transition.ts";
import {
  doWatchedFilesMatchCurrentPlan,
  findEarlierRefusal,
  runningOrStartingPlan,
} from "../../../lib/core/triggers/triggers.ts";
import { handoff, makeDraining, makeEpoch, makeServingState, makeState, plan, settings } from "./states.ts";

const usableContent = (digest: string) => ({ kind: "usable", digest }) as const;

function applyEvent(state: State, event: Event) {
  return transition(state, event, settings);
}

function makeTriggerEvent(patch: Partial<Trigger>): Event {
  const base: Trigger = { source: "signal", requests: [], when: "always", force: false, jitter: 0 };
  return { kind: "trigger", trigger: { ...base, ...patch }, atMs: 2_000 };
}

/** A state at the limit of draining epochs, in which new triggers are queued. */
const waiting = makeServingState({ epoch: makeEpoch(5, 3) }, [
  makeDraining(4, 2),
  makeDraining(3, 1),
  makeDraining(2, 0),
]);

Deno.test("content counts as unchanged only if something is watched and all of it matches the running plan", () => {
  assert.equal(doWatchedFilesMatchCurrentPlan(makeServingState()), false);
  assert.equal(
    doWatchedFilesMatchCurrentPlan({ ...makeServingState(), seen: { bootstrap: usableContent("b0") } }),
    true,
  );
  assert.equal(
    doWatchedFilesMatchCurrentPlan({
      ...makeServingState(),
      seen: { bootstrap: usableContent("b0"), binary: usableContent("x1") },
    }),
    false,
  );
  assert.equal(
    doWatchedFilesMatchCurrentPlan({ ...makeServingState(), seen: { bootstrap: { kind: "unusable", problem: "" } } }),
    false,
  );
});

Deno.test("the target plan is that of the starting child if there is one, otherwise that of the serving epoch", () => {
  const phase = {
    kind: "replacing",
    from: makeEpoch(2, 0),
    handoff,
  } as const;
  const initialising = {
    kind: "initialising",
    lastResponse: undefined,
    deadlineAtMs: undefined,
    before: undefined,
  } as const;
  const child = { ...makeEpoch(3, 1, plan("b1")) };
  assert.equal(runningOrStartingPlan(makeState({ ...phase, step: { ...initialising, child } }))?.key, "b1+x0");
  assert.equal(
    runningOrStartingPlan(makeState({ ...phase, step: { kind: "preflight", attempt: 3, beganAtMs: 1 } }))?.key,
    "b0+x0",
  );
  assert.equal(runningOrStartingPlan(makeServingState())?.key, "b0+x0");
  assert.equal(runningOrStartingPlan(makeState({ kind: "idle" })), undefined);
});

Deno.test("an earlier refusal matches only if both bootstrap and binary are the same", () => {
  const entry = { refusal: refusal("child_died", ""), bootstrapDigest: "b1", binaryDigest: "x0", atMs: 1, tries: 0 };
  const state = { ...makeServingState(), refused: [entry] };
  assert.equal(findEarlierRefusal(state, "b1", "x0"), entry);
  assert.equal(findEarlierRefusal(state, "b1", "x1"), undefined);
});

Deno.test("coalesced triggers keep all request ids, the strongest options and the earliest time", () => {
  const first = applyEvent(waiting, makeTriggerEvent({ source: "bootstrap", when: "changed" })).state;
  const { state } = applyEvent(first, {
    ...makeTriggerEvent({ source: "api", requests: ["r1"], force: true }),
    atMs: 3_000,
  });
  const { pending } =
    applyEvent(state, makeTriggerEvent({ source: "bootstrap", requests: ["r2"], when: "changed" })).state;
  assert.deepEqual(pending?.sources, ["bootstrap", "api"]);
  assert.deepEqual(pending?.requests, ["r1", "r2"]);
  assert.deepEqual([pending?.when, pending?.force, pending?.sinceMs], ["always", true, 2_000]);
});

Deno.test("an automatic retry is replaced by any other trigger", () => {
  const retry = { when: "changed", tries: 1 } as const;
  const signalled = applyEvent({ ...waiting, retry }, makeTriggerEvent({ source: "signal" }));
  assert.equal(signalled.state.retry, undefined);
  assert.ok(signalled.effects.some((effect) => effect.kind === "clear_timer" && effect.name === "retry"));
  const own = applyEvent({ ...waiting, retry }, { kind: "timer", name: "retry", atMs: 2_000 }).state;
  assert.deepEqual(own.pending?.sources, ["retry"]);
  assert.deepEqual(applyEvent(own, makeTriggerEvent({ source: "signal" })).state.pending?.sources, ["signal"]);
  const withSignal = applyEvent({ ...waiting, retry }, makeTriggerEvent({ source: "signal" })).state;
  const both = applyEvent({ ...withSignal, retry }, { kind: "timer", name: "retry", atMs: 2_000 }).state;
  assert.deepEqual(both.pending?.sources, ["signal"]);
});

Deno.test("reverting a refused bootstrap still triggers a handoff for a changed binary", () => {
  const seen = { bootstrap: usableContent("b1"), binary: usableContent("x1") };
  const refused = [{
    refusal: refusal("bootstrap_invalid", ""),
    bootstrapDigest: "b1",
    binaryDigest: "x1",
    atMs: 1,
    tries: 0,
  }];
  const event: Event = { kind: "content", subject: "bootstrap", content: usableContent("b0"), jitter: 0, atMs: 2_000 };
  assert.notEqual(applyEvent({ ...makeServingState(), seen, refused }, event).state.debouncing, undefined);
});

Deno.test("a debounced change that needs no handoff is dropped with the reason", () => {
  const debouncing = { jitter: 0, subject: "binary" } as const;
  const over: Event = { kind: "timer", name: "debounce", atMs: 2_000 };
  const dropped =
    applyEvent({ ...makeServingState(), debouncing, seen: { binary: usableContent("x0") } }, over).facts[0];
  assert.ok(dropped?.kind === "trigger_dropped" && dropped.source === "binary" && dropped.refusal.name === "unchanged");
  const gone =
    applyEvent({ ...makeServingState(), debouncing, seen: { binary: { kind: "unusable", problem: "gone" } } }, over)
      .facts[0];
  assert.ok(gone?.kind === "trigger_dropped" && gone.refusal.detail === "binary cannot be used: gone");
});
