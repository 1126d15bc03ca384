/**
 * Decides when queued triggers may start their handoff, and reports why they wait.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { Pending, Serving, WaitReason } from "../model/state.ts";
import { wayBack } from "../probation/judgement.ts";
import { beginHandoff, beginRecovery } from "./begin.ts";
import { clearWay, mayFork } from "../drain/stand_in.ts";
import { mayPass } from "../gate/gate.ts";
import { refuseWaiting, take } from "../triggers/triggers.ts";

/** Starts a pending rollback or the queued handoff if nothing blocks it. Otherwise records why it waits. */
export function takeTurn(b: StepBuilder): void {
  const { phase, pending } = b.state;
  const back = wayBack(b.state);
  if (back !== undefined && phase.kind === "serving") return goBack(b, phase, back.notBeforeMs);
  if (pending === undefined) return;
  const isOnItsWay = phase.kind === "replacing" || (phase.kind === "stopping" && phase.after !== undefined);
  if (isOnItsWay) return wait(b, pending, "handoff");
  // Wait until the binary store's links are written, or the preflight could read one that is about to be rolled back.
  if (phase.kind !== "serving" || b.state.switched?.kind === "settling") return;
  const jitterMs = pending.notBeforeMs - b.nowMs;
  if (jitterMs > 0) return wait(b, pending, "jitter", jitterMs);
  const obstacle = obstacleOf(b, phase, pending.drained) ?? gapOf(b, phase);
  if (obstacle !== undefined) return wait(b, pending, obstacle.reason, obstacle.waitMs);
  if (!mayPass(b, pending)) return wait(b, pending, "gate");
  beginHandoff(b, phase, take(b, pending));
}

/** Starts the rollback after a bad verdict as soon as possible. Queued triggers wait behind it. */
function goBack(b: StepBuilder, phase: Serving, notBeforeMs: number): void {
  const { pending, envoys: { predecessor } } = b.state;
  const isToWait = predecessor !== undefined && b.settings.verdict?.interruptDrain !== true;
  const obstacle = obstacleOf(b, phase) ?? (isToWait ? DRAINS : undefined);
  const isEarly = b.nowMs < notBeforeMs || phase.health.kind !== "answering";
  if (obstacle === undefined && !isEarly) beginRecovery(b, phase);
  else if (pending !== undefined) wait(b, pending, obstacle?.reason ?? "handoff");
}

interface Obstacle {
  readonly reason: WaitReason;
  readonly waitMs?: number;
}

const DRAINS: Obstacle = { reason: "predecessor_drains" };

/** Returns the reason why a successor cannot be spawned now, if there is one. */
function obstacleOf(b: StepBuilder, phase: Serving, drained = false): Obstacle | undefined {
  const { peerEpoch, predecessor } = b.state.envoys;
  // Envoy's hot restart socket names repeat every three epochs, so the successor's name may still be in use.
  clearWay(b, phase.epoch.number + 1);
  if (!mayFork(b.state, phase.epoch.number + 1) || peerEpoch !== undefined) return DRAINS;
  // A successor sends requests to its parent first. If the successor is killed while the parent hangs, the parent later
  // responds to a closed socket and aborts (Envoy 1.38.3 to 1.40.0).
  const isHung = phase.health.kind === "hung" && phase.health.by === "admin";
  if (isHung && !drained) return { reason: "hung" };
  return drained && predecessor !== undefined ? DRAINS : undefined;
}

function gapOf({ state, settings: { minGapMs }, nowMs }: StepBuilder, phase: Serving): Obstacle | undefined {
  if (minGapMs === "parent_shutdown_time") return state.envoys.predecessor && DRAINS;
  const waitMs = phase.epoch.liveAtMs + minGapMs - nowMs;
  return waitMs > 0 ? { reason: "min_gap", waitMs } : undefined;
}

function wait(b: StepBuilder, pending: Pending, reason: WaitReason, waitMs?: number): void {
  if (refuseWaiting(b, pending) || pending.told === reason) return;
  b.set({ pending: { ...pending, told: reason, untilMs: waitMs === undefined ? undefined : b.nowMs + waitMs } });
  b.say({ kind: "trigger_deferred", reason, ...(waitMs === undefined ? {} : { waitMs }) });
  if (waitMs !== undefined && (reason === "jitter" || reason === "min_gap")) b.timer(reason, waitMs);
}

/**
 * Clears the recorded wait reason, so that the next scheduling pass sets the timer again if it fired slightly early.
 */
export function waited(b: StepBuilder): void {
  const { pending } = b.state;
  if (pending !== undefined) b.set({ pending: { ...pending, told: undefined } });
}
