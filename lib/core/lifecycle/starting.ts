/**
 * The `starting` and `pausing` phases: starts an epoch while none is serving, either the first one or one after a
 * crash.
 *
 * @module
 */

import { type Epoch, type Exit, formatExit } from "../model/epoch.ts";
import type { Event } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { StartGoal } from "../model/envoys.ts";
import type { Phase } from "../model/state.ts";
import { backoffMs, REVIVAL_LOCK_MS } from "../model/timing.ts";
import { buildEpochExitedFact, killChild, reportSegmentRepair } from "../envoys/termination.ts";
import { enterServingAtLive } from "./enter_serving.ts";
import {
  beginEpochStart,
  beginEpochZero,
  onStartFailed,
  spawnEpoch,
  startEpochAfterSuccessorCleanup,
} from "./recovery.ts";
import { reportColdRestartLive } from "./cold_restart.ts";
import { buildChildDiedRefusal, trackChildProgress } from "../envoys/initialising.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { isQuit, markServiceEnded, stopAfterEnvoyQuit } from "./shutdown.ts";
import { onPeerSucceeded } from "../coordination/takeover.ts";
import { acceptingEpochs, hasOwnPredecessor, listPredecessors } from "../envoys/running.ts";
import { fallBackToEpochZero } from "./kept_sockets.ts";
import { abortSuccessor } from "../drain/draining.ts";
import { restartablePlans } from "../desired/plans.ts";
import { chooseFallback, choosePlanForStart } from "../desired/start.ts";
import { onPreflightPassed } from "../probation/rollback.ts";
import { type Inputs, toInputs } from "../model/inputs.ts";

/** The phase in which an epoch starts while no other is serving. */
export type Starting = Extract<Phase, { kind: "starting" }>;
/** The phase that waits for the backoff between two start attempts. */
export type Pausing = Extract<Phase, { kind: "pausing" }>;

/**
 * Starts the first epoch. Its preflight runs only the cheap checks, since there is no traffic to protect yet.
 * For `bootstrap`, see `choosePlanForStart`.
 */
export function beginFirstStart(
  b: StepBuilder,
  { gapSinceMs, takeover, bootstrap }: Partial<Pick<StartGoal, "gapSinceMs" | "takeover"> & Pick<Inputs, "bootstrap">> =
    {},
): void {
  const plan = choosePlanForStart(b, bootstrap);
  beginEpochStart(b, { cause: "first", number: 0, plan, peerEpoch: undefined, gapSinceMs, tries: 0, takeover });
}

/** Handles an event while an epoch starts and no other is serving. */
export function handleEventInStartingPhase(b: StepBuilder, phase: Starting, event: Event): void {
  const { goal, step } = phase;
  switch (step.kind) {
    case "locking":
      return handleHandoffLockStep(b, phase, step, event);
    case "preflight":
      if (event.kind === "preflight_refused" && event.attempt === step.attempt) {
        return onStartRefused(b, goal, event.refusal, step.beganAtMs);
      }
      if (event.kind !== "preflight_passed" || event.attempt !== step.attempt) return;
      onPreflightPassed(b, goal.plan, event);
      return beginEpochStart(b, { ...goal, plan: event.plan });
    case "initialising":
      if (event.kind === "child_exited" && event.attempt === step.child.attempt) {
        b.report(buildEpochExitedFact(b, step.child, event.exit, "child"));
        // Exit code 0 is a request to quit only if the process has shown that it is an Envoy.
        const isEnvoy = step.lastResponse !== undefined ||
          restartablePlans(b.state).some(({ binary }) => binary === step.child.plan.binary);
        if (isEnvoy && step.predecessor === undefined && isQuit(b, event.exit)) return stopAfterEnvoyQuit(b);
        const why = buildChildDiedRefusal(step, event.exit);
        return onEnvoyFailed(b, phase, step.child.attempt, why, event.exit);
      }
      return handleEventWhileEnvoyInitialises(b, phase, step, event);
    case "ending":
      if (event.kind === "child_exited" && event.attempt === step.child.attempt) {
        b.report(buildEpochExitedFact(b, step.child, event.exit, "child"));
        return onEnvoyFailed(b, phase, step.child.attempt, step.refusal, event.exit);
      }
      if (event.kind === "timer" && event.name === "kill") killChild(b, step.child);
      return;
    case "repairing":
      if (event.kind !== "segment_repaired" || event.attempt !== step.attempt) return;
      reportSegmentRepair(b, event.outcome);
      return onStartFailed(b, goal, step.refusal, step.exit);
    case "clearing":
      return handleFailedSuccessorCleanup(b, phase, step, event);
    case "diagnosing":
      return handleDiagnosticPreflightResult(b, goal, step, event);
  }
}

function onStartRefused(b: StepBuilder, goal: StartGoal, refusal: Refusal, beganAtMs: number): void {
  b.report({ kind: "preflight_refused", refusal, tookMs: b.nowMs - beganAtMs });
  if (goal.cause !== "first") return onStartFailed(b, goal, refusal, { code: 127, why: refusal.detail });
  if (!startFallback(b, goal, refusal)) markServiceEnded(b, 3, `${refusal.name}: ${refusal.detail}`);
}

/** Starts another plan after the first one has failed. Returns false if there is none. */
function startFallback(b: StepBuilder, goal: StartGoal, reason: Refusal): boolean {
  const plan = chooseFallback(b, goal.plan, reason);
  if (plan !== undefined) beginEpochStart(b, { ...goal, number: 0, plan });
  return plan !== undefined;
}

/** Waits for handoff.lock before restarting a dead epoch in cross-pod mode, because a peer may be doing the same. */
function handleHandoffLockStep(
  b: StepBuilder,
  phase: Starting,
  step: Extract<Starting["step"], { kind: "locking" }>,
  event: Event,
): void {
  const { goal } = phase;
  if (event.kind === "handoff_lock" && event.attempt === step.attempt) {
    b.setPhase({ ...phase, step: { ...step, lockedAtMs: b.nowMs } });
    return b.addEffects({ kind: "observe_peers", probeLock: false });
  }
  if (event.kind !== "peers_observed" || step.lockedAtMs === undefined || event.sentAtMs < step.lockedAtMs) return;
  const { observation } = event;
  if (acceptingEpochs(observation).length > 0) {
    const epoch = listPredecessors(b.state).find(({ process }) => process !== undefined)?.process;
    return b.requestPhase(epoch === undefined ? { kind: "join", tries: goal.tries } : { kind: "supersede", epoch });
  }
  const mayWait = b.nowMs - step.sinceMs < b.settings.liveTimeoutMs;
  // A peer may have left epochs with higher numbers.
  const number = Math.max(goal.number, (observation.epochs[0]?.number ?? 0) + 1);
  if (b.state.handoffLock || !mayWait) return spawnEpoch(b, { ...goal, number }, step.attempt);
  b.setPhase({ ...phase, step: { ...step, lockedAtMs: undefined } });
  b.addEffects({ kind: "take_handoff_lock", attempt: step.attempt, waitMs: REVIVAL_LOCK_MS });
}

function handleEventWhileEnvoyInitialises(
  b: StepBuilder,
  phase: Starting,
  step: Extract<Starting["step"], { kind: "initialising" }>,
  event: Event,
): void {
  const { goal } = phase;
  const outcome = trackChildProgress(b, step, event);
  switch (outcome.kind) {
    case "nothing":
      return;
    case "going":
      return b.setPhase({ ...phase, step: outcome.seen });
    case "live":
      return onEpochLive(b, goal, outcome.epoch);
    case "aborted":
      abortSuccessor(b, outcome.epoch);
      return onEnvoyFailed(b, phase, step.child.attempt, outcome.refusal, { code: 1, why: outcome.refusal.detail });
    case "not_spawned":
      // The binary was replaced. A preflight finds a copy, or else takes the new file.
      if (outcome.refusal.name === "binary_missing" && !goal.isRechecked && goal.cause !== "cold" && !goal.takeover) {
        return beginEpochStart(b, { ...goal, plan: toInputs(goal.plan), isRechecked: true });
      }
      if (goal.cause === "first") return markServiceEnded(b, 3, `${outcome.refusal.name}: ${outcome.refusal.detail}`);
      return onStartFailed(b, goal, outcome.refusal, { code: 127, why: outcome.refusal.detail });
    case "too_late":
      b.setPhase({ ...phase, step: { kind: "ending", child: step.child, refusal: outcome.refusal } });
      return killChild(b, step.child);
  }
}

function onEpochLive(b: StepBuilder, goal: StartGoal, epoch: Epoch): void {
  if (goal.gapSinceMs !== undefined) {
    b.report({ kind: "service_gap", epoch: epoch.number, durationMs: b.nowMs - goal.gapSinceMs });
  }
  const coldRestart = goal.cold && reportColdRestartLive(b, goal.cold, epoch.number);
  const takeover = onPeerSucceeded(b, goal, epoch);
  enterServingAtLive(b, {
    epoch,
    change: coldRestart ?? takeover,
    revivals: goal.cause === "revival" ? goal.tries + 1 : goal.cause === "join" ? goal.tries : undefined,
  });
}

function onEnvoyFailed(b: StepBuilder, phase: Starting, attempt: number, reason: Refusal, exit: Exit): void {
  const { goal } = phase;
  const fallback = reason.name === "child_died" ? fallBackToEpochZero(goal) : undefined;
  if (fallback !== undefined) return beginEpochStart(b, fallback);
  if (goal.cause === "first" && reason.name === "child_died") {
    const diagnosis = b.allocateAttemptId();
    b.setPhase({ ...phase, step: { kind: "diagnosing", attempt: diagnosis, beganAtMs: b.nowMs, exit } });
    return b.addEffects({ kind: "preflight", attempt: diagnosis, plan: toInputs(goal.plan), depth: "full" });
  }
  // Only an epoch with a parent needs the INITIALIZING flag cleared. Epoch 0 recreates the shared memory.
  const hasParent = goal.cause === "revival" || goal.cause === "join";
  if (!hasParent) return onStartFailed(b, goal, reason, exit);
  b.setPhase({ ...phase, step: { kind: "repairing", attempt, refusal: reason, exit } });
  b.addEffects({ kind: "repair_segment", attempt });
}

function handleFailedSuccessorCleanup(
  b: StepBuilder,
  phase: Starting,
  step: Extract<Starting["step"], { kind: "clearing" }>,
  event: Event,
): void {
  const { child, attempt } = step;
  if (child !== undefined && event.kind === "child_exited" && event.attempt === attempt) {
    b.report(buildEpochExitedFact(b, child, event.exit, "child"));
    b.setPhase({ ...phase, step: { ...step, child: undefined } });
    return b.addEffects({ kind: "repair_segment", attempt });
  }
  if (child !== undefined && event.kind === "timer" && event.name === "kill") {
    return killChild(b, child);
  }
  if (child !== undefined || event.kind !== "segment_repaired" || event.attempt !== attempt) return;
  reportSegmentRepair(b, event.outcome);
  startEpochAfterSuccessorCleanup(b, phase.goal);
}

function handleDiagnosticPreflightResult(
  b: StepBuilder,
  goal: StartGoal,
  step: Extract<Starting["step"], { kind: "diagnosing" }>,
  event: Event,
): void {
  if (event.kind === "preflight_refused" && event.attempt === step.attempt) {
    return onStartRefused(b, goal, event.refusal, step.beganAtMs);
  }
  if (event.kind === "preflight_passed" && event.attempt === step.attempt) {
    if (isQuit(b, step.exit)) return stopAfterEnvoyQuit(b);
    const why = `epoch 0 exited before LIVE: ${formatExit(step.exit)}`;
    if (!startFallback(b, goal, refusal("child_died", why))) markServiceEnded(b, 1, why);
  }
}

/** Handles an event during the backoff between two start attempts. */
export function handleRestartBackoff(b: StepBuilder, phase: Pausing, event: Event): void {
  const { goal } = phase;
  if (event.kind !== "timer" || event.name !== "backoff") return;
  if (goal.cause === "join") return b.requestPhase({ kind: "join", tries: goal.tries });
  if (goal.cause === "revival") return beginEpochStart(b, goal);
  if (hasOwnPredecessor(b.state)) b.setTimer("backoff", backoffMs(0));
  else beginEpochZero(b, goal);
}
