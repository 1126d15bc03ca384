/**
 * Reports the outcome of a takeover between a pod's two Envoy containers (slots), and handles the outgoing slot's part.
 * standing_by.ts starts takeovers.
 *
 * @module
 */

import { type Epoch, type Exit, formatExit } from "../model/epoch.ts";
import type { StartGoal, Takeover } from "../model/envoys.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { PodSlot } from "../model/pod_slot.ts";
import type { Stopping } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { buildEpochExitedFact } from "../envoys/termination.ts";
import { type Change, failProbationAfterCrash, probationMsAfter } from "../probation/probation.ts";
import { handBackAfterFailedProbation, isCrashHandedBack } from "../probation/hand_back.ts";
import { trackDrainingEpoch } from "../drain/draining.ts";
import { listPredecessors } from "../envoys/running.ts";
import { dropQueuedChange } from "../desired/queue.ts";
import { adoptBootstrapOverride } from "../desired/start.ts";

/** Records the peer's epoch as draining now that `epoch` is LIVE, and reports a takeover if that started `epoch`. */
export function onPeerSucceeded(b: StepBuilder, goal: StartGoal, epoch: Epoch): Change | undefined {
  const { takeover, peerEpoch, isOnlyRemainingPod } = goal;
  const isTracked = listPredecessors(b.state).some(({ number }) => number === peerEpoch);
  const hasDrain = peerEpoch !== undefined && !isTracked;
  const entry = { handoff: takeover?.handoff, takeover, ...(isOnlyRemainingPod && { isOfOlderPod: false }) };
  if (hasDrain) trackDrainingEpoch(b, { number: peerEpoch, ...entry }, epoch);
  if (takeover === undefined) return undefined;
  const { handoff, from, traffic, handBackTo, handBack } = takeover;
  if (handBack !== undefined) adoptBootstrapOverride(b, handBack.rolledBack, epoch.plan.bootstrap);
  const of = { handoff: handoff.id, from, to: epoch.number, requests: handoff.requests };
  b.report({
    kind: "handoff_live",
    ...of,
    tookMs: b.nowMs - handoff.beganAtMs,
    ...(!hasDrain && { isCold: true }),
    probationMs: probationMsAfter(handoff, b.settings),
  });
  if (!hasDrain) b.report({ kind: "handoff_done", ...of, drainedMs: 0 });
  return { handoff, baseline: traffic, handBackTo };
}

/** Reports a failed takeover from the pod's other Envoy container, and returns this container to standby. */
export function failTakeoverAndReturnToStandby(
  b: StepBuilder,
  takeover: Takeover,
  reason: Refusal,
): void {
  const { tries, isPeerStopping, handBack } = takeover;
  reportTakeoverFailed(b, takeover, reason);
  b.requestPhase({
    kind: "stand_by",
    mayStartAtMs: b.nowMs,
    refusal: reason,
    ...((isPeerStopping || handBack !== undefined) && { misses: tries + 1 }),
  });
}

function reportTakeoverFailed(b: StepBuilder, { handoff, from }: Takeover, reason: Refusal): void {
  const { id, requests, beganAtMs } = handoff;
  const tookMs = b.nowMs - beganAtMs;
  b.report({
    kind: "handoff_failed",
    handoff: id,
    from,
    to: handoff.cold ? 0 : from + 1,
    requests,
    refusal: reason,
    tookMs,
  });
  b.set({ desiredSlot: { ...b.state.desiredSlot, failure: { refusal: reason, atMs: b.nowMs } } });
}

/**
 * Drains and stops our Envoy and then goes on standby, because the pod's other container takes over with a cold
 * restart.
 */
export function stopEnvoyForOtherContainerTakeover(b: StepBuilder, epoch: Epoch, slot: PodSlot): void {
  dropQueuedChange(b, refusal("superseded", "the other slot of this pod is taking over"));
  b.report({ kind: "stopping_for_takeover", slot, epoch: epoch.number });
  const stopping: Stopping = {
    kind: "stopping",
    exitCode: 0,
    reason: "the other slot is taking over",
    times: 0,
    child: undefined,
    newest: epoch,
    after: "stand_by",
    step: { kind: "ending_child" },
  };
  b.requestPhase({ kind: "stop", stopping });
}

/**
 * Leaves the next start to the pod's other container after the serving Envoy has died: because that rolls back a
 * takeover, or as a failover while the other container's Envoy still drains. This container starts only if that one
 * does not.
 *
 * @param takeover The takeover that started `epoch`, if its predecessor is still draining.
 */
export function standByAfterCrash(b: StepBuilder, epoch: Epoch, exit: Exit, takeover: Takeover | undefined): void {
  const isRolledBack = isCrashHandedBack(b);
  dropQueuedChange(b, refusal("superseded", "the other slot of this pod is taking over"));
  b.report(buildEpochExitedFact(b, epoch, exit, "newest"), {
    kind: "serving_epoch_died",
    epoch: epoch.number,
    exit,
    answer: isRolledBack ? "rollback" : "failover",
  });
  failProbationAfterCrash(b, epoch, exit, isRolledBack);
  const reason = refusal("child_died", `epoch ${epoch.number} died soon after LIVE: ${formatExit(exit)}`);
  if (takeover !== undefined) {
    // The takeover is reported as failed, so it must not be reported as done when the other epoch exits.
    const forget = { handoff: undefined, takeover: undefined };
    b.set({ draining: b.state.draining.map((one) => one.takeover === takeover ? { ...one, ...forget } : one) });
    reportTakeoverFailed(b, takeover, reason);
  }
  handBackAfterFailedProbation(b, epoch);
  b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs, refusal: reason });
}
