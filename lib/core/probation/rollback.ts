/**
 * Rolls back a change. `epochd rollback` chooses its target from the history, and a failed probation chooses the last
 * good plan. Both then take an ordinary handoff to that target, and end in `restoreLastGood`.
 *
 * @module
 */

import { digestInPlan, type Plan, snapshotName } from "../model/epoch.ts";
import type { Probation, RollbackTarget, RolledBackFile, WatchedFile } from "../model/probation.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { backoffMs, ROLLBACK_TRIES } from "../model/timing.ts";
import { revertBinarySymlinksAfterRollback } from "./binary_symlinks.ts";
import { configuredPath, setLastGood } from "./last_good.ts";
import type { Settings } from "../model/settings.ts";
import { findLatestMark } from "../model/gate.ts";
import type { HandoffRequest } from "../model/envoys.ts";
import { rememberRefusal } from "../envoys/refused_content.ts";

/** The reason for what `epochd rollback` undoes. */
export const ROLLED_BACK_ON_REQUEST: Refusal = refusal("rolled_back", "rolled back on request");

/** Whether the plan on probation differs from the last good one. It does not after a plain SIGHUP. */
export function isRollbackPossible({ probation, lastGood }: State): boolean {
  return lastGood !== undefined && probation?.plan.key !== lastGood.key;
}

/**
 * Decides to roll back the plan whose probation has failed. That takes effect now and not at the commit, because the
 * failed plan must not return if epochd dies in between.
 */
export function beginRollback(b: StepBuilder, probation: Probation, why: string): void {
  const { lastGood } = b.state;
  if (lastGood === undefined) return;
  const { plan } = probation;
  const step = { kind: "rolling_back", why, failedAtMs: b.nowMs, tries: 0, notBeforeMs: b.nowMs } as const;
  b.set({ probation: { ...probation, step } });
  if (plan.isBinaryStored && plan.binaryDigest !== lastGood.binaryDigest) {
    rememberRefusal(b, refusal("probation_failed", why), plan, b.settings.retryLimit);
    revertBinarySymlinksAfterRollback(b, why, plan, lastGood);
  }
  restoreLastGood(b, lastGood, { why, fileDigests: listFailedFiles(b, plan) });
}

function listFailedFiles({ settings }: StepBuilder, plan: Plan): RollbackTarget["fileDigests"] {
  // With `rollback_on: never` only a pushed binary is rolled back, and an edit of the bootstrap is applied again.
  const bootstrap = settings.rollbackOn === "never" ? undefined : plan.bootstrapDigest;
  return { bootstrap, binary: plan.isBinaryStored ? undefined : plan.binaryDigest };
}

/** Makes `plan` the last good one, and blocks the files that differ from it. */
export function restoreLastGood(b: StepBuilder, plan: Plan, target: Pick<RollbackTarget, "fileDigests" | "why">): void {
  for (const subject of ["bootstrap", "binary"] as const) {
    const file = findFileToBlock(b, subject, digestInPlan(plan, subject), target);
    const content = b.state.seen[subject];
    const hasChanged = content?.kind === "usable" && content.digest !== file?.digest;
    if (file !== undefined && !hasChanged) b.set({ rolledBack: { ...b.state.rolledBack, [subject]: file } });
  }
  setLastGood(b, plan);
}

/** Returns the record of a file that a rollback undoes, or undefined if it has the `restored` digest. */
export function findFileToBlock(
  { state: { gate }, settings }: StepBuilder,
  subject: WatchedFile,
  restored: string,
  { fileDigests: { [subject]: digest }, why }: Pick<RollbackTarget, "fileDigests" | "why">,
): RolledBackFile | undefined {
  if (digest === undefined || digest === restored) return undefined;
  const reason = why === undefined ? ROLLED_BACK_ON_REQUEST : refusal("probation_failed", why);
  const mark = subject === "bootstrap" ? findLatestMark(gate, digest) : undefined;
  return { path: configuredPath(settings, subject), digest, refusal: reason, mark };
}

/** Returns the bootstrap that the other container serves if the unfinished probation is rolled back by a hand-back. */
export function handBackSnapshot({ probation }: State, { rollbackOn }: Settings): string | undefined {
  return rollbackOn === "never" || probation?.step.kind === "ended" ? undefined : probation?.handBackTo;
}

/** Returns the plan that a failed probation is being rolled back to, if any. */
export function rollbackPlan({ probation, lastGood }: State): Plan | undefined {
  return probation?.step.kind === "rolling_back" ? lastGood : undefined;
}

/** Returns the handoff that rolls back the failed probation, if there is one. */
export function buildAutomaticRollback(b: StepBuilder): HandoffRequest | undefined {
  const { probation, lastGood: plan } = b.state;
  if (probation?.step.kind !== "rolling_back" || plan === undefined) return undefined;
  const ofOtherSlot = handBackSnapshot(b.state, b.settings);
  const rollbackTo = {
    snapshot: ofOtherSlot ?? snapshotName(plan),
    isInOtherSlot: ofOtherSlot !== undefined,
    fileDigests: listFailedFiles(b, probation.plan),
    why: probation.step.why,
  };
  const cold = probation.needsColdRestart;
  return { source: "probation", requests: [], when: "always", force: false, tries: 0, cold, rollbackTo, plan };
}

/** Returns the automatic rollback if an attempt is due, and counts that. Gives it up after `ROLLBACK_TRIES`. */
export function takeDueRollback(b: StepBuilder, isAdminSilent: boolean): HandoffRequest | undefined {
  const { probation } = b.state;
  const request = buildAutomaticRollback(b);
  // The other container has its own attempts.
  if (request?.rollbackTo?.isInOtherSlot) return request;
  if (probation?.step.kind !== "rolling_back" || isAdminSilent) return undefined;
  const { step } = probation;
  if (step.tries >= ROLLBACK_TRIES) return void finishRollback(b, undefined);
  if (b.nowMs < step.notBeforeMs) return undefined;
  const waitMs = backoffMs(step.tries);
  b.set({ probation: { ...probation, step: { ...step, tries: step.tries + 1, notBeforeMs: b.nowMs + waitMs } } });
  b.setTimer("probation", waitMs);
  return request;
}

/** Ends the rollback. `rollbackEpoch` runs the last good plan, and is undefined if the rollback did not succeed. */
export function finishRollback(b: StepBuilder, rollbackEpoch: number | undefined): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "rolling_back") return;
  const { why, failedAtMs: endedAtMs } = probation.step;
  const step = { kind: "ended", outcome: "failed", why, endedAtMs, rollbackEpoch } as const;
  b.set({ probation: { ...probation, step } });
}
