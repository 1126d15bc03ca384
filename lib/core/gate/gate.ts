/**
 * Decides when a trigger needs approval from the fleet's gate, and when this node releases or keeps the fleet lock.
 *
 * @module
 */

import type { Epoch, Plan } from "../model/epoch.ts";
import type { ApprovalRequest, FleetLockState, GateRecord, GateResponse, GateState } from "../model/gate.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Refusal, RefusedBootstrap } from "../model/refusal.ts";
import type { QueuedTriggers, RefusedContent, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { GATE_BACKOFF_FIRST_MS, GATE_BACKOFF_MAX_MS, GATE_PROBATION_MS } from "../model/timing.ts";
import { currentServingEpoch } from "../envoys/running.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";

function updateGate(b: StepBuilder, gate: GateState, patch: Partial<GateState>): void {
  b.set({ gate: { ...gate, ...patch } });
}

/**
 * Enables the fleet's rollout gate before the first start, and inherits any fleet lock that the previous supervisor
 * held.
 */
export function onGateRecordLoaded(b: StepBuilder, { lock, approved, isByDigest }: GateRecord): void {
  const held: FleetLockState | undefined = lock &&
    { ...lock, sinceMs: b.nowMs, isCertain: true, isInherited: true, failedReleases: 0 };
  b.set({
    gate: {
      request: undefined,
      lock: held,
      activity: "none",
      digest: undefined,
      isOnProbation: false,
      approved,
      isByDigest,
    },
    firstSnapshot: approved ?? b.state.firstSnapshot,
  });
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
  const refused = gate.isByDigest && pending.when === "changed" ? rolledBackBootstraps(b.state) : [];
  b.addEffects({
    kind: "request_approval",
    serving,
    ...(refused.length === 0 ? {} : { refused }),
  });
  return false;
}

/** Whether these triggers must acquire the fleet lock before their handoff. */
export function needsFleetLock({ gate }: State, { isGated }: QueuedTriggers): boolean {
  return isGated === true && gate !== undefined && !gate.isByDigest;
}

/** Whether the preflight found a different bootstrap from the one that the gate approved. */
export function bootstrapChangedSinceApproval(
  { gate }: State,
  { isGated }: Handoff,
  { bootstrapDigest }: Plan,
): boolean {
  return isGated === true && gate?.digest !== undefined && gate.digest !== bootstrapDigest;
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
      if (response.isAgain && response.digest !== undefined) unblockRolledBackBootstrap(b, response.digest);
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
  const { gate, phase, retry } = state;
  if (isReleased && phase.kind !== "replacing") return true;
  if (keptFor !== undefined) return false;
  // A start that is refused, for example because the base id is in use, must not release the running supervisor's lock.
  if (isInherited && (phase.kind === "stopping" || phase.kind === "ended")) return false;
  switch (phase.kind) {
    case "serving":
      return !gate?.request && !gate?.isOnProbation && !mayStillBeRolledBack(state) && !retry?.isGated;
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

/**
 * Whether the serving epoch may still be rolled back: its error rates are being checked, or its new binary is being
 * watched for an early crash.
 */
function mayStillBeRolledBack({ trial, verdict }: State): boolean {
  return trial !== undefined || (verdict !== undefined && verdict.step.kind !== "over");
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

/** Keeps the fleet lock after a failed handoff or an early crash, so that no other node applies the change. */
export function holdLockAfterFailure(b: StepBuilder, failure: Refusal): void {
  const { detail } = failure;
  const { gate } = b.state;
  if (!gate?.lock?.isCertain || gate.lock.isReleased || !refusalPolicy(failure).stopsRollout) return;
  updateGate(b, gate, { lock: { ...gate.lock, keptFor: detail, isInherited: false } });
  if (gate.lock.keptFor === detail) return;
  b.addEffects({ kind: "save_fleet_lock", why: detail });
  b.report({ kind: "fleet_lock_kept", why: detail });
}

/** Allows the fleet lock to be released again, because the failed change has been reverted or replaced. */
export function stopKeepingFleetLockForFailure(b: StepBuilder): void {
  const { gate } = b.state;
  if (gate?.lock?.keptFor === undefined) return;
  updateGate(b, gate, { lock: { ...gate.lock, keptFor: undefined } });
}

/**
 * Starts the period in which a newly LIVE epoch is watched for an early crash. Until it ends, other nodes wait and a
 * restart uses the previous bootstrap.
 */
export function beginCrashWatchBeforeNextNode(b: StepBuilder, { plan }: Epoch, isRequested: boolean): void {
  if (isRequested) stopKeepingFleetLockForFailure(b);
  const { gate } = b.state;
  if (gate === undefined) return;
  updateGate(b, gate, { isOnProbation: true });
  b.setTimer("proving", Math.max(GATE_PROBATION_MS, b.settings.rollbackWithinMs));
  // The approved bootstrap has started successfully, so reset its count of failed starts.
  if (bootstrapSnapshotFileName(plan) === gate.approved) {
    b.addEffects({ kind: "save_approved_bootstrap", bootstrap: gate.approved });
  }
}

/**
 * Ends the period in which the new epoch is watched for a crash, and saves the serving bootstrap as the one for the
 * next start.
 *
 * @param runsWatchedFiles Whether the serving epoch runs the current content of the watched files.
 */
export function endCrashWatchAndSaveApprovedBootstrap(b: StepBuilder, runsWatchedFiles: boolean): void {
  const { gate } = b.state;
  const newest = currentServingEpoch(b.state);
  if (gate === undefined) return;
  if (mayStillBeRolledBack(b.state)) return b.setTimer("proving", GATE_PROBATION_MS);
  const approved = newest === undefined ? gate.approved : bootstrapSnapshotFileName(newest.plan);
  updateGate(b, gate, { isOnProbation: false, approved });
  // The failed change was reverted before this supervisor started, so no file change will ever release the inherited
  // fleet lock.
  if (runsWatchedFiles && gate.lock?.isInherited) stopKeepingFleetLockForFailure(b);
  if (approved !== undefined && approved !== gate.approved) {
    b.addEffects({ kind: "save_approved_bootstrap", bootstrap: approved });
  }
}

/**
 * Makes other nodes wait longer, for `gate_wait`, because the check of the new epoch's error rates was inconclusive.
 */
export function extendCrashWatchBeforeNextNode(b: StepBuilder): void {
  if (b.state.gate?.isOnProbation) b.setTimer("proving", b.settings.gateWaitMs);
}

function bootstrapSnapshotFileName({ bootstrapPath }: Plan): string {
  return bootstrapPath.slice(bootstrapPath.lastIndexOf("/") + 1);
}

/** Returns the digest of the approved bootstrap that the next start may use, as a list of zero or one. */
export function approvedDigests({ gate }: State): readonly string[] {
  return gate?.approved === undefined ? [] : [gate.approved.split(".", 1)[0]!];
}

/** Returns the bootstraps that served on this node and were rolled back, for the gate and the next supervisor. */
export function rolledBackBootstraps({ refused }: State): readonly RefusedBootstrap[] {
  return refused.flatMap(({ hasServed, bootstrapDigest: digest, refusal, mark }) =>
    hasServed && digest !== undefined ? [{ digest, refusal, mark }] : []
  );
}

/** Forgets that a bootstrap was rolled back, so that it may be started again. */
export function unblockRolledBackBootstrap(b: StepBuilder, digest: string): void {
  b.set({ refused: b.state.refused.filter((one) => !one.hasServed || one.bootstrapDigest !== digest) });
}

/** Whether the gate may approve this rolled-back bootstrap again, in which case the change stays queued. */
export function canBeApprovedAgain({ gate }: State, { hasServed }: RefusedContent): boolean {
  return hasServed === true && gate?.isByDigest === true;
}
