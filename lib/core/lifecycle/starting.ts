/**
 * The `starting` and `pausing` phases: starts an epoch while none is serving, either the first one or one after a
 * crash.
 *
 * @module
 */

import { type Child, type Epoch, type Exit, exitText } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { StartGoal } from "../model/envoys.ts";
import type { Phase } from "../model/state.ts";
import { backoffMs, KILL_AFTER_MS, REVIVAL_LOCK_MS } from "../model/timing.ts";
import { endChild, exited, killChild } from "../envoys/termination.ts";
import { enterLive } from "./enter_serving.ts";
import { begin, beginAfresh, cleared, spawn, startFailed } from "./recovery.ts";
import { tellRepair } from "../envoys/segment.ts";
import { tellServes } from "./cold_restart.ts";
import { progress } from "../envoys/initialising.ts";
import { peerEpochDrains } from "../drain/peer_epoch.ts";
import { beginDraining, handOverPredecessor, killThirdGenerations } from "../drain/draining.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { clearWay, mayFork, standIn } from "../drain/stand_in.ts";
import { end } from "./shutdown.ts";
import { hasPeerSuccessor } from "../coordination/coordination.ts";
import { tookOver } from "../coordination/takeover.ts";

/** The phase in which an epoch starts while no other is serving. */
export type Starting = Extract<Phase, { kind: "starting" }>;
/** The phase that waits for the backoff between two start attempts. */
export type Pausing = Extract<Phase, { kind: "pausing" }>;

/** Starts the first epoch. Its preflight runs only the cheap checks, since there is no traffic to protect yet. */
export function beginFirst(
  b: StepBuilder,
  { snapshot, gapSinceMs, takeover }: Pick<StartGoal, "takeover"> & {
    readonly gapSinceMs?: number | undefined;
    /** The file name of the bootstrap snapshot that served last, to start instead of the configured bootstrap. */
    readonly snapshot?: string | undefined;
  } = {},
): void {
  const attempt = b.nextAttempt();
  const goal: StartGoal = {
    cause: "first",
    number: 0,
    plan: undefined,
    peerEpoch: undefined,
    gapSinceMs,
    tries: 0,
    takeover,
  };
  b.to({ kind: "starting", goal, step: { kind: "preflight", attempt, beganAtMs: b.nowMs } });
  const from = snapshot ?? b.state.first;
  b.set({ first: undefined });
  b.do({
    kind: "preflight",
    attempt,
    depth: "first",
    provenKeys: [],
    ...(from === undefined ? {} : { snapshot: from }),
  });
}

/** Handles an event while an epoch starts and no other is serving. */
export function starting(b: StepBuilder, phase: Starting, event: Event): void {
  const { goal, step } = phase;
  switch (step.kind) {
    case "locking":
      return locking(b, phase, step, event);
    case "preflight":
      if (event.kind === "preflight_refused" && event.attempt === step.attempt) {
        b.say({ kind: "preflight_refused", refusal: event.refusal, tookMs: b.nowMs - step.beganAtMs });
        return end(b, 3, `${event.refusal.name}: ${event.refusal.detail}`);
      }
      if (event.kind !== "preflight_passed" || event.attempt !== step.attempt) return;
      return begin(b, { ...goal, plan: event.plan });
    case "initialising":
      if (event.kind === "child_exited" && event.attempt === step.child.attempt) {
        b.say(exited(b, step.child, event.exit, "child"));
        const why = refusal("child_died", `epoch ${step.child.number} exited before LIVE: ${exitText(event.exit)}`);
        return childGone(b, phase, step.child.attempt, why, event.exit);
      }
      return initialising(b, phase, step, event);
    case "ending":
      if (event.kind === "child_exited" && event.attempt === step.child.attempt) {
        b.say(exited(b, step.child, event.exit, "child"));
        return childGone(b, phase, step.child.attempt, step.refusal, event.exit);
      }
      if (event.kind === "timer" && event.name === "kill") killChild(b, step.child);
      return;
    case "repairing":
      if (event.kind !== "segment_repaired" || event.attempt !== step.attempt) return;
      tellRepair(b, event.outcome);
      return startFailed(b, goal, step.refusal, step.exit);
    case "clearing":
      return clearing(b, phase, step, event);
    case "diagnosing":
      return diagnosing(b, step, event);
  }
}

/**
 * Waits for handoff.lock before a cross-pod revival, because only the holder may start a successor of the draining
 * predecessor. The lock is unnecessary once the predecessor has exited.
 */
function locking(
  b: StepBuilder,
  phase: Starting,
  step: Extract<Starting["step"], { kind: "locking" }>,
  event: Event,
): void {
  const { goal } = phase;
  if (event.kind === "handoff_lock" && event.attempt === step.attempt) {
    b.to({ ...phase, step: { ...step, lockedAtMs: b.nowMs } });
    return b.do({ kind: "observe_peers", probeLock: false });
  }
  if (event.kind !== "peers_observed" || step.lockedAtMs === undefined || event.askedAtMs < step.lockedAtMs) return;
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined) return cleared(b, goal);
  const { epoch } = predecessor;
  if (hasPeerSuccessor(b.state, epoch, event.observation)) {
    return b.next({ kind: "hand_over", epoch, drained: handOverPredecessor(b), stop: undefined, isDeaf: true });
  }
  const mayWait = b.nowMs - step.sinceMs < b.settings.liveTimeoutMs;
  if (b.state.handoffLock || !mayWait) return spawn(b, goal, step.attempt);
  b.to({ ...phase, step: { ...step, lockedAtMs: undefined } });
  b.do({ kind: "take_handoff_lock", attempt: step.attempt, waitMs: REVIVAL_LOCK_MS });
}

function initialising(
  b: StepBuilder,
  phase: Starting,
  step: Extract<Starting["step"], { kind: "initialising" }>,
  event: Event,
): void {
  const { goal } = phase;
  const outcome = progress(b, step, event);
  switch (outcome.kind) {
    case "nothing":
      return;
    case "going":
      b.to({ ...phase, step: outcome.seen });
      if (step.heard === undefined && outcome.seen.heard !== undefined) adopted(b, goal, outcome.seen.child);
      return;
    case "live":
      adopted(b, goal, outcome.epoch);
      if (goal.gapSinceMs !== undefined) {
        b.say({ kind: "service_gap", epoch: outcome.epoch.number, refusedMs: b.nowMs - goal.gapSinceMs });
      }
      if (goal.drained !== undefined) tellServes(b, goal.drained, outcome.epoch.number);
      revived(b, outcome.epoch, goal.tries + 1);
      peerEpochDrains(b, tookOver(b, goal, outcome.epoch), outcome.epoch);
      return enterLive(b, {
        epoch: outcome.epoch,
        isWished: goal.cause === "drained" || goal.takeover !== undefined,
        ...(goal.peerEpoch === undefined ? {} : { rejoins: goal.tries }),
      });
    case "not_spawned":
      if (goal.cause === "first") return end(b, 3, `${outcome.refusal.name}: ${outcome.refusal.detail}`);
      return startFailed(b, goal, outcome.refusal, { code: 127, why: outcome.refusal.detail });
    case "too_late":
      b.to({ ...phase, step: { kind: "ending", child: step.child, refusal: outcome.refusal } });
      return killChild(b, step.child);
  }
}

/** Starts a stand-in for the dead parent of a child that may have attached to it and would abort without a response. */
function adopted(b: StepBuilder, { cause, number }: StartGoal, child: Child | Epoch): void {
  const { predecessor, standIn: now } = b.state.envoys;
  if (cause === "revival" && predecessor === undefined && now === undefined) standIn(b, number - 1, child);
}

/** Restarts the predecessor's drain deadline from the parent shutdown time of its new successor. */
function revived(b: StepBuilder, { plan }: Epoch, revivals: number): void {
  const { predecessor } = b.state.envoys;
  if (predecessor !== undefined) beginDraining(b, { ...predecessor, revivals }, plan);
}

function childGone(b: StepBuilder, phase: Starting, attempt: number, why: Refusal, exit: Exit): void {
  const { goal } = phase;
  if (goal.cause === "first" && why.name === "child_died") {
    const diagnosis = b.nextAttempt();
    b.to({ ...phase, step: { kind: "diagnosing", attempt: diagnosis, beganAtMs: b.nowMs, exit } });
    return b.do({ kind: "preflight", attempt: diagnosis, depth: "full", provenKeys: [] });
  }
  // Only an epoch with a parent needs the INITIALIZING flag cleared. Epoch 0 recreates the shared memory.
  const hasParent = goal.cause === "revival" || goal.cause === "join";
  if (!hasParent) return startFailed(b, goal, why, exit);
  b.to({ ...phase, step: { kind: "repairing", attempt, refusal: why, exit } });
  b.do({ kind: "repair_segment", attempt });
}

function clearing(
  b: StepBuilder,
  phase: Starting,
  step: Extract<Starting["step"], { kind: "clearing" }>,
  event: Event,
): void {
  const { child, attempt } = step;
  if (child !== undefined && event.kind === "child_exited" && event.attempt === attempt) {
    b.say(exited(b, child, event.exit, "child"));
    b.to({ ...phase, step: { ...step, child: undefined } });
    return b.do({ kind: "repair_segment", attempt });
  }
  if (child !== undefined && event.kind === "timer" && event.name === "kill") {
    return killChild(b, child);
  }
  if (child !== undefined || event.kind !== "segment_repaired" || event.attempt !== attempt) return;
  tellRepair(b, event.outcome);
  cleared(b, phase.goal);
}

function diagnosing(b: StepBuilder, step: Extract<Starting["step"], { kind: "diagnosing" }>, event: Event): void {
  if (event.kind === "preflight_refused" && event.attempt === step.attempt) {
    b.say({ kind: "preflight_refused", refusal: event.refusal, tookMs: b.nowMs - step.beganAtMs });
    return end(b, 3, `${event.refusal.name}: ${event.refusal.detail}`);
  }
  if (event.kind === "preflight_passed" && event.attempt === step.attempt) {
    end(b, 1, `epoch 0 exited before LIVE: ${exitText(step.exit)}`);
  }
}

/** Skips the backoff of a first restart that was only waiting for a stand-in to release its socket name. */
function retryAtOnce(b: StepBuilder, goal: StartGoal): void {
  const isAfresh = goal.cause === "crash" || goal.cause === "drained";
  if (!isAfresh || b.state.crashesAtMs.length > 1 || b.state.envoys.predecessor !== undefined) return;
  clearWay(b, 0);
  if (!mayFork(b.state, 0)) return;
  beginAfresh(b, goal);
}

/** Handles an event during the backoff between two start attempts. */
export function pausing(b: StepBuilder, phase: Pausing, event: Event): void {
  const { goal } = phase;
  const { predecessor } = b.state.envoys;
  if (event.kind === "stand_in_ended") return retryAtOnce(b, goal);
  if (event.kind !== "timer") return;
  if (event.name === "kill" && predecessor !== undefined && goal.cause === "crash") {
    return endChild(b, predecessor.epoch, "predecessor", "SIGKILL", KILL_AFTER_MS);
  }
  if (event.name !== "backoff") return;
  if (goal.cause === "join") return b.next({ kind: "join", tries: goal.tries });
  if (goal.cause === "revival") return cleared(b, goal);
  if (predecessor === undefined) {
    clearWay(b, 0);
    if (mayFork(b.state, 0)) return beginAfresh(b, goal);
    killThirdGenerations(b);
  }
  b.timer("backoff", backoffMs(0));
}
