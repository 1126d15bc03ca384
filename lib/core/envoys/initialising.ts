/**
 * Tracks a child Envoy from its spawn until it is committed or fails. Used by handoffs and by starts.
 *
 * A LIVE child accepts connections together with its predecessor until it has been compared with it. Only the commit
 * makes the predecessor drain.
 *
 * @module
 */

import { type Child, type Epoch, type Exit, formatExit, type Identity, type Plan } from "../model/epoch.ts";
import type { Event, IdentityResult, SuccessorCheckResult } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { InitialisingChild, Phase } from "../model/state.ts";
import { MAX_STATS_FLUSH_MS, POLL_FAST_FOR_MS, POLL_FAST_MS, POLL_SLOW_MS } from "../model/timing.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { DrainingEpoch } from "../model/envoys.ts";
import { inheritAdminState } from "./listener_health.ts";
import type { Fact } from "../model/fact.ts";

/** How many of the missing resources a refusal names. */
const MAX_NAMED = 5;

/** The result of applying an event to a starting Envoy: no change, still starting, committed or failed. */
export type StartupProgress =
  | { readonly kind: "nothing" }
  | { readonly kind: "going"; readonly seen: InitialisingChild }
  | { readonly kind: "live"; readonly epoch: Epoch }
  | { readonly kind: "aborted"; readonly epoch: Epoch; readonly refusal: Refusal }
  | { readonly kind: "not_spawned"; readonly refusal: Refusal }
  | { readonly kind: "too_late"; readonly refusal: Refusal };

/**
 * Applies an event to a starting child. Each state change is reported once, and none extends the LIVE timeout.
 *
 * @param cancellation Set if the child is to be aborted whatever its check finds.
 */
export function trackChildProgress(
  b: StepBuilder,
  seen: InitialisingChild,
  event: Event,
  cancellation?: Refusal,
): StartupProgress {
  const { child, lastResponse } = seen;
  if ("attempt" in event && event.attempt !== child.attempt) return { kind: "nothing" };
  const isBeingChecked = lastResponse?.state === "LIVE";
  switch (event.kind) {
    case "spawned": {
      const { pid, admin, publicAdmin } = event;
      b.report({ kind: "epoch_spawned", epoch: child.number, attempt: child.attempt, pid });
      const plan = { ...child.plan, admin: publicAdmin };
      return { kind: "going", seen: { ...seen, child: { ...child, pid, admin, plan } } };
    }
    case "spawn_failed":
      return { kind: "not_spawned", refusal: event.refusal };
    case "timer":
      if (event.name !== "poll" && event.name !== "deadline") return { kind: "nothing" };
      b.addEffects({ kind: "query_identity", attempt: child.attempt, admin: child.admin });
      if (event.name === "poll") return { kind: "nothing" };
      return { kind: "going", seen: { ...seen, deadlineAtMs: b.nowMs } };
    case "identity":
      return isBeingChecked ? { kind: "nothing" } : onAdminResponse(b, seen, event.sentAtMs, event.response);
    case "successor_checked": {
      if (!isBeingChecked) return { kind: "nothing" };
      if (cancellation) return { kind: "aborted", epoch: toEpoch(b, child, lastResponse), refusal: cancellation };
      const progress = onChecked(b, seen, lastResponse, event.result);
      if (progress.kind === "live" && event.adminState) inheritAdminState(b, progress.epoch, event.adminState);
      return progress;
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
  const { child, predecessor, lastResponse, deadlineAtMs } = seen;
  const tookMs = b.nowMs - child.spawnedAtMs;
  const identity = result.kind === "answered" ? result.identity : undefined;
  if (identity?.state === "LIVE") {
    if (predecessor === undefined) return commit(b, child, identity);
    const { attempt, admin } = child;
    b.addEffects({
      kind: "check_successor",
      attempt,
      admin,
      predecessor: predecessor.admin,
      carriesOver: predecessor.carriesOver,
    });
    return { kind: "going", seen: { ...seen, lastResponse: identity, liveAs: toEpoch(b, child, identity) } };
  }
  if (deadlineAtMs !== undefined) {
    if (sentAtMs < deadlineAtMs) return { kind: "nothing" };
    return buildLiveTimeoutFailure(b, child, lastResponse?.state, result);
  }
  b.setTimer("poll", livePollIntervalMs(tookMs));
  if (identity === undefined) return { kind: "nothing" };
  if (identity.state !== lastResponse?.state) {
    b.report({ kind: "epoch_progress", epoch: child.number, state: identity.state, tookMs });
  }
  return { kind: "going", seen: { ...seen, lastResponse: identity } };
}

function onChecked(
  b: StepBuilder,
  seen: InitialisingChild,
  identity: Identity,
  result: SuccessorCheckResult,
): StartupProgress {
  const { child, predecessor, deadlineAtMs } = seen;
  const epoch = child.number;
  switch (result.kind) {
    case "complete":
      return commit(b, child, identity);
    case "unknown":
      b.report({ kind: "successor_unchecked", epoch, why: result.why });
      return commit(b, child, identity);
    case "incomplete": {
      const { missing } = result;
      const isAborted = predecessor?.isForced === false;
      b.report({ kind: "successor_incomplete", epoch, missing, isAborted });
      if (!isAborted) return commit(b, child, identity);
      return {
        kind: "aborted",
        epoch: toEpoch(b, child, identity),
        refusal: buildIncompleteRefusal(b, child, missing),
      };
    }
    case "unresponsive":
      if (deadlineAtMs !== undefined) {
        const detail = `epoch ${epoch} stopped responding after LIVE: ${result.detail}`;
        return { kind: "too_late", refusal: refusal("live_timeout", detail) };
      }
      // If the child has died, its exit follows.
      b.setTimer("poll", POLL_SLOW_MS);
      return { kind: "going", seen: { ...seen, lastResponse: undefined } };
  }
}

function commit(b: StepBuilder, child: Child, identity: Identity): StartupProgress {
  const { attempt, number: epoch, pid = 0, spawnedAtMs } = child;
  b.addEffects({ kind: "commit", attempt });
  b.report({ kind: "epoch_live", epoch, pid, version: identity.version, tookMs: b.nowMs - spawnedAtMs });
  return { kind: "live", epoch: toEpoch(b, child, identity) };
}

function toEpoch({ nowMs }: StepBuilder, child: Child, { version, hotRestartVersion }: Identity): Epoch {
  return { ...child, liveAtMs: nowMs, version, hotRestartVersion };
}

function buildIncompleteRefusal(b: StepBuilder, child: Child, missing: readonly string[]): Refusal {
  const more = missing.length > MAX_NAMED ? ` and ${missing.length - MAX_NAMED} more` : "";
  const names = `${missing.slice(0, MAX_NAMED).join(", ")}${more}`;
  const detail = `epoch ${child.number} lacked ${names}, which the change does not explain; the previous epoch keeps ` +
    `serving. If that is intended, use ${describeHowToForce(b.state.phase)}`;
  return refusal("successor_incomplete", detail);
}

function describeHowToForce(phase: Phase): string {
  if (phase.kind !== "starting") return "`epochd restart --force`";
  if (phase.goal.takeover !== undefined) return "`epochd takeover --force`";
  return "`epochd restart --force` on the supervisor of the serving epoch";
}

/** Returns the refusal for a child that has exited before the commit. */
export function buildChildDiedRefusal({ child, liveAs }: InitialisingChild, exit: Exit): Refusal {
  const when = liveAs ? "during its check" : "before LIVE";
  return refusal("child_died", `epoch ${child.number} exited ${when}: ${formatExit(exit)}`);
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

/** Returns the interval until the next poll for LIVE: short during a typical start, longer once the child is slow. */
function livePollIntervalMs(tookMs: number): number {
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
  const child = { attempt, number, plan, admin: plan.admin, spawnedAtMs: b.nowMs, terminatesParentAfterMs };
  b.setTimer("deadline", b.settings.liveTimeoutMs);
  b.setTimer("poll", livePollIntervalMs(0));
  // A hung parent would block the child. If it is draining, only its UDP sockets are worth waiting for.
  const inheritsFrom = parent?.isUnresponsive && !parent.sharesUdp ? undefined : parent?.number;
  const request = { attempt, epoch: number, plan, parent: inheritsFrom, terminatesParentAfterMs };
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

/** Builds the fact for a passed preflight. */
export function buildPreflightPassedFact(event: Extract<Event, { kind: "preflight_passed" }>, tookMs: number): Fact {
  const { kind, cached, known, filesUnchecked, plan } = event;
  return { kind, cached, known, filesUnchecked, tookMs, bootstrapDigest: plan.bootstrap, binaryDigest: plan.binary };
}
