/**
 * Decides when the queued change may start its handoff, and reports why it waits.
 *
 * @module
 */

import type { QueuedChange, WaitReason } from "../model/desired.ts";
import type { Serving } from "../model/state.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { beginHandoff } from "./begin.ts";
import { checkInBackground } from "../desired/retry.ts";
import { describeCutsOfNextHandoff, drainTimeEndMs, listDisplacedEpochs } from "../drain/draining.ts";
import { dequeue, describeQueuedHandoff, updateQueuedChange } from "../desired/queue.ts";
import { desiredPlan, isSamePlan } from "../model/inputs.ts";
import { handBackAfterFailedProbation } from "../probation/hand_back.ts";
import { isAdminSilent } from "../envoys/health.ts";
import { rollbackPlan } from "../desired/plans.ts";
import { watchedEpoch } from "../envoys/running.ts";

/** Starts a hand-back, a recovery or the queued change if nothing blocks it. Otherwise records why it waits. */
export function startQueuedHandoffIfUnblocked(b: StepBuilder): void {
  if (b.state.phase.kind === "serving") {
    handBackAfterFailedProbation(b, b.state.phase.epoch);
    beginUdpRecoveryIfDue(b, b.state.phase);
  }
  const { phase, queued, handBack, notBeforeMs } = b.state;
  if (queued === undefined) return;
  const isHandoffRunning = phase.kind === "replacing" || (phase.kind === "stopping" && phase.after !== undefined);
  if (isHandoffRunning || handBack !== undefined) return defer(b, queued, "handoff");
  if (phase.kind !== "serving") return;
  if (notBeforeMs > b.nowMs) return defer(b, queued, "jitter", notBeforeMs - b.nowMs);
  const request = describeQueuedHandoff(b.state, queued);
  // A successor needs the serving epoch's sockets, which only its main thread can hand over.
  if (isAdminSilent(b.state, phase.epoch) && !request.cold) return defer(b, queued, "admin_silent");
  // Whatever replaces a plan that has failed its probation is as urgent as a rollback.
  const isUrgent = request.source === "rollback" || b.state.probation?.step.kind === "rolling_back";
  const drainMs = request.cold || isUrgent ? 0 : timeUntilRoomToDrainMs(b);
  if (drainMs > 0) return defer(b, queued, "predecessor_drains", drainMs);
  const handoff = b.createHandoff(request);
  dequeue(b, handoff);
  beginHandoff(b, phase, handoff);
}

/** Hands off to the same plan if nothing reads the UDP sockets, because the predecessor has died. */
function beginUdpRecoveryIfDue(b: StepBuilder, phase: Serving): void {
  const { state } = b;
  const { attempt, plan } = phase.epoch;
  if (attempt !== state.unreadUdpAttempt || isAdminSilent(state, phase.epoch)) return;
  if (rollbackPlan(state) !== undefined || state.handBack !== undefined) return;
  b.set({ unreadUdpAttempt: undefined });
  beginHandoff(b, phase, b.createHandoff({ source: "recovery", requests: [], plan }));
}

/** Returns the time until every draining epoch that another handoff would terminate has had its `drain_time`. */
function timeUntilRoomToDrainMs(b: StepBuilder): number {
  return Math.max(0, ...listDisplacedEpochs(b).map((entry) => drainTimeEndMs(b, entry) - b.nowMs));
}

function defer(b: StepBuilder, queued: QueuedChange, reason: WaitReason, waitMs?: number): void {
  const plan = desiredPlan(b.state);
  // An invalid edit is refused now, and not after the wait.
  if (!isSamePlan(plan, queued.checked) && !isSamePlan(plan, watchedEpoch(b.state)?.plan ?? plan)) {
    updateQueuedChange(b, { checked: plan, refusal: undefined });
    checkInBackground(b, plan);
  }
  if (queued.waitReason === reason) return;
  updateQueuedChange(b, { waitReason: reason, untilMs: waitMs === undefined ? undefined : b.nowMs + waitMs });
  const cuts = reason === "predecessor_drains" ? describeCutsOfNextHandoff(b) : undefined;
  b.report({ kind: "trigger_deferred", reason, waitMs, cuts });
  if (waitMs !== undefined && reason === "jitter") b.setTimer(reason, waitMs);
}
