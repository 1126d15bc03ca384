/**
 * Returns to `serving` after a failed handoff: reaps the successor, repairs the shared memory, records the refusal and
 * schedules a retry. The serving epoch is not affected, because nothing reaches it before the commit.
 *
 * @module
 */

import type { Child } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { type Handoff, isRecoveryHandoff } from "../model/envoys.ts";
import type { Replacing } from "../model/state.ts";
import { DISK_RETRY_MS } from "../model/timing.ts";
import { killChild } from "../envoys/termination.ts";
import { enterServing } from "../lifecycle/enter_serving.ts";
import type { Refusal } from "../model/refusal.ts";
import { reportHandoffFailedAndRevertBinary } from "../lifecycle/handoff_outcome.ts";
import { findEarlierRefusal, recheckWatchedFiles } from "../triggers/triggers.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";
import { rememberRefusal } from "../envoys/refused_content.ts";

/** The digests of the bootstrap and the binary that a preflight checked. */
export type CheckedDigests = { readonly bootstrapDigest: string; readonly binaryDigest: string };

/** Fails a handoff whose successor was never spawned. The shared memory needs no repair. */
export function failBeforeSpawn(
  b: StepBuilder,
  phase: Replacing,
  reason: Refusal,
  checked: CheckedDigests | undefined,
): void {
  b.set({ refusals: b.state.refusals + 1 });
  finishFailedHandoff(b, phase, reason, checked);
}

/** Kills a successor that has failed. */
export function killSuccessor(b: StepBuilder, phase: Replacing, child: Child, reason: Refusal): void {
  b.setPhase({ ...phase, step: { kind: "ending", child, refusal: reason } });
  killChild(b, child);
}

/**
 * Requests a repair of the shared memory after a failed successor has been reaped or aborted.
 *
 * A child that dies while initialising leaves the INITIALIZING flag set, and every later epoch would exit with
 * "previous envoy process is still initializing" (Envoy 1.38.3 to 1.40.0).
 */
export function repairAfterFailedSuccessor(b: StepBuilder, phase: Replacing, child: Child, reason: Refusal): void {
  const { attempt, plan } = child;
  b.setPhase({ ...phase, step: { kind: "repairing", attempt, plan, refusal: reason } });
  b.addEffects({ kind: "repair_segment", attempt });
}

/** Reports a failed handoff and resumes serving. Any successor must have been reaped or aborted. */
export function finishFailedHandoff(
  b: StepBuilder,
  phase: Replacing,
  reason: Refusal,
  checked: CheckedDigests | undefined,
): void {
  const { handoff, from } = phase;
  reportHandoffFailedAndRevertBinary(b, phase, reason);
  applyRefusalPolicy(b, handoff, reason, checked);
  enterServing(b, { epoch: from });
  // A watched file was edited during this handoff, which used the older content.
  if (checked !== undefined && b.state.seenChangedAtMs >= handoff.beganAtMs) recheckWatchedFiles(b);
}

/** Records the refused content and schedules a retry, as far as the refusal's policy asks for them. */
function applyRefusalPolicy(
  b: StepBuilder,
  handoff: Handoff,
  reason: Refusal,
  checked: CheckedDigests | undefined,
): void {
  const earlier = checked && findEarlierRefusal(b.state, checked.bootstrapDigest, checked.binaryDigest);
  if (reason.name === "refused_before" && earlier !== undefined) {
    // A new trigger cancelled the scheduled retry of this content. Resume its remaining attempts.
    return scheduleRetry(b, handoff, earlier.tries, earlier.refusal);
  }
  const { blamesContent, retry } = refusalPolicy(reason);
  if (blamesContent) {
    if (isRecoveryHandoff(handoff)) return;
    recordRefusal(b, handoff, reason, checked);
  }
  // Handoffs with these trigger sources are never retried. A failed push or rollback switches the binary back and
  // reports to its caller. An automatic rollback has its own backoff, and a retry would start the bad
  // configuration again.
  const { source, when, tries, isGated } = handoff;
  const isSingleAttempt = source === "push" || source === "rollback" || source === "probation";
  if (retry === "on_xds_update") {
    const isNeeded = !isSingleAttempt && b.state.pending === undefined;
    b.set({ retry: isNeeded ? { when, tries, isGated } : undefined });
  } else if (!isSingleAttempt) scheduleRetry(b, handoff, tries, reason);
}

function recordRefusal(b: StepBuilder, handoff: Handoff, reason: Refusal, checked: CheckedDigests | undefined): void {
  // If a file that the bootstrap references changed during the handoff, that may have fixed the failure. Do not record
  // the bootstrap and binary as refused.
  const blamed = b.state.filesChangedAtMs < handoff.beganAtMs ? checked : undefined;
  rememberRefusal(b, reason, blamed, handoff.tries);
}

function scheduleRetry(b: StepBuilder, { when, isGated }: Handoff, tried: number, reason: Refusal): void {
  const { retry } = refusalPolicy(reason);
  if (retry === "never") return;
  const isUnlimited = retry === "forever" || retry === "forever_slowly";
  const tries = isUnlimited ? 0 : tried;
  const isOver = !isUnlimited && tries >= b.settings.retryLimit;
  // A queued trigger makes the retry unnecessary.
  if (isOver || b.state.pending !== undefined) return b.set({ retry: undefined });
  const waitMs = retry === "forever_slowly" ? DISK_RETRY_MS : b.settings.retryBackoffMs * 2 ** tries;
  b.set({ retry: { when, tries: tries + 1, isGated } });
  b.setTimer("retry", waitMs);
  b.report({ kind: "retry_planned", waitMs, tries: isUnlimited ? 0 : tries + 1, limit: b.settings.retryLimit });
}
