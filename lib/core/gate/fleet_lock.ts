/**
 * Decides when this node releases the fleet lock, and when it keeps the lock so that no other node applies a change.
 *
 * @module
 */

import type { ChangeResult, FleetLockState } from "../model/gate.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";
import { gateBackoffMs, updateGate } from "./approval.ts";
import { doWatchedFilesMatchCurrentPlan, runningOrStartingPlan } from "../triggers/triggers.ts";

/** Keeps the fleet lock, or stops keeping it, according to what has become of a change. */
export function onChangeResult(b: StepBuilder, result: ChangeResult): void {
  const isInherited = b.state.gate?.lock?.isInherited;
  switch (result.kind) {
    case "failed":
      return keepLock(b, result.refusal);
    case "applied":
      return stopKeepingLock(b);
    case "reverted":
      return isChangeInDoubt(b.state) ? undefined : stopKeepingLock(b);
    case "passed":
      // The failed change was reverted before this supervisor started, so no file change would ever release the lock.
      return isInherited && doWatchedFilesMatchCurrentPlan(b.state) ? stopKeepingLock(b) : undefined;
    case "unknown":
      // A lock that was acquired during the first start's probation belongs to the next change.
      return result.isFirstStart && !isInherited ? undefined : keepLock(b, refusal("probation_failed", result.why));
  }
}

function keepLock(b: StepBuilder, failure: Refusal): void {
  const { gate } = b.state;
  if (!gate?.lock?.isCertain || gate.lock.isReleased || !refusalPolicy(failure).stopsRollout) return;
  updateGate(b, { lock: { ...gate.lock, keptFor: failure.detail, isInherited: false } });
  if (gate.lock.keptFor === failure.detail) return;
  b.addEffects({ kind: "save_fleet_lock", why: failure.detail });
  b.report({ kind: "fleet_lock_kept", why: failure.detail });
}

/** Does nothing while a file still has content that was rolled back, which the other nodes would get next. */
function stopKeepingLock(b: StepBuilder): void {
  const { gate, rolledBack, isConfigFileRolledBack } = b.state;
  if (gate?.lock?.keptFor === undefined) return;
  if (isConfigFileRolledBack || (rolledBack.bootstrap ?? rolledBack.binary) !== undefined) return;
  updateGate(b, { lock: { ...gate.lock, keptFor: undefined } });
}

/** Whether the last change did not pass its probation, and the user has not reverted it. */
function isChangeInDoubt(state: State): boolean {
  const { probation } = state;
  if (probation?.handoff === undefined) return false;
  const { plan, step } = probation;
  const current = runningOrStartingPlan(state);
  // It is epochd that reverts the binary store's symlink, and the other nodes would still get that binary.
  const isStoreReverted = plan.isBinaryStored === true && plan.binaryDigest !== current?.binaryDigest;
  if (plan.key !== current?.key && !isStoreReverted) return false;
  return step.kind === "ended" ? step.outcome !== "passed" : step.kind === "rolling_back";
}

/**
 * Cancels the approval request of a trigger that no longer waits, and releases the fleet lock once nothing needs it.
 */
export function releaseUnneededFleetLock(b: StepBuilder): void {
  const { gate, pending } = b.state;
  if (gate === undefined) return;
  if (gate.request !== undefined && pending?.waitReason !== "gate") updateGate(b, { request: undefined });
  // An approval expires if no handoff used it while the event that delivered it was handled.
  else if (gate.request?.isApproved) updateGate(b, { request: { ...gate.request, isApproved: false } });
  const { lock, activity } = gate;
  if (lock === undefined || !canReleaseLock(b.state, lock)) return;
  // The first release attempt skips the backoff, because a shutdown has no time for it.
  if (activity !== "none" && !(activity === "backoff" && lock.failedReleases === 0)) return;
  // Cancel the retry, or it would reacquire the lock that was just released.
  if (lock.isReleased && b.state.retry?.isGated) b.set({ retry: undefined });
  updateGate(b, { activity: "leaving" });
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
  if (b.state.gate?.activity !== "leaving") return;
  const { lock } = b.state.gate;
  if (problem === undefined || lock === undefined) {
    updateGate(b, { activity: "none", lock: undefined });
    if (lock?.isCertain) b.report({ kind: "fleet_lock_released", heldMs: b.nowMs - lock.sinceMs });
    return;
  }
  if (lock.failedReleases === 0) b.report({ kind: "gate_unreachable", problem, unreachableMs: 0, policy: "wait" });
  updateGate(b, { activity: "backoff", lock: { ...lock, failedReleases: lock.failedReleases + 1 } });
  b.setTimer("gate", gateBackoffMs(lock.failedReleases));
}

/** Releases the fleet lock at an operator's request, even if this supervisor has no record of holding it. */
export function forceReleaseFleetLock(b: StepBuilder): void {
  const { sinceMs, failedReleases } = b.state.gate?.lock ?? { sinceMs: b.nowMs, failedReleases: 0 };
  updateGate(b, { lock: { sinceMs, failedReleases, isCertain: true, isReleased: true } });
}
