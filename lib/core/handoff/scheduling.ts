/**
 * Decides when queued triggers may start their handoff, and reports why they wait.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { QueuedTriggers, Serving, WaitReason } from "../model/state.ts";
import { rollbackPlan, takeDueRollback } from "../probation/rollback.ts";
import { isAdminSilent } from "../envoys/health.ts";
import { beginHandoff } from "./begin.ts";
import { describeCutsOfNextHandoff, drainTimeEndMs, listDisplacedEpochs } from "../drain/draining.ts";
import { explainMissingApproval } from "../gate/approval.ts";
import {
  dequeueTriggers,
  digestsForNextHandoff,
  doWatchedFilesMatchCurrentPlan,
  dropQueuedChangeIfKnownInvalid,
  dropRequests,
} from "../triggers/triggers.ts";
import { refusal } from "../model/refusal.ts";
import type { HandoffRequest } from "../model/envoys.ts";

/** Starts a pending rollback, a recovery or the queued handoff if nothing blocks it. Otherwise records why it waits. */
export function startQueuedHandoffIfUnblocked(b: StepBuilder): void {
  const { phase, pending, handBack } = b.state;
  if (phase.kind === "serving") {
    if (handBack !== undefined) return pending && deferTriggers(b, pending, "handoff");
    const recovery = takeDueRollback(b, isAdminSilent(b.state, phase.epoch)) ?? takeDueUdpRecovery(b, phase);
    if (recovery !== undefined) {
      beginHandoff(b, phase, recovery);
      return startQueuedHandoffIfUnblocked(b);
    }
    // Only a cold restart can replace an epoch with a silent admin, so it does not wait for the rollback.
    if (rollbackPlan(b.state) !== undefined && !pending?.cold) {
      return pending && deferTriggers(b, pending, "handoff");
    }
  }
  if (pending === undefined) return;
  const isHandoffRunning = phase.kind === "replacing" || (phase.kind === "stopping" && phase.after !== undefined);
  if (isHandoffRunning) return deferTriggers(b, pending, "handoff");
  // Wait until the binary store's `current` and `previous` symlinks are written, or the preflight could pick a binary
  // that is about to be rolled back.
  if (phase.kind !== "serving" || b.state.switched?.kind === "settling") return;
  const jitterMs = pending.notBeforeMs - b.nowMs;
  if (jitterMs > 0) return deferTriggers(b, pending, "jitter", jitterMs);
  // A successor needs the serving epoch's sockets, which only its main thread can hand over.
  if (isAdminSilent(b.state, phase.epoch) && !pending.cold) return deferTriggers(b, pending, "admin_silent");
  const drainMs = pending.cold || pending.rollbackTo !== undefined ? 0 : timeUntilRoomToDrainMs(b);
  if (drainMs > 0) return deferTriggers(b, pending, "predecessor_drains", drainMs);
  const [bootstrapDigest] = digestsForNextHandoff(b.state, phase.epoch.plan);
  const whyUnapproved = pending.isGated ? explainMissingApproval(b, bootstrapDigest) : undefined;
  if (whyUnapproved !== undefined) return waitForApproval(b, pending, whyUnapproved);
  const { sources, requests, when, force, cold, isGated, rollbackTo, isReplacement } = dequeueTriggers(b, pending);
  const source = rollbackTo === undefined ? sources[0] ?? "signal" : "rollback";
  const tries = source === "retry" ? b.state.retry?.tries ?? 0 : 0;
  if (when === "always" || !doWatchedFilesMatchCurrentPlan(b.state)) {
    return beginHandoff(b, phase, {
      source,
      requests,
      when,
      force,
      tries,
      cold,
      isGated,
      rollbackTo,
      isReplacement,
    });
  }
  b.set({ retry: undefined });
  dropRequests(b, source, requests, refusal("unchanged", "the serving epoch already runs this content"));
}

/** Returns a handoff to the same plan if nothing reads the UDP sockets, because the predecessor has died. */
function takeDueUdpRecovery(b: StepBuilder, { epoch }: Serving): HandoffRequest | undefined {
  const { attempt, plan } = epoch;
  if (attempt !== b.state.unreadUdpAttempt || isAdminSilent(b.state, epoch) || rollbackPlan(b.state)) return undefined;
  b.set({ unreadUdpAttempt: undefined });
  return { source: "recovery", requests: [], when: "always", force: false, tries: 0, plan };
}

/** Returns the time until every draining epoch that another handoff would terminate has had its `drain_time`. */
function timeUntilRoomToDrainMs(b: StepBuilder): number {
  return Math.max(0, ...listDisplacedEpochs(b).map((entry) => drainTimeEndMs(b, entry) - b.nowMs));
}

function waitForApproval(b: StepBuilder, pending: QueuedTriggers, why: string): void {
  deferTriggers(b, pending, "gate");
  const deferred = b.state.pending;
  if (deferred === undefined || deferred.whyUnapproved === why) return;
  b.set({ pending: { ...deferred, whyUnapproved: why } });
  b.report({ kind: "gate_closed", why, isFileUsable: b.state.gate?.problem === undefined });
}

function deferTriggers(b: StepBuilder, pending: QueuedTriggers, reason: WaitReason, waitMs?: number): void {
  if (dropQueuedChangeIfKnownInvalid(b, pending) || pending.waitReason === reason) return;
  b.set({ pending: { ...pending, waitReason: reason, untilMs: waitMs === undefined ? undefined : b.nowMs + waitMs } });
  const cuts = reason === "predecessor_drains" ? describeCutsOfNextHandoff(b) : undefined;
  b.report({ kind: "trigger_deferred", reason, waitMs, cuts });
  if (waitMs !== undefined && reason === "jitter") b.setTimer(reason, waitMs);
}

/**
 * Clears the recorded wait reason, so that the next scheduling pass sets the timer again if it fired slightly early.
 */
export function clearQueuedTriggersWaitReason(b: StepBuilder): void {
  const { pending } = b.state;
  if (pending !== undefined) b.set({ pending: { ...pending, waitReason: undefined } });
}
