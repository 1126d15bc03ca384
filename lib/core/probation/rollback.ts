/**
 * Keeps the last good plan, and tracks the rollback of a failed probation. desired/ makes that plan the desired one.
 *
 * @module
 */

import type { Event } from "../model/event.ts";
import { desiredPlan, type Inputs, isSamePlan } from "../model/inputs.ts";
import type { Plan } from "../model/epoch.ts";
import type { Probation } from "../model/probation.ts";
import { isReplaceablePod, type Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { acceptFallbackFiles } from "../desired/reconcile.ts";
import { mayRetry } from "../desired/retry.ts";
import { rollBackFailedPlan } from "../desired/requests.ts";

/** Makes `plan` the target of the next automatic rollback, for the next supervisor too. */
export function setLastGood(b: StepBuilder, plan: Plan): void {
  b.set({ lastGood: plan });
  b.addEffects({ kind: "save_last_good", plan });
}

/**
 * Takes over the previous supervisor's last good plan, so that a start with another one is on probation. A new pod or
 * slot gets none: it must fail with a bad plan, and the old one keeps serving.
 */
export function restoreLastGood(b: StepBuilder, lastGood: Inputs | undefined): void {
  if (b.settings.slot === undefined && !isReplaceablePod(b.settings)) b.set({ lastGood });
}

/** Whether the plan on probation differs from the last good one. It does not after a plain SIGHUP. */
export function isRollbackPossible({ probation, lastGood }: State): boolean {
  return lastGood !== undefined && !isSamePlan(probation?.plan, lastGood);
}

/**
 * Decides to roll back the plan whose probation has failed. That takes effect now and not at the commit, because the
 * failed plan must not return if epochd dies in between.
 */
export function beginRollback(b: StepBuilder, probation: Probation, why: string): void {
  b.set({ probation: { ...probation, step: { kind: "rolling_back", why, failedAtMs: b.nowMs } } });
  // With `rollback_on: never` only a pushed binary is rolled back, and an edit of the bootstrap is applied again.
  rollBackFailedPlan(b, probation.plan, why, b.settings.rollbackOn === "never" ? ["binary"] : undefined);
}

/** Returns the bootstrap that the other container serves if the unfinished probation is rolled back by a hand-back. */
export function findHandBackBootstrap({ probation }: State, { rollbackOn }: Settings): string | undefined {
  return rollbackOn === "never" || probation?.step.kind === "ended" ? undefined : probation?.handBackTo;
}

/** Ends a rollback for which no further attempt is planned. Its override stays. */
export function giveUpHopelessRollback(b: StepBuilder): void {
  const { phase, queued, failure, handBack, probation } = b.state;
  if (probation?.step.kind !== "rolling_back" || phase.kind !== "serving" || queued || handBack) return;
  if (findHandBackBootstrap(b.state, b.settings) !== undefined) return;
  const isHopeless = failure === undefined ? isSamePlan(desiredPlan(b.state), phase.epoch.plan) : !mayRetry(b, failure);
  if (isHopeless) finishRollback(b, undefined);
}

/** Ends the rollback. `rollbackEpoch` runs the last good plan, and is undefined if the rollback did not succeed. */
export function finishRollback(b: StepBuilder, rollbackEpoch: number | undefined): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "rolling_back") return;
  const { why, failedAtMs: endedAtMs } = probation.step;
  const step = { kind: "ended", outcome: "failed", why, endedAtMs, rollbackEpoch } as const;
  b.set({ probation: { ...probation, step } });
}

/** Takes the plan that a preflight has passed. If the last good plan's content is gone, it cannot be rolled back to. */
export function onPreflightPassed(
  b: StepBuilder,
  requested: Inputs,
  { plan, unavailable }: Extract<Event, { kind: "preflight_passed" }>,
): void {
  if (unavailable !== undefined && isSamePlan(requested, b.state.lastGood)) finishRollback(b, undefined);
  acceptFallbackFiles(b, requested, plan, unavailable);
}
