/**
 * Recovers from the death of the serving epoch by restarting it, rolling back, or exiting. "Revival" means starting the
 * same epoch number again while its predecessor is still draining.
 *
 * @module
 */

import { type Child, type Epoch, type Exit, formatExit, mayBeCleanExit, type Plan } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { PeerEpoch, StartGoal } from "../model/envoys.ts";
import type { InitialisingChild, Replacing } from "../model/state.ts";
import {
  backoffMs,
  KILL_AFTER_MS,
  LOCK_YIELD_MS,
  PARENTLESS_LIVE_TIMEOUT_MS,
  RECOVERY_TRIES,
  REVIVAL_LOCK_MS,
  REVIVAL_TRIES,
} from "../model/timing.ts";
import { buildEpochExitedFact, terminateEnvoy } from "../envoys/termination.ts";
import { enterServingAtLive } from "./enter_serving.ts";
import { rollBackColdRestart } from "./cold_restart.ts";
import { startPollingChild } from "../envoys/initialising.ts";
import { reportHandoffFailedAndRevertBinary } from "./handoff_outcome.ts";
import {
  demotePredecessorToThirdGeneration,
  killThirdGenerations,
  sendSigcontToPredecessor,
  trackDrainingPredecessor,
} from "../drain/draining.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { blockRolledBackPlan } from "../probation/refused_plans.ts";
import { standInHoldsSocketName, stopStandIn } from "../drain/stand_in.ts";
import { enterStopping, markServiceEnded } from "./shutdown.ts";
import { decideActionAfterCrash, decideRecovery } from "./crash_policy.ts";
import { beginCrashWatchOfNewBinary } from "../probation/trial.ts";
import { formatAddress } from "../../base/address.ts";
import { holdLockAfterFailure } from "../gate/gate.ts";
import { failTakeoverAndReturnToStandby } from "../coordination/takeover.ts";
import { beginErrorRateCheck, failErrorRateCheckOfDeadEpoch, timeUntilVerdictField } from "../probation/judgement.ts";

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
  b.set({ retry: undefined });
  b.report(buildEpochExitedFact(b, epoch, exit, "newest"));
  keepFleetLockAfterEarlyCrash(b, epoch.number, exit);
  const decision = decideRecovery(b.state, b.settings, b.nowMs, epoch);
  failErrorRateCheckOfDeadEpoch(b, epoch, exit);
  const back = decision.kind === "crash" ? undefined : decision.back;
  if (back !== undefined) blockCrashedPlanFromRestarting(b, epoch, exit, back);
  const tries = decision.kind === "revive" ? decision.tries : 0;
  const goal = { plan: back ?? epoch.plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries };
  switch (decision.kind) {
    case "revive":
      b.report({
        kind: "serving_epoch_died",
        epoch: epoch.number,
        exit,
        answer: back === undefined ? "revival" : "rollback",
      });
      // The predecessor's connections survive this restart (Envoy 1.38.3 to 1.40.0).
      return startAfterCleanup(b, { ...goal, cause: "revival", number: epoch.number }, cleanup);
    case "roll_back":
      b.report({ kind: "serving_epoch_died", epoch: epoch.number, exit, answer: "rollback" });
      return startAfterCleanup(b, { ...goal, cause: "crash", number: 0 }, cleanup);
    case "crash":
      return restartFailOverOrExitAfterCrash(b, { ...goal, cause: "crash", number: 0 }, epoch.number, exit, cleanup);
  }
}

/**
 * Recovers from a successor that became LIVE and died before epochd saw it. Its parent is draining, so nothing accepts
 * connections. The evidence is a lost admin together with either a clear INITIALIZING flag or closed listeners.
 */
export function onSuccessorDiedBeforeSeenLive(
  b: StepBuilder,
  phase: Replacing,
  { plan, exit, sinceMs }: { readonly plan: Plan; readonly exit: Exit; readonly sinceMs: number },
): void {
  const { from, handoff } = phase;
  b.set({ retry: undefined });
  demotePredecessorToThirdGeneration(b);
  const number = from.number + 1;
  const { id, requests, beganAtMs } = handoff;
  const isSame = plan.key === from.plan.key;
  beginCrashWatchOfNewBinary(b, handoff, from.plan, plan);
  if (!isSame) blockCrashedPlanFromRestarting(b, { number, plan }, exit, from.plan);
  const due = timeUntilVerdictField(b.settings, handoff);
  b.report({
    kind: "handoff_live",
    handoff: id,
    from: from.number,
    to: number,
    requests,
    tookMs: sinceMs - beganAtMs,
    ...due,
  });
  beginErrorRateCheck(b, handoff, from, { number, plan });
  failErrorRateCheckOfDeadEpoch(b, { number, plan }, exit);
  b.report({ kind: "serving_epoch_died", epoch: number, exit, answer: isSame ? "revival" : "rollback" });
  holdLockAfterFailure(b, refusal("child_died", `epoch ${number} died as soon as it was LIVE: ${formatExit(exit)}`));
  trackDrainingPredecessor(b, { epoch: from, handoff, drainsSinceMs: sinceMs, revivals: 0 }, plan);
  beginEpochStart(b, {
    cause: "revival",
    number,
    plan: from.plan,
    gapSinceMs: sinceMs,
    tries: 0,
    peerEpoch: undefined,
  });
}

function keepFleetLockAfterEarlyCrash(b: StepBuilder, epoch: number, exit: Exit): void {
  if (b.state.gate?.isOnProbation) {
    holdLockAfterFailure(b, refusal("child_died", `epoch ${epoch} died soon after LIVE: ${formatExit(exit)}`));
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
  if (goal.cause !== "revival") return restartAtEpochZero(b, goal);
  if (b.state.envoys.predecessor !== undefined) return beginEpochStart(b, goal);
  const reason = refusal("child_died", "the predecessor exited before its successor could be restarted");
  onStartFailed(b, goal, reason, { code: 1 });
}

/**
 * Infers from a parent's exit that its child is LIVE.
 *
 * A child terminates its parent once it has been LIVE for its parent shutdown time. So if the parent exited cleanly,
 * and the child has not reported an earlier state within that time, the child is LIVE.
 *
 * @returns The latest time at which the child can have become LIVE, or undefined if the exit proves nothing.
 */
export function inferChildLiveTimeFromParentExit(
  b: StepBuilder,
  { child, lastResponse }: Pick<InitialisingChild, "child" | "lastResponse">,
  exit: Exit,
): number | undefined {
  const atMs = b.nowMs - (child.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs);
  return mayBeCleanExit(exit) && atMs >= (lastResponse?.sentAtMs ?? child.spawnedAtMs) ? atMs : undefined;
}

/**
 * Handles the exit of the serving epoch before its successor was seen LIVE. The successor may already be serving with
 * an unreachable admin endpoint, or may still start on its own.
 */
export function continueWithoutParent(
  b: StepBuilder,
  phase: Replacing,
  step: InitialisingChild,
  exit: Exit,
): void {
  const { child } = step;
  // The successor's admin endpoint is not at the expected address. Monitor it by its process and sockets instead.
  if (inferChildLiveTimeFromParentExit(b, step, exit) !== undefined) {
    const reason = `epoch ${child.number} is serving, but its admin endpoint does not respond at ${
      formatAddress(child.plan.admin)
    }`;
    demotePredecessorToThirdGeneration(b);
    reportHandoffFailedAndRevertBinary(b, phase, refusal("admin_unreachable", reason));
    b.report(buildEpochExitedFact(b, phase.from, exit, "predecessor"), {
      kind: "admin_lost",
      epoch: child.number,
      policy: "keep",
    });
    const { version, hotRestartVersion } = phase.from;
    return enterServingAtLive(b, {
      epoch: { ...child, liveAtMs: b.nowMs, version, hotRestartVersion },
      // Disable recovery handoffs: a new epoch with the same bootstrap would be just as unreachable.
      health: { kind: "admin_lost", sinceMs: b.nowMs, recoveries: RECOVERY_TRIES, unwellSinceMs: undefined },
    });
  }
  b.setTimer(
    "deadline",
    Math.min(PARENTLESS_LIVE_TIMEOUT_MS, Math.max(0, child.spawnedAtMs + b.settings.liveTimeoutMs - b.nowMs)),
  );
  // An older predecessor cannot be the child's parent, and received Terminate when the child started.
  demotePredecessorToThirdGeneration(b);
  reportHandoffFailedAndRevertBinary(
    b,
    phase,
    refusal("superseded_by_crash", `epoch ${phase.from.number} died while epoch ${child.number} started`),
  );
  b.report(buildEpochExitedFact(b, phase.from, exit, "newest"), {
    kind: "serving_epoch_died",
    epoch: phase.from.number,
    exit,
    answer: "revival",
  });
  const goal: StartGoal = {
    cause: "revival",
    number: child.number,
    plan: child.plan,
    peerEpoch: undefined,
    gapSinceMs: b.nowMs,
    tries: 0,
  };
  b.setPhase({ kind: "starting", goal, step });
}

function blockCrashedPlanFromRestarting(
  b: StepBuilder,
  { number, plan }: Pick<Epoch, "number" | "plan">,
  exit: Exit,
  rollbackPlan: Plan,
): void {
  const reason = refusal("child_died", `died soon after LIVE: ${formatExit(exit)}`);
  blockRolledBackPlan(b, plan, reason, `epoch ${number} died`, rollbackPlan);
}

/**
 * Starts the epoch that `goal` describes. In cross-pod mode, a start next to a draining predecessor acquires
 * handoff.lock first.
 */
export function beginEpochStart(b: StepBuilder, goal: StartGoal): void {
  if (goal.plan === undefined) return;
  const attempt = b.allocateAttemptId();
  if (!b.settings.crossPod || b.state.envoys.predecessor === undefined || b.state.handoffLock) {
    return spawnEpoch(b, goal, attempt);
  }
  b.setPhase({ kind: "starting", goal, step: { kind: "locking", attempt, sinceMs: b.nowMs, lockedAtMs: undefined } });
  b.addEffects({ kind: "take_handoff_lock", attempt, waitMs: REVIVAL_LOCK_MS });
}

/** Spawns the Envoy that `goal` describes and starts polling it for LIVE. */
export function spawnEpoch(b: StepBuilder, goal: StartGoal, attempt: number): void {
  const { plan, number, cause } = goal;
  const parent = b.state.envoys.predecessor;
  if (plan === undefined) return;
  // Epoch 0 recreates the shared memory segment.
  if (number === 0) b.set({ needsSegmentRepair: false });
  const child: Child = { attempt, number, plan, spawnedAtMs: b.nowMs };
  const pid = parent?.epoch.plan.binaryDigest === plan.binaryDigest ? parent.epoch.pid : undefined;
  b.report({ kind: "start_began", epoch: number, cause });
  sendSigcontToPredecessor(b);
  b.setPhase({ kind: "starting", goal, step: startPollingChild(b, child) });
  b.addEffects({ kind: "spawn", attempt, epoch: number, plan, sameBinaryAsPid: pid });
}

/**
 * Retries, rolls back or exits after a start failed. The child must have been reaped and the shared memory repaired.
 */
export function onStartFailed(b: StepBuilder, goal: StartGoal, reason: Refusal, exit: Exit): void {
  const { drained } = goal;
  if (drained !== undefined && rollBackColdRestart(b, drained, reason, exit)) return;
  if (goal.cause !== "first" && goal.takeover !== undefined) {
    return failTakeoverAndReturnToStandby(b, goal.takeover, reason);
  }
  const tries = goal.tries + 1;
  if (goal.cause === "revival" && b.state.envoys.predecessor !== undefined && tries < REVIVAL_TRIES) {
    const waitMs = backoffMs(goal.tries);
    b.report({ kind: "restart_paused", waitMs, used: tries, budget: REVIVAL_TRIES });
    return waitForBackoff(b, { ...goal, tries }, waitMs);
  }
  if (goal.cause === "join" && tries < REVIVAL_TRIES) {
    const waitMs = backoffMs(goal.tries);
    b.report({ kind: "restart_paused", waitMs, used: tries, budget: REVIVAL_TRIES });
    return waitForBackoff(b, { ...goal, tries }, waitMs);
  }
  if (goal.cause === "first" || goal.cause === "join") {
    return markServiceEnded(b, reason.name === "live_timeout" ? 4 : 1, `${reason.name}: ${reason.detail}`);
  }
  // Restart with a binary and bootstrap that have been LIVE before, if there are any.
  const { proven } = b.state;
  const plan = proven.find(({ key }) => key === goal.plan?.key) ?? proven[0] ?? goal.plan;
  restartFailOverOrExitAfterCrash(
    b,
    { ...goal, plan, cause: "crash", number: 0, tries, drained: undefined },
    goal.number,
    exit,
  );
}

/** Applies `on_crash` when no Envoy is serving and there are no sockets to inherit. */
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

/** Terminates the older epochs and then starts epoch 0, whose hot restart socket names could collide with theirs. */
function restartAtEpochZero(b: StepBuilder, goal: StartGoal): void {
  const used = b.state.crashesAtMs.length;
  // The predecessor's listeners are closed, and no successor is left to terminate it.
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor !== undefined) terminateEnvoy(b, predecessor.epoch, "predecessor", "SIGTERM", KILL_AFTER_MS);
  else killThirdGenerations(b);
  if (used <= 1 && predecessor === undefined && thirdGenerations.length === 0) return beginEpochZero(b, goal);
  const waitMs = backoffMs(Math.max(0, used - 1));
  b.report({ kind: "restart_paused", waitMs, used, budget: b.settings.crashBudget });
  waitForBackoff(b, goal, waitMs);
}

/** Starts epoch 0. In cross-pod mode it first checks whether a peer has started an Envoy in the meantime. */
export function beginEpochZero(b: StepBuilder, goal: StartGoal): void {
  if (standInHoldsSocketName(b.state, 0)) {
    stopStandIn(b);
    return waitForBackoff(b, goal, backoffMs(0));
  }
  if (goal.defersToOtherSlot) {
    b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs + LOCK_YIELD_MS, gapSinceMs: goal.gapSinceMs });
  } else if (b.settings.crossPod) b.requestPhase({ kind: "join", tries: 0, restartGoal: goal });
  else beginEpochStart(b, goal);
}

/** Restarts a serving epoch that died while a peer's epoch was draining, or because that epoch exited too early. */
export function rejoinPeerAfterCrash(
  b: StepBuilder,
  epoch: Epoch,
  exit: Exit,
  peerEpoch: PeerEpoch | undefined,
  tries: number,
): void {
  b.set({ retry: undefined });
  b.report(buildEpochExitedFact(b, epoch, exit, "newest"), {
    kind: "serving_epoch_died",
    epoch: epoch.number,
    exit,
    answer: "revival",
  });
  const { number, plan } = epoch;
  const shared = { plan, gapSinceMs: b.nowMs, tries };
  const goal: StartGoal = peerEpoch === undefined
    ? { ...shared, cause: "crash", number: 0, peerEpoch }
    : { ...shared, cause: "join", number, peerEpoch };
  b.requestPhase({ kind: "join", tries, restartGoal: goal });
}

function waitForBackoff(b: StepBuilder, goal: StartGoal, waitMs: number): void {
  b.setPhase({ kind: "pausing", goal });
  b.setTimer("backoff", waitMs);
}
