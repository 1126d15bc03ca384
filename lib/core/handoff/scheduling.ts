/**
 * Decides when queued triggers may start their handoff, and reports why they wait.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { QueuedTriggers, Serving, WaitReason } from "../model/state.ts";
import { pendingRollback } from "../probation/judgement.ts";
import { beginHandoff, beginRecoveryHandoff } from "./begin.ts";
import { isHotRestartSocketFreeForEpoch, stopStandInHoldingEpochSocket } from "../drain/stand_in.ts";
import { consumeOrRequestGateApproval } from "../gate/gate.ts";
import { dequeueTriggers, dropQueuedChangeIfKnownInvalid } from "../triggers/triggers.ts";

/** Starts a pending rollback or the queued handoff if nothing blocks it. Otherwise records why it waits. */
export function startQueuedHandoffIfUnblocked(b: StepBuilder): void {
  const { phase, pending } = b.state;
  const back = pendingRollback(b.state);
  if (back !== undefined && phase.kind === "serving") return startErrorRateRollback(b, phase, back.notBeforeMs);
  if (pending === undefined) return;
  const isHandoffRunning = phase.kind === "replacing" || (phase.kind === "stopping" && phase.after !== undefined);
  if (isHandoffRunning) return deferTriggers(b, pending, "handoff");
  // Wait until the binary store's `current` and `previous` symlinks are written, or the preflight could pick a binary
  // that is about to be rolled back.
  if (phase.kind !== "serving" || b.state.switched?.kind === "settling") return;
  const jitterMs = pending.notBeforeMs - b.nowMs;
  if (jitterMs > 0) return deferTriggers(b, pending, "jitter", jitterMs);
  const obstacle = findHandoffBlocker(b, phase, pending.drained) ?? checkMinGapBetweenHandoffs(b, phase);
  if (obstacle !== undefined) return deferTriggers(b, pending, obstacle.reason, obstacle.waitMs);
  if (!consumeOrRequestGateApproval(b, pending)) return deferTriggers(b, pending, "gate");
  beginHandoff(b, phase, dequeueTriggers(b, pending));
}

/** Starts the rollback of an epoch with too many errors as soon as possible. Queued triggers wait behind it. */
function startErrorRateRollback(b: StepBuilder, phase: Serving, notBeforeMs: number): void {
  const { pending, envoys: { predecessor } } = b.state;
  const isToWait = predecessor !== undefined && b.settings.verdict?.interruptDrain !== true;
  const obstacle = findHandoffBlocker(b, phase) ?? (isToWait ? PREDECESSOR_DRAINING : undefined);
  const isEarly = b.nowMs < notBeforeMs || phase.health.kind !== "answering";
  if (obstacle === undefined && !isEarly) beginRecoveryHandoff(b, phase);
  else if (pending !== undefined) deferTriggers(b, pending, obstacle?.reason ?? "handoff");
}

interface Obstacle {
  readonly reason: WaitReason;
  readonly waitMs?: number;
}

const PREDECESSOR_DRAINING: Obstacle = { reason: "predecessor_drains" };

/** Returns the reason why a successor cannot be spawned now, if there is one. */
function findHandoffBlocker(b: StepBuilder, phase: Serving, isColdRestart = false): Obstacle | undefined {
  const { peerEpoch, predecessor } = b.state.envoys;
  // Envoy's hot restart socket names repeat every three epochs, so the successor's name may still be in use.
  stopStandInHoldingEpochSocket(b, phase.epoch.number + 1);
  if (!isHotRestartSocketFreeForEpoch(b.state, phase.epoch.number + 1) || peerEpoch !== undefined) {
    return PREDECESSOR_DRAINING;
  }
  // A successor sends requests to its parent first. If the successor is killed while the parent hangs, the parent later
  // responds to a closed socket and aborts (Envoy 1.38.3 to 1.40.0).
  const isHung = phase.health.kind === "hung" && phase.health.by === "admin";
  if (isHung && !isColdRestart) return { reason: "hung" };
  return isColdRestart && predecessor !== undefined ? PREDECESSOR_DRAINING : undefined;
}

function checkMinGapBetweenHandoffs(
  { state, settings: { minGapMs }, nowMs }: StepBuilder,
  phase: Serving,
): Obstacle | undefined {
  if (minGapMs === "parent_shutdown_time") return state.envoys.predecessor && PREDECESSOR_DRAINING;
  const waitMs = phase.epoch.liveAtMs + minGapMs - nowMs;
  return waitMs > 0 ? { reason: "min_gap", waitMs } : undefined;
}

function deferTriggers(b: StepBuilder, pending: QueuedTriggers, reason: WaitReason, waitMs?: number): void {
  if (dropQueuedChangeIfKnownInvalid(b, pending) || pending.waitReason === reason) return;
  b.set({ pending: { ...pending, waitReason: reason, untilMs: waitMs === undefined ? undefined : b.nowMs + waitMs } });
  b.report({ kind: "trigger_deferred", reason, waitMs });
  if (waitMs !== undefined && (reason === "jitter" || reason === "min_gap")) b.setTimer(reason, waitMs);
}

/**
 * Clears the recorded wait reason, so that the next scheduling pass sets the timer again if it fired slightly early.
 */
export function clearQueuedTriggersWaitReason(b: StepBuilder): void {
  const { pending } = b.state;
  if (pending !== undefined) b.set({ pending: { ...pending, waitReason: undefined } });
}
