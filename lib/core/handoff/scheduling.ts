/**
 * Decides when queued triggers may start their handoff, and reports why they wait.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { QueuedTriggers, WaitReason } from "../model/state.ts";
import { handBackAfterFailedProbation, handBackOnRequest } from "../probation/hand_back.ts";
import { rollbackPlan, takeRollbackAttempt } from "../probation/rollback.ts";
import { beginHandoff, beginRecoveryHandoff } from "./begin.ts";
import { drainTimeEndMs, remainingPredecessors } from "../drain/draining.ts";
import { consumeOrRequestGateApproval } from "../gate/gate.ts";
import { dequeueTriggers, dropQueuedChangeIfKnownInvalid } from "../triggers/triggers.ts";

/** Starts a pending rollback, a recovery or the queued handoff if nothing blocks it. Otherwise records why it waits. */
export function startQueuedHandoffIfUnblocked(b: StepBuilder): void {
  const { phase, pending, unreadUdpAttempt } = b.state;
  if (phase.kind === "serving") {
    handBackAfterFailedProbation(b, phase.epoch);
    if (b.state.handBack !== undefined) return pending && deferTriggers(b, pending, "handoff");
  }
  if (phase.kind === "serving" && rollbackPlan(b.state) !== undefined) {
    const plan = phase.health.kind === "hung" ? undefined : takeRollbackAttempt(b);
    if (plan !== undefined) return beginRecoveryHandoff(b, phase, "probation", plan);
    // Only a cold restart can replace a hung epoch, so it does not wait for the rollback.
    if (rollbackPlan(b.state) !== undefined && !pending?.drained) {
      return pending && deferTriggers(b, pending, "handoff");
    }
  }
  if (phase.kind === "serving" && phase.epoch.attempt === unreadUdpAttempt && phase.health.kind === "answering") {
    b.set({ unreadUdpAttempt: undefined });
    beginRecoveryHandoff(b, phase, "recovery", phase.epoch.plan);
    return startQueuedHandoffIfUnblocked(b);
  }
  if (pending === undefined) return;
  const isHandoffRunning = phase.kind === "replacing" || (phase.kind === "stopping" && phase.after !== undefined);
  if (isHandoffRunning) return deferTriggers(b, pending, "handoff");
  // Wait until the binary store's `current` and `previous` symlinks are written, or the preflight could pick a binary
  // that is about to be rolled back.
  if (phase.kind !== "serving" || b.state.switched?.kind === "settling") return;
  const jitterMs = pending.notBeforeMs - b.nowMs;
  if (jitterMs > 0) return deferTriggers(b, pending, "jitter", jitterMs);
  // A successor needs the serving epoch's sockets, which a hung epoch does not hand over.
  if (phase.health.kind === "hung" && !pending.drained) return deferTriggers(b, pending, "hung");
  const drainMs = pending.drained || pending.rollbackTo !== undefined ? 0 : timeUntilRoomToDrainMs(b);
  if (drainMs > 0) return deferTriggers(b, pending, "predecessor_drains", drainMs);
  if (!consumeOrRequestGateApproval(b, pending)) return deferTriggers(b, pending, "gate");
  const triggers = dequeueTriggers(b, pending);
  if (!handBackOnRequest(b, phase.epoch, triggers)) beginHandoff(b, phase, triggers);
}

/** Returns the time until every draining epoch that another handoff would terminate has had its `drain_time`. */
function timeUntilRoomToDrainMs(b: StepBuilder): number {
  const draining = remainingPredecessors(b.state);
  const oldestOwn = b.state.isMemoryShort ? draining.findLast(({ process }) => process !== undefined) : undefined;
  const displaced = draining.filter((entry, index) =>
    entry.sharesUdp || entry === oldestOwn || index >= b.settings.maxDrainingEpochs - 1
  );
  return Math.max(0, ...displaced.map((entry) => drainTimeEndMs(b, entry) - b.nowMs));
}

function deferTriggers(b: StepBuilder, pending: QueuedTriggers, reason: WaitReason, waitMs?: number): void {
  if (dropQueuedChangeIfKnownInvalid(b, pending) || pending.waitReason === reason) return;
  b.set({ pending: { ...pending, waitReason: reason, untilMs: waitMs === undefined ? undefined : b.nowMs + waitMs } });
  b.report({ kind: "trigger_deferred", reason, waitMs });
  if (waitMs !== undefined && reason === "jitter") b.setTimer(reason, waitMs);
}

/**
 * Clears the recorded wait reason, so that the next scheduling pass sets the timer again if it fired slightly early.
 */
export function clearQueuedTriggersWaitReason(b: StepBuilder): void {
  const { pending } = b.state;
  if (pending !== undefined) b.set({ pending: { ...pending, waitReason: undefined } });
}
