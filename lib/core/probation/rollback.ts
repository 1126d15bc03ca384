/**
 * Rolls back a change: after its probation has failed, or on request. The handoff or restart itself is an ordinary one.
 *
 * @module
 */

import type { Epoch, Plan } from "../model/epoch.ts";
import type { Probation, RollbackTarget } from "../model/probation.ts";
import { refusal } from "../model/refusal.ts";
import { MAX_REFUSED, type State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { backoffMs, ROLLBACK_TRIES } from "../model/timing.ts";
import { holdLockAfterFailure } from "../gate/gate.ts";
import { revertBinarySymlinksAfterRollback } from "./binary_symlinks.ts";
import { markFileRolledBack, setLastGood } from "./last_good.ts";

/** Whether the plan on probation differs from the last good one. It does not after a plain SIGHUP. */
export function isRollbackPossible({ probation, lastGood }: State): boolean {
  return lastGood !== undefined && probation?.plan.key !== lastGood.key;
}

/** Decides to replace the plan whose probation has failed with the last good one, and blocks what has changed. */
export function beginRollback(b: StepBuilder, probation: Probation, why: string): void {
  const { lastGood } = b.state;
  if (lastGood === undefined) return;
  const { bootstrapDigest, binaryDigest, isBinaryStored } = probation.plan;
  const errors = probation.step.kind === "running" ? probation.step.errors : undefined;
  const step = { kind: "rolling_back", why, errors, failedAtMs: b.nowMs, tries: 0, notBeforeMs: b.nowMs } as const;
  b.set({ probation: { ...probation, step } });
  const reason = refusal("probation_failed", why);
  // With `rollback_on: never` only the pushed binary is rolled back, and an edit of the bootstrap is applied again.
  if (bootstrapDigest !== lastGood.bootstrapDigest && b.settings.rollbackOn !== "never") {
    markFileRolledBack(b, "bootstrap", bootstrapDigest, reason);
  }
  if (binaryDigest !== lastGood.binaryDigest) {
    if (isBinaryStored) {
      const entry = { refusal: reason, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: b.settings.retryLimit };
      b.set({ refused: [entry, ...b.state.refused].slice(0, MAX_REFUSED) });
      revertBinarySymlinksAfterRollback(b, why, probation.plan, lastGood);
    } else markFileRolledBack(b, "binary", binaryDigest, reason);
  }
  setLastGood(b, lastGood);
}

/** Returns the plan that a failed probation is being rolled back to, if any. */
export function rollbackPlan({ probation, lastGood }: State): Plan | undefined {
  return probation?.step.kind === "rolling_back" ? lastGood : undefined;
}

/**
 * Counts an attempt to roll back by a handoff, or gives the rollback up after `ROLLBACK_TRIES`.
 *
 * @returns The plan to start now. Undefined if no attempt is due.
 */
export function takeRollbackAttempt(b: StepBuilder): Plan | undefined {
  const { probation, lastGood } = b.state;
  if (probation?.step.kind !== "rolling_back") return undefined;
  const { step } = probation;
  if (step.tries >= ROLLBACK_TRIES) return void finishRollback(b, undefined);
  if (b.nowMs < step.notBeforeMs) return undefined;
  const waitMs = backoffMs(step.tries);
  b.set({ probation: { ...probation, step: { ...step, tries: step.tries + 1, notBeforeMs: b.nowMs + waitMs } } });
  b.setTimer("probation", waitMs);
  return lastGood;
}

/** Ends the rollback. `rollbackEpoch` runs the last good plan, and is undefined if the rollback did not succeed. */
export function finishRollback(b: StepBuilder, rollbackEpoch: number | undefined): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "rolling_back") return;
  const { why, failedAtMs: endedAtMs } = probation.step;
  const step = { kind: "ended", outcome: "failed", why, endedAtMs, rollbackEpoch } as const;
  b.set({ probation: { ...probation, step } });
}

/** Makes the plan that `epochd rollback` has restored the last good one, and blocks the files that differ from it. */
export function finishManualRollback(b: StepBuilder, { plan }: Epoch, { fileDigests }: RollbackTarget): void {
  const reason = refusal("rolled_back", "rolled back on request");
  // A node that still has the fleet lock was trying this change for the fleet.
  holdLockAfterFailure(b, reason);
  b.set({ probation: undefined, rolledBack: {} });
  for (const [subject, digest] of [["bootstrap", plan.bootstrapDigest], ["binary", plan.binaryDigest]] as const) {
    const inFile = fileDigests[subject];
    if (inFile !== undefined && inFile !== digest) markFileRolledBack(b, subject, inFile, reason);
  }
  setLastGood(b, plan);
}
