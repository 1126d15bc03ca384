/**
 * Recovers from the death of the serving epoch by restarting it, rolling back, or exiting. "Revival" means starting the
 * same epoch number again while older epochs are still draining.
 *
 * @module
 */

import { type Child, type Epoch, type Exit, formatExit, isChecked } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { StartGoal } from "../model/envoys.ts";
import type { InitialisingChild, Replacing } from "../model/state.ts";
import {
  backoffMs,
  LOCK_YIELD_MS,
  PARENTLESS_LIVE_TIMEOUT_MS,
  REVIVAL_LOCK_MS,
  REVIVAL_TRIES,
} from "../model/timing.ts";
import { buildEpochExitedFact } from "../envoys/termination.ts";
import { rollBackColdRestart } from "./cold_restart.ts";
import { spawnChild } from "../envoys/initialising.ts";
import { reportHandoffFailed } from "./handoff_outcome.ts";
import {
  cutDrainingEpoch,
  forgetPeerEpochsFrom,
  remainingPredecessors,
  signalDrainingEpoch,
} from "../drain/draining.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { enterStopping, markServiceEnded } from "./shutdown.ts";
import { decideActionAfterCrash, decideRecovery } from "./crash_policy.ts";
import { failTakeoverAndReturnToStandby, standByAfterCrash } from "../coordination/takeover.ts";
import { handBackAfterFailedProbation, isCrashHandedBack } from "../probation/hand_back.ts";
import { failProbationAfterCrash } from "../probation/probation.ts";
import { finishRollback } from "../probation/rollback.ts";
import { hasOwnPredecessor, listPredecessors } from "../envoys/running.ts";
import { inheritKeptSockets } from "./kept_sockets.ts";
import { restartablePlans, rollbackPlan } from "../desired/plans.ts";
import { failRequests } from "../desired/queue.ts";
import { isSamePlan } from "../model/inputs.ts";
import { recordFailure } from "../desired/retry.ts";

/**
 * A successor that must be cleaned up before a recovery. `child` is undefined once only the shared memory repair is
 * left.
 */
export interface PendingCleanup {
  readonly attempt: number;
  readonly child: Child | undefined;
}

/** Handles the death of the serving epoch, after which no Envoy accepts connections, as the crash policy decides. */
export function onServingEpochDied(
  b: StepBuilder,
  epoch: Epoch,
  exit: Exit,
  cleanup?: PendingCleanup,
): void {
  const isHandedBack = isCrashHandedBack(b);
  if (isHandedBack && cleanup === undefined) return standByAfterCrash(b, epoch, exit, undefined);
  b.report(buildEpochExitedFact(b, epoch, exit, "newest"));
  failProbationAfterCrash(b, epoch, exit, true);
  handBackAfterFailedProbation(b, epoch);
  if (!isHandedBack) return replaceDeadEpoch(b, epoch, exit, cleanup);
  b.report({ kind: "serving_epoch_died", epoch: epoch.number, exit, answer: "rollback" });
  const goal = { plan: rollbackPlan(b.state) ?? epoch.plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries: 0 };
  startAfterCleanup(b, { ...goal, cause: "crash", number: 0, defersToOtherSlot: true }, cleanup);
}

function replaceDeadEpoch(
  b: StepBuilder,
  epoch: Pick<StartGoal, "number" | "plan">,
  exit: Exit,
  cleanup?: PendingCleanup,
): void {
  const decision = decideRecovery(b.state, b.settings, b.nowMs);
  const lastGood = decision.kind === "crash" ? undefined : decision.lastGood;
  const tries = decision.kind === "revive" ? decision.tries : 0;
  const goal = { plan: lastGood ?? epoch.plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries };
  switch (decision.kind) {
    case "revive":
      b.report({
        kind: "serving_epoch_died",
        epoch: epoch.number,
        exit,
        answer: lastGood === undefined ? "revival" : "rollback",
      });
      return startAfterCleanup(b, { ...goal, cause: "revival", number: epoch.number }, cleanup);
    case "roll_back":
      b.report({ kind: "serving_epoch_died", epoch: epoch.number, exit, answer: "rollback" });
      return startAfterCleanup(b, { ...goal, cause: "crash", number: 0 }, cleanup);
    case "crash":
      return restartFailOverOrExitAfterCrash(b, { ...goal, cause: "crash", number: 0 }, epoch.number, exit, cleanup);
  }
}

/**
 * Starts the epoch that `goal` describes once a failed successor has been cleaned up. Two children that start together
 * would terminate or refuse each other, and the repair for one could clear the other's INITIALIZING flag.
 */
function startAfterCleanup(b: StepBuilder, goal: StartGoal, cleanup: PendingCleanup | undefined): void {
  if (cleanup === undefined) return startEpochAfterSuccessorCleanup(b, goal);
  b.setPhase({ kind: "starting", goal, step: { kind: "clearing", ...cleanup } });
}

/** Starts the epoch that `goal` describes, now that the failed successor has been cleaned up. */
export function startEpochAfterSuccessorCleanup(b: StepBuilder, goal: StartGoal): void {
  if (goal.cause === "revival") beginEpochStart(b, goal);
  else restartWithoutParent(b, goal);
}

/** Starts a successor with the plan of `last`, our last serving epoch, after the one that a peer started has died. */
export function reviveOwnDrainingEpoch(b: StepBuilder, last: Epoch, gapSinceMs: number): void {
  const goal = { number: last.number + 1, plan: last.plan, peerEpoch: undefined, gapSinceMs, tries: 0 };
  beginEpochStart(b, { ...goal, cause: "revival" });
}

/** Lets a starting successor continue after the serving epoch has died. Its relay replies in that epoch's place. */
export function continueWithoutParent(b: StepBuilder, phase: Replacing, step: InitialisingChild, exit: Exit): void {
  const { number, plan, spawnedAtMs } = step.child;
  const leftMs = Math.max(0, spawnedAtMs + b.settings.liveTimeoutMs - b.nowMs);
  b.setTimer("deadline", Math.min(PARENTLESS_LIVE_TIMEOUT_MS, leftMs));
  reportHandoffFailed(
    b,
    phase,
    refusal("superseded_by_crash", `epoch ${phase.from.number} died while epoch ${number} started`),
  );
  b.report(buildEpochExitedFact(b, phase.from, exit, "newest"), {
    kind: "serving_epoch_died",
    epoch: phase.from.number,
    exit,
    answer: "revival",
  });
  // The rollback follows unless the successor brings another plan and becomes LIVE.
  failProbationAfterCrash(b, phase.from, exit, true);
  const goal: StartGoal = { cause: "revival", number, plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries: 0 };
  b.setPhase({ kind: "starting", goal, step: { ...step, predecessor: undefined } });
}

/** Starts the epoch that `goal` describes, after a preflight if it needs one. A revival acquires handoff.lock first. */
export function beginEpochStart(b: StepBuilder, goal: StartGoal): void {
  const attempt = b.allocateAttemptId();
  if (!isChecked(goal.plan)) {
    b.setPhase({ kind: "starting", goal, step: { kind: "preflight", attempt, beganAtMs: b.nowMs } });
    const depth = goal.cause === "first" ? "first" : "restart";
    const replaces = b.state.start?.lastGood;
    return b.addEffects({ kind: "preflight", attempt, plan: goal.plan, depth, replaces });
  }
  if (!b.settings.crossPod || goal.cause !== "revival" || b.state.handoffLock) {
    return spawnEpoch(b, goal, attempt);
  }
  b.setPhase({ kind: "starting", goal, step: { kind: "locking", attempt, sinceMs: b.nowMs, lockedAtMs: undefined } });
  b.addEffects({ kind: "take_handoff_lock", attempt, waitMs: REVIVAL_LOCK_MS });
}

/** Spawns the Envoy that `goal` describes and starts polling it for LIVE. */
export function spawnEpoch(b: StepBuilder, requested: StartGoal, attempt: number): void {
  const goal = inheritKeptSockets(b.state, requested);
  const { plan, number, cause, peerEpoch, predecessor } = goal;
  if (!isChecked(plan)) return;
  // Epoch 0 recreates the shared memory segment.
  if (number === 0) b.set({ needsSegmentRepair: false });
  forgetPeerEpochsFrom(b, number);
  // A draining epoch has closed its TCP listeners, but still has its UDP sockets and the chain's start time.
  const draining = remainingPredecessors(b.state).find((one) => peerEpoch === undefined || one.number === peerEpoch);
  const parent = draining ?? (peerEpoch === undefined ? undefined : { number: peerEpoch });
  // The child waits for its parent's replies, and nothing serves meanwhile.
  if (draining !== undefined && peerEpoch === undefined) signalDrainingEpoch(b, draining, "SIGCONT");
  b.report({ kind: "start_began", epoch: number, cause });
  const step = spawnChild(b, { attempt, number, plan }, parent);
  b.setPhase({ kind: "starting", goal, step: { ...step, predecessor } });
}

/**
 * Retries, rolls back or exits after a start failed. The child must have been reaped and the shared memory repaired.
 */
export function onStartFailed(b: StepBuilder, goal: StartGoal, reason: Refusal, exit: Exit): void {
  const { cold } = goal;
  if (cold !== undefined && rollBackColdRestart(b, cold, reason, exit)) return;
  if (goal.cause !== "first" && goal.takeover !== undefined) {
    return failTakeoverAndReturnToStandby(b, goal.takeover, reason);
  }
  if (reason.name === "successor_incomplete") return markServiceEnded(b, 4, `${reason.name}: ${reason.detail}`);
  // A successor that continued without its parent has failed, so the parent's rollback is due.
  const target = rollbackPlan(b.state);
  if (goal.cause === "revival" && target !== undefined && !isSamePlan(goal.plan, target)) {
    return replaceDeadEpoch(b, goal, exit);
  }
  const { probation } = b.state;
  const before = probation?.step.kind === "rolling_back" ? probation.plan : restartablePlans(b.state)[0];
  if (before !== undefined && isSamePlan(goal.plan, target) && !isSamePlan(before, target)) {
    // Nothing serves, and the target of the rollback no longer starts. The plan that it was to replace did.
    failRequests(b, b.state.requests.filter(({ source }) => source === "rollback"), reason);
    finishRollback(b, undefined);
    recordFailure(b, goal.plan, reason, "successor");
    return startEpochAfterSuccessorCleanup(b, { ...goal, plan: before, cold: undefined });
  }
  const tries = goal.tries + 1;
  const mayRetry = goal.cause === "join" || (goal.cause === "revival" && listPredecessors(b.state).length > 0);
  if (mayRetry && tries < REVIVAL_TRIES) {
    const waitMs = backoffMs(goal.tries);
    b.report({ kind: "restart_paused", waitMs, used: tries, budget: REVIVAL_TRIES });
    return waitForBackoff(b, { ...goal, tries }, waitMs);
  }
  if (goal.cause === "first" || goal.cause === "join") {
    return markServiceEnded(b, reason.name === "live_timeout" ? 4 : 1, `${reason.name}: ${reason.detail}`);
  }
  // Restart with a binary and bootstrap that have been LIVE before, if there are any.
  const served = restartablePlans(b.state);
  const plan = served.find((one) => isSamePlan(one, goal.plan)) ?? served[0] ?? goal.plan;
  restartFailOverOrExitAfterCrash(
    b,
    { ...goal, plan, cause: "crash", number: 0, tries, cold: undefined },
    goal.number,
    exit,
  );
}

/** Applies `on_crash` when no Envoy is serving or can be revived. */
function restartFailOverOrExitAfterCrash(
  b: StepBuilder,
  goal: StartGoal,
  epoch: number,
  exit: Exit,
  cleanup?: PendingCleanup,
): void {
  const decision = decideActionAfterCrash(b.state, b.settings, b.nowMs);
  b.report({ kind: "serving_epoch_died", epoch, exit, answer: decision.kind });
  if (decision.kind !== "restart" && decision.kind !== "failover") {
    return enterStopping(b, {
      kind: "stopping",
      exitCode: 1,
      reason: `epoch ${epoch} died: ${formatExit(exit)}`,
      times: 0,
      child: cleanup?.child,
      newest: undefined,
      step: { kind: "ending_child" },
    });
  }
  b.set({ crashesAtMs: decision.crashesAtMs });
  startAfterCleanup(b, decision.kind === "failover" ? { ...goal, defersToOtherSlot: true } : goal, cleanup);
}

/**
 * Terminates our draining epochs and then starts Envoy. Connections queue meanwhile, so only a failed start causes a
 * backoff. The crash budget ends a loop of epochs that die after LIVE.
 */
function restartWithoutParent(b: StepBuilder, goal: StartGoal): void {
  const used = b.state.crashesAtMs.length;
  for (const entry of listPredecessors(b.state)) if (entry.process !== undefined) cutDrainingEpoch(b, entry, "stop");
  if (goal.tries === 0 && !hasOwnPredecessor(b.state)) return beginEpochZero(b, goal);
  const waitMs = backoffMs(goal.tries);
  b.report({ kind: "restart_paused", waitMs, used, budget: b.settings.crashBudget });
  waitForBackoff(b, goal, waitMs);
}

/** Starts an epoch without a parent. In cross-pod mode it first checks whether a peer has started an Envoy in the meantime. */
export function beginEpochZero(b: StepBuilder, goal: StartGoal): void {
  if (goal.defersToOtherSlot) {
    b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs + LOCK_YIELD_MS, gapSinceMs: goal.gapSinceMs });
  } else if (b.settings.crossPod) b.requestPhase({ kind: "join", tries: 0, restartGoal: goal });
  else beginEpochStart(b, goal);
}

/** Restarts a serving epoch that died while its predecessor, the peer's epoch `peerEpoch`, was draining. */
export function rejoinPeerAfterCrash(b: StepBuilder, epoch: Epoch, exit: Exit, peerEpoch: number, tries: number): void {
  const { number, plan } = epoch;
  b.report(buildEpochExitedFact(b, epoch, exit, "newest"));
  b.report({ kind: "serving_epoch_died", epoch: number, exit, answer: "revival" });
  failProbationAfterCrash(b, epoch, exit, false);
  const restartGoal: StartGoal = { cause: "join", number, plan, peerEpoch, gapSinceMs: b.nowMs, tries };
  b.requestPhase({ kind: "join", tries, restartGoal });
}

function waitForBackoff(b: StepBuilder, goal: StartGoal, waitMs: number): void {
  b.setPhase({ kind: "pausing", goal });
  b.setTimer("backoff", waitMs);
}
