/**
 * Records why the desired plan does not serve, and tries it again. A refusal is a result and not a fact about the
 * content, because its cause may be outside the file.
 *
 * @module
 */

import { backoffMs, DISK_RETRY_MS, RETRY_MAX_MS, ROLLBACK_TRIES } from "../model/timing.ts";
import {
  desiredPlan,
  FILE_INPUTS,
  type Inputs,
  isSamePlan,
  listDifferentInputs,
  NO_CONTENT,
  toInputs,
} from "../model/inputs.ts";
import type { Failure, FailureStage } from "../model/desired.ts";
import type { Refusal } from "../model/refusal.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { buildPreflightRequest, hasFilesToApply, isAutomaticRollbackDue, isWatched } from "./plans.ts";
import { currentServingEpoch } from "../envoys/running.ts";
import { dropQueuedChange, enqueue, listQueuedRequests, updateQueuedChange } from "./queue.ts";
import { isTransient, refusalPolicy } from "../model/refusal_policy.ts";

/** Records a failed attempt and schedules the next one, if `plan` is still the desired one. */
export function recordFailure(b: StepBuilder, plan: Inputs, refusal: Refusal, stage: FailureStage): void {
  if (!isSamePlan(plan, desiredPlan(b.state))) return;
  const { attempts = 0, successors = 0, isAtStart } = isSamePlan(b.state.failure?.plan, plan) ? b.state.failure! : {};
  const counts = { attempts: attempts + 1, successors: successors + Number(stage === "successor") };
  const failure = { plan: toInputs(plan), refusal, stage, atMs: b.nowMs, ...counts, isAtStart };
  b.set({ failure });
  if (!mayRetry(b, failure)) return;
  if (refusalPolicy(refusal).retry === "on_xds_update") {
    return b.set({ failure: { ...failure, retry: { kind: "on_xds_update" } } });
  }
  const waitMs = chooseBackoffMs(b, failure);
  b.set({ failure: { ...failure, retry: { kind: "timer", atMs: b.nowMs + waitMs } } });
  b.setTimer("retry", waitMs);
  // Only the first of a series of background checks is reported. After a crash, the recovery decides what comes next.
  if ((stage === "preflight" && attempts > 0) || refusal.name === "superseded_by_crash") return;
  const limited = stage === "successor" ? { tries: counts.successors, limit: getRetryLimit(b) } : {};
  b.report({ kind: "retry_planned", waitMs, ...limited });
}

/** Whether the desired plan gets another attempt after this failure. */
export function mayRetry(b: StepBuilder, { plan, refusal, stage, successors }: Failure): boolean {
  // Only other content helps a missing file, and that is another plan.
  if (stage === "outage" || successors > getRetryLimit(b) || Object.values(plan).includes(NO_CONTENT)) return false;
  if (isTransient(refusal) || isAutomaticRollbackDue(b.state)) return true;
  const serving = currentServingEpoch(b.state);
  const inputs = serving === undefined ? FILE_INPUTS : listDifferentInputs(plan, serving.plan);
  const hasNewerFiles = serving !== undefined && hasFilesToApply(b, serving.spawnedAtMs);
  return hasNewerFiles || inputs.some((name) => isWatched(b.settings, name));
}

function getRetryLimit({ state, settings }: StepBuilder): number {
  return isAutomaticRollbackDue(state) ? Math.max(settings.retryLimit, ROLLBACK_TRIES - 1) : settings.retryLimit;
}

function chooseBackoffMs({ state, settings: { retryBackoffMs } }: StepBuilder, { refusal, attempts }: Failure): number {
  const { retry } = refusalPolicy(refusal);
  const grow = (firstMs: number, factor: number) => Math.min(RETRY_MAX_MS, firstMs * factor ** (attempts - 1));
  if (isAutomaticRollbackDue(state)) return grow(backoffMs(0), 2);
  if (retry === "steadily") return retryBackoffMs;
  if (retry === "after_disk_delay") return DISK_RETRY_MS;
  // By default 5, 15 and 45 s, so that the attempts that `retry_limit` allows span more than a minute.
  return retry === "soon" ? grow(retryBackoffMs, 2) : grow(5 * retryBackoffMs, 3);
}

/** Forgets the last failure, so that the desired plan is tried immediately. */
export function forgetFailure(b: StepBuilder): void {
  if (b.state.failure !== undefined) b.set({ failure: undefined });
}

/** Starts the next attempt. After a refused preflight that is a background check, which stays out of the history. */
export function onRetryDue(b: StepBuilder): void {
  const { failure, queued, phase } = b.state;
  if (failure?.retry === undefined) return;
  // The edit that is being debounced may be the fix.
  if (b.state.debouncing !== undefined) return b.setTimer("retry", b.settings.debounceMs);
  b.set({ failure: { ...failure, retry: undefined } });
  if (queued !== undefined) return;
  if (failure.stage === "preflight" && phase.kind === "serving") checkInBackground(b, failure.plan);
  else enqueue(b, "retry");
}

/** Retries a change that waited for the serving epoch to accept an xDS update. */
export function onXdsRejectionsCleared(b: StepBuilder): void {
  if (b.state.failure?.retry?.kind === "on_xds_update") onRetryDue(b);
}

/** Runs the preflight that a handoff to `plan` would have, without beginning one. */
export function checkInBackground(b: StepBuilder, plan: Inputs): void {
  const isRollback = isAutomaticRollbackDue(b.state);
  const cold = isRollback && b.state.probation?.needsColdRestart;
  const request = buildPreflightRequest(b.state, { plan, source: isRollback ? "probation" : "retry", cold });
  b.addEffects({ kind: "check_plan", ...request });
}

/** Handles the result of a background check, if that was of the desired plan. */
export function onPlanChecked(b: StepBuilder, plan: Inputs, refusal: Refusal | undefined): void {
  const { failure, queued, phase } = b.state;
  if (!isSamePlan(plan, desiredPlan(b.state))) return;
  if (queued !== undefined) {
    if (refusal === undefined || refusalPolicy(refusal).decidedBy !== "content") return;
    // The author of a request may be about to fix the file. An edit is dropped, so that its error shows immediately.
    if (listQueuedRequests(b.state).length > 0) return updateQueuedChange(b, { refusal });
    dropQueuedChange(b, refusal);
    return recordFailure(b, plan, refusal, "preflight");
  }
  const isAwaited = failure?.stage === "preflight" && failure.retry === undefined && mayRetry(b, failure);
  if (!isAwaited || (phase.kind === "replacing" && isSamePlan(phase.handoff.plan, plan))) return;
  if (refusal === undefined) enqueue(b, "retry");
  else recordFailure(b, plan, refusal, "preflight");
}
