/**
 * Decides when a trigger needs approval from the fleet's gate, and when this node releases or keeps the fleet lock.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { ApprovalRequest, FleetLockState, GateRecord, GateResponse, GateState } from "../model/gate.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Refusal } from "../model/refusal.ts";
import type { QueuedTriggers, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { GATE_BACKOFF_FIRST_MS, GATE_BACKOFF_MAX_MS } from "../model/timing.ts";
import { currentServingEpoch } from "../envoys/running.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";

function updateGate(b: StepBuilder, gate: GateState, patch: Partial<GateState>): void {
  b.set({ gate: { ...gate, ...patch } });
}

/**
 * Enables the fleet's rollout gate before the first start, and inherits any fleet lock that the previous supervisor
 * held.
 */
export function onGateRecordLoaded(b: StepBuilder, { lock, isByDigest }: GateRecord): void {
  const held: FleetLockState | undefined = lock &&
    { ...lock, sinceMs: b.nowMs, isCertain: true, isInherited: true, failedReleases: 0 };
  b.set({ gate: { request: undefined, lock: held, activity: "none", digest: undefined, isByDigest } });
}

/** Returns whether the queued triggers may start as far as the gate is concerned. If not, requests approval. */
export function consumeOrRequestGateApproval(b: StepBuilder, pending: QueuedTriggers): boolean {
  const { gate } = b.state;
  if (gate === undefined || !pending.isGated) return true;
  if (gate.request?.isApproved) {
    updateGate(b, gate, { request: undefined });
    return true;
  }
  const request: ApprovalRequest = gate.request ??
    { sinceMs: b.nowMs, tries: 0, why: undefined, unreachableSinceMs: undefined, isApproved: false };
  if (gate.activity !== "none") {
    updateGate(b, gate, { request });
    return false;
  }
  const lock: FleetLockState = gate.lock ?? { sinceMs: b.nowMs, isCertain: false, failedReleases: 0 };
  updateGate(b, gate, { request, lock, activity: "asking" });
  const serving = currentServingEpoch(b.state)?.plan.bootstrapDigest;
  // Other changes, such as a new certificate, go ahead with the last good bootstrap.
  const isOnlyBootstrap = pending.when === "changed" && pending.sources.every((source) => source === "bootstrap");
  const rolledBack = gate.isByDigest && isOnlyBootstrap ? b.state.rolledBack.bootstrap : undefined;
  b.addEffects({ kind: "request_approval", serving, rolledBack });
  return false;
}

/** Whether these triggers must acquire the fleet lock before their handoff. */
export function needsFleetLock({ gate }: State, { isGated }: QueuedTriggers): boolean {
  return isGated === true && gate !== undefined && !gate.isByDigest;
}

/** Whether the preflight found a different bootstrap from the one that the gate approved. */
export function bootstrapChangedSinceApproval(
  { gate, rolledBack }: State,
  { isGated }: Handoff,
  { bootstrapDigest }: Plan,
): boolean {
  // The gate reads the file, whereas the preflight uses the last good bootstrap in place of a rolled-back one.
  const isSubstitute = gate?.digest === rolledBack.bootstrap?.digest;
  return isGated === true && gate?.digest !== undefined && gate.digest !== bootstrapDigest && !isSubstitute;
}

/** Handles the gate's response to an approval request. */
export function onGateResponse(b: StepBuilder, response: GateResponse): void {
  const { gate } = b.state;
  if (gate === undefined || gate.activity !== "asking") return;
  const { request, lock } = gate;
  switch (response.kind) {
    case "open": {
      // An approval that names a bootstrap digest does not come with a fleet lock.
      const held = response.digest === undefined && lock ? { ...lock, isCertain: true, isInherited: false } : undefined;
      updateGate(b, gate, { activity: "none", lock: held, digest: response.digest, mark: response.mark });
      return markApproved(b, false);
    }
    case "closed": {
      // A denied request does not release a fleet lock granted earlier: the denial may be a 401, a 429 or a server
      // error.
      updateGate(b, gate, { activity: "none", lock: lock?.isCertain || lock?.mayBeHeld ? lock : undefined });
      if (request === undefined) return;
      const { why } = response;
      if (request.why !== why) b.report({ kind: "gate_closed", why });
      const { sinceMs, tries } = request;
      return retryAfterBackoff(b, { sinceMs, tries, why, unreachableSinceMs: undefined, isApproved: false });
    }
    case "away":
      updateGate(b, gate, { activity: "none", lock: lock && { ...lock, mayBeHeld: true } });
      if (request !== undefined) onGateUnreachable(b, request, response.problem);
      return;
  }
}

function markApproved(b: StepBuilder, isUnreachable: boolean): void {
  const { gate } = b.state;
  if (gate?.request === undefined) return;
  updateGate(b, gate, { request: { ...gate.request, isApproved: true } });
  b.report({ kind: "gate_passed", waitedMs: b.nowMs - gate.request.sinceMs, isUnreachable });
}

/**
 * Retries an unreachable gate. After `gate_wait` it reports the outage again, or proceeds without approval if so
 * configured.
 */
function onGateUnreachable(b: StepBuilder, request: ApprovalRequest, problem: string): void {
  const { gateWaitMs, gateWhenUnreachable: policy } = b.settings;
  const unreachableSinceMs = request.unreachableSinceMs ?? b.nowMs;
  const unreachableMs = b.nowMs - unreachableSinceMs;
  const isOver = unreachableMs >= gateWaitMs;
  const shouldReport = request.unreachableSinceMs === undefined || (isOver && request.isOverdue !== true);
  if (shouldReport) b.report({ kind: "gate_unreachable", problem, unreachableMs, policy });
  const now: ApprovalRequest = {
    ...request,
    why: problem,
    unreachableSinceMs,
    ...(isOver ? { isOverdue: true } : {}),
    ...(policy === "go" ? { proceedsAtMs: unreachableSinceMs + gateWaitMs } : {}),
  };
  if (!isOver || policy === "wait") return retryAfterBackoff(b, now, isOver ? undefined : gateWaitMs - unreachableMs);
  const { gate } = b.state;
  if (gate !== undefined) updateGate(b, gate, { request: now, digest: undefined });
  markApproved(b, true);
}

function retryAfterBackoff(b: StepBuilder, request: ApprovalRequest, atMostMs = Infinity): void {
  const { gate } = b.state;
  if (gate === undefined) return;
  updateGate(b, gate, { activity: "backoff", request: { ...request, tries: request.tries + 1 } });
  b.setTimer("gate", Math.min(gateBackoffMs(request.tries), atMostMs));
}

function gateBackoffMs(tries: number): number {
  return Math.min(GATE_BACKOFF_MAX_MS, GATE_BACKOFF_FIRST_MS * 2 ** Math.min(tries, 10));
}

/** Ends the backoff, so that the next step repeats any request that is still needed. */
export function onGateBackoffElapsed(b: StepBuilder): void {
  const { gate } = b.state;
  if (gate?.activity === "backoff") updateGate(b, gate, { activity: "none" });
}

/**
 * Cancels the approval request of a trigger that no longer waits, and releases the fleet lock once nothing needs it.
 */
export function releaseUnneededFleetLock(b: StepBuilder): void {
  const { gate, pending } = b.state;
  if (gate === undefined) return;
  if (gate.request !== undefined && pending?.waitReason !== "gate") updateGate(b, gate, { request: undefined });
  // An approval expires if no handoff used it while the event that delivered it was handled.
  else if (gate.request?.isApproved) updateGate(b, gate, { request: { ...gate.request, isApproved: false } });
  const now = b.state.gate ?? gate;
  const { lock, activity } = now;
  if (lock === undefined || !canReleaseLock(b.state, lock)) return;
  // The first release attempt skips the backoff, because a shutdown has no time for it.
  if (activity !== "none" && !(activity === "backoff" && lock.failedReleases === 0)) return;
  // Cancel the retry, or it would reacquire the lock that was just released.
  if (lock.isReleased && b.state.retry?.isGated) b.set({ retry: undefined });
  updateGate(b, now, { activity: "leaving" });
  b.addEffects({ kind: "release_fleet_lock" });
}

function canReleaseLock(state: State, { keptFor, isReleased, isInherited }: FleetLockState): boolean {
  const { gate, phase, probation, retry } = state;
  if (isReleased && phase.kind !== "replacing") return true;
  if (keptFor !== undefined) return false;
  // A start that is refused, for example because the base id is in use, must not release the running supervisor's lock.
  if (isInherited && (phase.kind === "stopping" || phase.kind === "ended")) return false;
  switch (phase.kind) {
    case "serving":
      return !gate?.request && (probation === undefined || probation.step.kind === "ended") && !retry?.isGated;
    case "stopping":
      return phase.after === undefined;
    case "handing_over":
    case "superseded":
    case "standing_by":
    case "ended":
      return true;
    case "idle":
    case "joining":
    case "starting":
    case "pausing":
    case "replacing":
      return false;
  }
}

/** Handles the result of releasing the fleet lock. A failed release is retried with backoff. */
export function onFleetLockReleased(b: StepBuilder, problem: string | undefined): void {
  const { gate } = b.state;
  if (gate?.activity !== "leaving") return;
  const { lock } = gate;
  if (problem === undefined || lock === undefined) {
    updateGate(b, gate, { activity: "none", lock: undefined });
    if (lock?.isCertain) b.report({ kind: "fleet_lock_released", heldMs: b.nowMs - lock.sinceMs });
    return;
  }
  if (lock.failedReleases === 0) b.report({ kind: "gate_unreachable", problem, unreachableMs: 0, policy: "wait" });
  updateGate(b, gate, { activity: "backoff", lock: { ...lock, failedReleases: lock.failedReleases + 1 } });
  b.setTimer("gate", gateBackoffMs(lock.failedReleases));
}

/** Releases the fleet lock at an operator's request, even if this supervisor has no record of holding it. */
export function forceReleaseFleetLock(b: StepBuilder): void {
  const { gate } = b.state;
  if (gate === undefined) return;
  const { sinceMs, failedReleases } = gate.lock ?? { sinceMs: b.nowMs, failedReleases: 0 };
  updateGate(b, gate, { lock: { sinceMs, failedReleases, isCertain: true, isReleased: true } });
}

/** Keeps the fleet lock after a failed handoff or probation, so that no other node applies the change. */
export function holdLockAfterFailure(b: StepBuilder, failure: Refusal): void {
  const { detail } = failure;
  const { gate } = b.state;
  if (!gate?.lock?.isCertain || gate.lock.isReleased || !refusalPolicy(failure).stopsRollout) return;
  updateGate(b, gate, { lock: { ...gate.lock, keptFor: detail, isInherited: false } });
  if (gate.lock.keptFor === detail) return;
  b.addEffects({ kind: "save_fleet_lock", why: detail });
  b.report({ kind: "fleet_lock_kept", why: detail });
}

/**
 * Allows the fleet lock to be released again, because the failed change has been reverted or replaced. That is not the
 * case while a file still has content that was rolled back, which the other nodes would get next.
 */
export function stopKeepingFleetLockForFailure(b: StepBuilder): void {
  const { gate, rolledBack, isConfigFileRolledBack } = b.state;
  if (gate?.lock?.keptFor === undefined) return;
  if (isConfigFileRolledBack || (rolledBack.bootstrap ?? rolledBack.binary) !== undefined) return;
  updateGate(b, gate, { lock: { ...gate.lock, keptFor: undefined } });
}

/**
 * Stops keeping a lock that the previous supervisor kept, because the failed change was reverted before this one
 * started. No file change would ever release it.
 */
export function releaseInheritedLockOfRevertedChange(b: StepBuilder): void {
  if (b.state.gate?.lock?.isInherited) stopKeepingFleetLockForFailure(b);
}
