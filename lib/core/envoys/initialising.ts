/**
 * Tracks a child Envoy from its spawn until it is LIVE or times out. Used by handoffs and by starts.
 *
 * @module
 */

import type { Child, Epoch, Plan } from "../model/epoch.ts";
import type { Event, IdentityResult } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { InitialisingChild } from "../model/state.ts";
import { MAX_STATS_FLUSH_MS, POLL_FAST_FOR_MS, POLL_FAST_MS, POLL_SLOW_MS } from "../model/timing.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { DrainingEpoch } from "../model/envoys.ts";

/** The result of applying an event to a starting Envoy: no change, still starting, LIVE or failed. */
export type StartupProgress =
  | { readonly kind: "nothing" }
  | { readonly kind: "going"; readonly seen: InitialisingChild }
  | { readonly kind: "live"; readonly epoch: Epoch }
  | { readonly kind: "not_spawned"; readonly refusal: Refusal }
  | { readonly kind: "too_late"; readonly refusal: Refusal };

/** Applies an event to a starting child. Each state change is reported once, and none extends the LIVE timeout. */
export function trackChildProgress(b: StepBuilder, seen: InitialisingChild, event: Event): StartupProgress {
  const { child } = seen;
  switch (event.kind) {
    case "spawned":
      if (event.attempt !== child.attempt) return { kind: "nothing" };
      b.report({ kind: "epoch_spawned", epoch: child.number, attempt: child.attempt, pid: event.pid });
      return { kind: "going", seen: { ...seen, child: { ...child, pid: event.pid } } };
    case "spawn_failed":
      if (event.attempt !== child.attempt) return { kind: "nothing" };
      return { kind: "not_spawned", refusal: event.refusal };
    case "timer":
      if (event.name !== "poll" && event.name !== "deadline") return { kind: "nothing" };
      queryChildState(b, child);
      if (event.name === "poll") return { kind: "nothing" };
      return { kind: "going", seen: { ...seen, deadlineAtMs: b.nowMs } };
    case "identity": {
      if (event.attempt !== child.attempt) return { kind: "nothing" };
      const { admin, sentAtMs, response } = event;
      if (admin === undefined) return onAdminResponse(b, seen, sentAtMs, response);
      const located = { ...seen, child: { ...child, plan: { ...child.plan, admin } } };
      const progress = onAdminResponse(b, located, sentAtMs, response);
      return progress.kind === "nothing" ? { kind: "going", seen: located } : progress;
    }
    default:
      return { kind: "nothing" };
  }
}

function onAdminResponse(
  b: StepBuilder,
  seen: InitialisingChild,
  sentAtMs: number,
  result: IdentityResult,
): StartupProgress {
  const { child, lastResponse, deadlineAtMs } = seen;
  const lastState = lastResponse?.identity.state;
  const tookMs = b.nowMs - child.spawnedAtMs;
  // The parent responds at the admin address until the child takes it over. That is neither progress nor a failure.
  const childIdentity = result.kind === "answered" && result.identity.epoch === child.number
    ? result.identity
    : undefined;
  if (childIdentity?.state === "LIVE") {
    const { version, hotRestartVersion } = childIdentity;
    b.report({ kind: "epoch_live", epoch: child.number, pid: child.pid ?? 0, version, tookMs });
    return { kind: "live", epoch: { ...child, liveAtMs: b.nowMs, version, hotRestartVersion } };
  }
  if (deadlineAtMs !== undefined) {
    return sentAtMs < deadlineAtMs ? { kind: "nothing" } : buildLiveTimeoutFailure(b, child, lastState, result);
  }
  b.setTimer("poll", livePollIntervalMs(tookMs));
  if (childIdentity === undefined) return { kind: "nothing" };
  if (childIdentity.state !== lastState) {
    b.report({ kind: "epoch_progress", epoch: child.number, state: childIdentity.state, tookMs });
  }
  return { kind: "going", seen: { ...seen, lastResponse: { identity: childIdentity, sentAtMs } } };
}

function buildLiveTimeoutFailure(
  b: StepBuilder,
  child: Child,
  lastState: string | undefined,
  result: IdentityResult,
): StartupProgress {
  const tookMs = Math.min(b.settings.liveTimeoutMs, b.nowMs - child.spawnedAtMs);
  const seconds = Math.round(tookMs / 100) / 10;
  const unknown = result.kind === "silent" && result.why === "garbage"
    ? result.detail
    : "its admin endpoint never responded";
  const state = lastState === undefined ? unknown : `its last state was ${lastState}`;
  const stalled = result.kind === "silent" && result.stalled !== undefined ? `; ${result.stalled}` : "";
  return {
    kind: "too_late",
    refusal: refusal("live_timeout", `epoch ${child.number} not LIVE in ${seconds} s: ${state}${stalled}`),
  };
}

function queryChildState(b: StepBuilder, { attempt, plan }: Child): void {
  b.addEffects({ kind: "query_identity", attempt, admin: plan.admin });
}

/** Returns the interval until the next poll for LIVE: short during a typical start, longer once the child is slow. */
export function livePollIntervalMs(tookMs: number): number {
  return tookMs < POLL_FAST_FOR_MS ? POLL_FAST_MS : POLL_SLOW_MS;
}

/**
 * Spawns a child, starts its poll and deadline timers, and returns its initial state.
 *
 * @param parent The epoch whose sockets it inherits, if there is one.
 */
export function spawnChild(
  b: StepBuilder,
  { attempt, number, plan }: Pick<Child, "attempt" | "number" | "plan">,
  parent: (Pick<DrainingEpoch, "number"> & Partial<DrainingEpoch>) | undefined,
): InitialisingChild {
  const terminatesParentAfterMs = number === 0 ? undefined : chooseTerminateDelayMs(b, plan);
  const sameBinaryAsPid = parent?.process?.plan.binaryDigest === plan.binaryDigest ? parent.process.pid : undefined;
  const child = { attempt, number, plan, spawnedAtMs: b.nowMs, terminatesParentAfterMs };
  b.setTimer("deadline", b.settings.liveTimeoutMs);
  b.setTimer("poll", livePollIntervalMs(0));
  // A hung parent would block the child. If it is draining, only its UDP sockets are worth waiting for.
  const inheritsFrom = parent?.isUnresponsive && !parent.sharesUdp ? undefined : parent?.number;
  const request = { attempt, epoch: number, plan, parent: inheritsFrom, terminatesParentAfterMs, sameBinaryAsPid };
  b.addEffects({ kind: "spawn", ...request });
  return { kind: "initialising", child, lastResponse: undefined, deadlineAtMs: undefined };
}

/**
 * Returns a child's --parent-shutdown-time-s. When that has passed, Envoy starts to read inherited UDP sockets and stops
 * merging statistics. So without UDP it must allow one more stats flush after the last draining epoch has exited.
 */
function chooseTerminateDelayMs({ state, settings }: StepBuilder, plan: Plan): number {
  if (state.hasUdpListeners !== false) return settings.udpParentShutdownTimeMs;
  return (plan.parentShutdownTimeMs ?? settings.parentShutdownTimeMs) + MAX_STATS_FLUSH_MS;
}
