// Owns: when the turn of waiting triggers comes. Must not: say what is done then; beginning.ts does.

import type { StepBuilder } from "../model/step_builder.ts";
import type { Pending, Serving, WaitReason } from "../model/state.ts";
import { wayBack } from "../probation/judgement.ts";
import { beginHandoff, beginRecovery } from "./begin.ts";
import { clearWay, mayFork } from "../drain/stand_in.ts";
import { mayPass } from "../gate/gate.ts";
import { refuseWaiting, take } from "../triggers/triggers.ts";

/** The turn of what waits, where nothing is under way. Called after every step. */
export function takeTurn(b: StepBuilder): void {
  const { phase, pending } = b.state;
  const back = wayBack(b.state);
  if (back !== undefined && phase.kind === "serving") return goBack(b, phase, back.notBeforeMs);
  if (pending === undefined) return;
  const isOnItsWay = phase.kind === "replacing" || (phase.kind === "stopping" && phase.after !== undefined);
  if (isOnItsWay) return wait(b, pending, "handoff");
  // A preflight in between would read a link that is about to go back.
  if (phase.kind !== "serving" || b.state.switched?.kind === "settling") return;
  const jitterMs = pending.notBeforeMs - b.nowMs;
  if (jitterMs > 0) return wait(b, pending, "jitter", jitterMs);
  const obstacle = obstacleOf(b, phase, pending.drained) ?? gapOf(b, phase);
  if (obstacle !== undefined) return wait(b, pending, obstacle.reason, obstacle.waitMs);
  if (!mayPass(b, pending)) return wait(b, pending, "gate");
  beginHandoff(b, phase, take(b, pending));
}

/** What served before comes in place of an epoch with a bad verdict; all else waits for it. */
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

/** Why no successor can be made now. */
function obstacleOf(b: StepBuilder, phase: Serving, drained = false): Obstacle | undefined {
  const { peerEpoch, predecessor } = b.state.envoys;
  // A fourth generation would collide with the socket names of the first.
  clearWay(b, phase.epoch.number + 1);
  if (!mayFork(b.state, phase.epoch.number + 1) || peerEpoch !== undefined) return DRAINS;
  // A successor asks it before anything else, and one that is given up meanwhile leaves questions whose answers no process takes: a parent
  // that wakes to them aborts (1.38.3 to 1.40.0).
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

/** A wait is over: looked at afresh, so that a timer which fired a millisecond early is set again. */
export function waited(b: StepBuilder): void {
  const { pending } = b.state;
  if (pending !== undefined) b.set({ pending: { ...pending, told: undefined } });
}
