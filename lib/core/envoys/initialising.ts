// Owns: what is seen of a child between spawn and LIVE, the same for a successor and for an epoch without a parent.
// Must not: decide what follows; its callers do.

import type { Child, Epoch } from "../model/epoch.ts";
import type { Event, IdentityAnswer } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Initialising } from "../model/state.ts";
import { POLL_FAST_FOR_MS, POLL_FAST_MS, POLL_SLOW_MS } from "../model/timing.ts";
import { type Refusal, refusal } from "../model/refusal.ts";

/** What an event means for a child. */
export type Progress =
  | { readonly kind: "nothing" }
  | { readonly kind: "going"; readonly seen: Initialising }
  | { readonly kind: "live"; readonly epoch: Epoch }
  | { readonly kind: "not_spawned"; readonly refusal: Refusal }
  | { readonly kind: "too_late"; readonly refusal: Refusal };

/** What an event says about a child: slow is shown and not repeated, and nothing but LIVE extends its deadline. */
export function progress(b: StepBuilder, seen: Initialising, event: Event): Progress {
  const { child } = seen;
  switch (event.kind) {
    case "spawned":
      if (event.attempt !== child.attempt) return { kind: "nothing" };
      b.say({ kind: "epoch_spawned", epoch: child.number, attempt: child.attempt, pid: event.pid });
      return { kind: "going", seen: { ...seen, child: { ...child, pid: event.pid } } };
    case "spawn_failed":
      if (event.attempt !== child.attempt) return { kind: "nothing" };
      return { kind: "not_spawned", refusal: event.refusal };
    case "timer":
      if (event.name !== "poll" && event.name !== "deadline") return { kind: "nothing" };
      askChild(b, child);
      if (event.name === "poll") return { kind: "nothing" };
      return { kind: "going", seen: { ...seen, deadlineAtMs: b.nowMs } };
    case "identity":
      return event.attempt === child.attempt ? answered(b, seen, event.askedAtMs, event.answer) : { kind: "nothing" };
    default:
      return { kind: "nothing" };
  }
}

function answered(b: StepBuilder, seen: Initialising, askedAtMs: number, answer: IdentityAnswer): Progress {
  const { child, heard, deadlineAtMs } = seen;
  const told = heard?.identity.state;
  const tookMs = b.nowMs - child.spawnedAtMs;
  // Until the child has taken the admin its parent answers there, at its own epoch: not progress, not a failure.
  const mine = answer.kind === "answered" && answer.identity.epoch === child.number ? answer.identity : undefined;
  if (mine?.state === "LIVE") {
    const { version, hotRestartVersion } = mine;
    b.say({ kind: "epoch_live", epoch: child.number, pid: child.pid ?? 0, version, tookMs });
    return { kind: "live", epoch: { ...child, liveAtMs: b.nowMs, version, hotRestartVersion } };
  }
  if (deadlineAtMs !== undefined) {
    return askedAtMs < deadlineAtMs ? { kind: "nothing" } : tooLate(b, child, told, answer);
  }
  b.timer("poll", pollAfterMs(tookMs));
  if (mine === undefined) return { kind: "nothing" };
  if (mine.state !== told) b.say({ kind: "epoch_progress", epoch: child.number, state: mine.state, tookMs });
  return { kind: "going", seen: { ...seen, heard: { identity: mine, askedAtMs } } };
}

function tooLate(b: StepBuilder, child: Child, told: string | undefined, answer: IdentityAnswer): Progress {
  const tookMs = Math.min(b.settings.liveTimeoutMs, b.nowMs - child.spawnedAtMs);
  const seconds = Math.round(tookMs / 100) / 10;
  const unknown = answer.kind === "silent" && answer.why === "garbage" ? answer.detail : "its admin never answered";
  const state = told === undefined ? unknown : `its admin said ${told}`;
  const stalled = answer.kind === "silent" && answer.stalled !== undefined ? `; ${answer.stalled}` : "";
  return {
    kind: "too_late",
    refusal: refusal("live_timeout", `epoch ${child.number} not LIVE in ${seconds} s: ${state}${stalled}`),
  };
}

function askChild(b: StepBuilder, { attempt, plan }: Child): void {
  b.do({ kind: "ask_identity", attempt, admin: plan.admin });
}

/** Polls fast while a start is as fast as it usually is. */
export function pollAfterMs(tookMs: number): number {
  return tookMs < POLL_FAST_FOR_MS ? POLL_FAST_MS : POLL_SLOW_MS;
}

/** The first look at a child that is spawned in this step; its two timers start with it. */
export function watchChild(b: StepBuilder, child: Child): Initialising {
  b.timer("deadline", b.settings.liveTimeoutMs);
  b.timer("poll", pollAfterMs(0));
  return { kind: "initialising", child, heard: undefined, deadlineAtMs: undefined };
}
