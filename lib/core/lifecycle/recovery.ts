/**
 * Recovers from the death of the serving epoch by restarting it, rolling back, or exiting. "Revival" means starting the
 * same epoch number again while its predecessor is still draining.
 *
 * @module
 */

import { type Child, type Epoch, type Exit, exitText, mayBeClean, type Plan } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { PeerEpoch, StartGoal } from "../model/envoys.ts";
import type { Initialising, Replacing } from "../model/state.ts";
import {
  ADOPTED_MS,
  backoffMs,
  GIVE_WAY_MS,
  KILL_AFTER_MS,
  RECOVERY_TRIES,
  REVIVAL_LOCK_MS,
  REVIVAL_TRIES,
} from "../model/timing.ts";
import { endChild, exited } from "../envoys/termination.ts";
import { enterLive } from "./enter_serving.ts";
import { goBack } from "./cold_restart.ts";
import { watchChild } from "../envoys/initialising.ts";
import { handoffFailed } from "./handoff_outcome.ts";
import { becomeThirdGeneration, beginDraining, killThirdGenerations, wakePredecessor } from "../drain/draining.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { refuseServed } from "../probation/refused_plans.ts";
import { endStandIn, isInTheWay } from "../drain/stand_in.ts";
import { end, enterStopping } from "./shutdown.ts";
import { afterCrash, afterDeath } from "./crash_policy.ts";
import { beginTrial } from "../probation/trial.ts";
import { addressText } from "../../base/address.ts";
import { keepPlace } from "../gate/gate.ts";
import { takeoverFailed } from "../coordination/takeover.ts";
import { beginVerdict, judgedDied, verdictDue } from "../probation/judgement.ts";

/**
 * A successor that must be cleaned up before a recovery. `child` is undefined once only the shared memory repair is
 * left.
 */
export interface Remains {
  readonly attempt: number;
  readonly child: Child | undefined;
}

/** Handles the death of the serving epoch, after which no Envoy accepts connections, as the crash policy decides. */
export function newestDied(
  b: StepBuilder,
  epoch: Epoch,
  exit: Exit,
  remains?: Remains,
): void {
  b.set({ retry: undefined });
  b.say(exited(b, epoch, exit, "newest"));
  diedEarly(b, epoch.number, exit);
  const answer = afterDeath(b.state, b.settings, b.nowMs, epoch);
  judgedDied(b, epoch, exit);
  const back = answer.kind === "crash" ? undefined : answer.back;
  if (back !== undefined) refuse(b, epoch, exit, back);
  const tries = answer.kind === "revive" ? answer.tries : 0;
  const goal = { plan: back ?? epoch.plan, peerEpoch: undefined, gapSinceMs: b.nowMs, tries };
  switch (answer.kind) {
    case "revive":
      b.say({ kind: "newest_died", epoch: epoch.number, exit, answer: back === undefined ? "revival" : "rollback" });
      // The predecessor's connections survive this restart (Envoy 1.38.3 to 1.40.0).
      return afterRemains(b, { ...goal, cause: "revival", number: epoch.number }, remains);
    case "roll_back":
      b.say({ kind: "newest_died", epoch: epoch.number, exit, answer: "rollback" });
      return afterRemains(b, { ...goal, cause: "crash", number: 0 }, remains);
    case "crash":
      return crashed(b, { ...goal, cause: "crash", number: 0 }, epoch.number, exit, remains);
  }
}

/**
 * Recovers from a successor that became LIVE and died before epochd saw it. Its parent is draining, so nothing accepts
 * connections. The evidence is a lost admin together with either a clear INITIALIZING flag or closed listeners.
 */
export function diedUnseen(
  b: StepBuilder,
  phase: Replacing,
  { plan, exit, sinceMs }: { readonly plan: Plan; readonly exit: Exit; readonly sinceMs: number },
): void {
  const { from, handoff } = phase;
  b.set({ retry: undefined });
  becomeThirdGeneration(b);
  const number = from.number + 1;
  const { id, requests, beganAtMs } = handoff;
  const isSame = plan.key === from.plan.key;
  beginTrial(b, handoff, from.plan, plan);
  if (!isSame) refuse(b, { number, plan }, exit, from.plan);
  const due = verdictDue(b.settings, handoff);
  b.say({
    kind: "handoff_live",
    handoff: id,
    from: from.number,
    to: number,
    requests,
    tookMs: sinceMs - beganAtMs,
    ...due,
  });
  beginVerdict(b, handoff, from, { number, plan });
  judgedDied(b, { number, plan }, exit);
  b.say({ kind: "newest_died", epoch: number, exit, answer: isSame ? "revival" : "rollback" });
  keepPlace(b, refusal("child_died", `epoch ${number} died as soon as it was LIVE: ${exitText(exit)}`));
  beginDraining(b, { epoch: from, handoff, drainsSinceMs: sinceMs, revivals: 0 }, plan);
  begin(b, { cause: "revival", number, plan: from.plan, gapSinceMs: sinceMs, tries: 0, peerEpoch: undefined });
}

function diedEarly(b: StepBuilder, epoch: number, exit: Exit): void {
  if (b.state.gate?.isProving) {
    keepPlace(b, refusal("child_died", `epoch ${epoch} died soon after LIVE: ${exitText(exit)}`));
  }
}

/**
 * Starts `goal` once a failed successor has been cleaned up. Two children that start together would terminate or refuse
 * each other, and the repair for one could clear the other's INITIALIZING flag.
 */
function afterRemains(b: StepBuilder, goal: StartGoal, remains: Remains | undefined): void {
  if (remains === undefined) return cleared(b, goal);
  b.to({ kind: "starting", goal, step: { kind: "clearing", ...remains } });
}

/** Starts `goal` now that no failed successor is left. */
export function cleared(b: StepBuilder, goal: StartGoal): void {
  if (goal.cause !== "revival") return startOver(b, goal);
  if (b.state.envoys.predecessor !== undefined) return begin(b, goal);
  const why = refusal("child_died", "the predecessor exited before its successor could be restarted");
  startFailed(b, goal, why, { code: 1 });
}

/**
 * Infers from a parent's exit that its child is LIVE.
 *
 * A child terminates its parent once it has been LIVE for its parent shutdown time. So if the parent exited cleanly,
 * and the child has not reported an earlier state within that time, the child is LIVE.
 *
 * @returns The latest time at which the child can have become LIVE, or undefined if the exit proves nothing.
 */
export function liveSinceMs(b: StepBuilder, { child, heard }: Initialising, exit: Exit): number | undefined {
  const atMs = b.nowMs - (child.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs);
  return mayBeClean(exit) && atMs >= (heard?.askedAtMs ?? child.spawnedAtMs) ? atMs : undefined;
}

/**
 * Handles the exit of the serving epoch before its successor was seen LIVE. The successor may already be serving with
 * an unreachable admin endpoint, or may still start on its own.
 */
export function adoptChild(
  b: StepBuilder,
  phase: Replacing,
  step: Initialising,
  exit: Exit,
): void {
  const { child } = step;
  // The successor's admin endpoint is not at the expected address. Monitor it by its process and sockets instead.
  if (liveSinceMs(b, step, exit) !== undefined) {
    const why = `epoch ${child.number} is serving, but its admin endpoint does not respond at ${
      addressText(child.plan.admin)
    }`;
    becomeThirdGeneration(b);
    handoffFailed(b, phase, refusal("admin_address_differs", why));
    b.say(exited(b, phase.from, exit, "predecessor"), { kind: "admin_lost", epoch: child.number, policy: "keep" });
    const { version, hotRestartVersion } = phase.from;
    return enterLive(b, {
      epoch: { ...child, liveAtMs: b.nowMs, version, hotRestartVersion },
      // Disable recovery handoffs: a new epoch of the same plan would be just as unreachable.
      health: { kind: "admin_lost", sinceMs: b.nowMs, recoveries: RECOVERY_TRIES, unwellSinceMs: undefined },
    });
  }
  b.timer("deadline", Math.min(ADOPTED_MS, Math.max(0, child.spawnedAtMs + b.settings.liveTimeoutMs - b.nowMs)));
  // An older predecessor cannot be the child's parent, and received Terminate when the child started.
  becomeThirdGeneration(b);
  handoffFailed(
    b,
    phase,
    refusal("superseded_by_crash", `epoch ${phase.from.number} died while epoch ${child.number} started`),
  );
  b.say(exited(b, phase.from, exit, "newest"), {
    kind: "newest_died",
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
  b.to({ kind: "starting", goal, step });
}

function refuse(b: StepBuilder, { number, plan }: Pick<Epoch, "number" | "plan">, exit: Exit, back: Plan): void {
  const why = refusal("child_died", `died soon after LIVE: ${exitText(exit)}`);
  refuseServed(b, plan, why, `epoch ${number} died`, back);
}

/** Starts the epoch that `goal` describes. A cross-pod revival acquires handoff.lock first. */
export function begin(b: StepBuilder, goal: StartGoal): void {
  if (goal.plan === undefined) return;
  const attempt = b.nextAttempt();
  if (!b.settings.crossPod || b.state.envoys.predecessor === undefined || b.state.handoffLock) {
    return spawn(b, goal, attempt);
  }
  b.to({ kind: "starting", goal, step: { kind: "locking", attempt, sinceMs: b.nowMs, lockedAtMs: undefined } });
  b.do({ kind: "take_handoff_lock", attempt, waitMs: REVIVAL_LOCK_MS });
}

/** Spawns the Envoy that `goal` describes and starts polling it for LIVE. */
export function spawn(b: StepBuilder, goal: StartGoal, attempt: number): void {
  const { plan, number, cause } = goal;
  const parent = b.state.envoys.predecessor;
  if (plan === undefined) return;
  // Epoch 0 recreates the shared memory segment.
  if (number === 0) b.set({ flagLeft: false });
  const child: Child = { attempt, number, plan, spawnedAtMs: b.nowMs };
  const pid = parent?.epoch.plan.binaryDigest === plan.binaryDigest ? parent.epoch.pid : undefined;
  b.say({ kind: "start_began", epoch: number, cause });
  wakePredecessor(b);
  b.to({ kind: "starting", goal, step: watchChild(b, child) });
  b.do({ kind: "spawn", attempt, epoch: number, plan, ...(pid === undefined ? {} : { sameBinaryAsPid: pid }) });
}

/**
 * Retries, rolls back or exits after a start failed. The child must have been reaped and the shared memory repaired.
 */
export function startFailed(b: StepBuilder, goal: StartGoal, why: Refusal, exit: Exit): void {
  const { drained } = goal;
  if (drained !== undefined && goBack(b, drained, why, exit)) return;
  if (goal.cause !== "first" && goal.takeover !== undefined) return takeoverFailed(b, goal.takeover, why);
  const tries = goal.tries + 1;
  if (goal.cause === "revival" && b.state.envoys.predecessor !== undefined && tries < REVIVAL_TRIES) {
    const waitMs = backoffMs(goal.tries);
    b.say({ kind: "restart_paused", waitMs, used: tries, budget: REVIVAL_TRIES });
    return pause(b, { ...goal, tries }, waitMs);
  }
  if (goal.cause === "join" && tries < REVIVAL_TRIES) {
    const waitMs = backoffMs(goal.tries);
    b.say({ kind: "restart_paused", waitMs, used: tries, budget: REVIVAL_TRIES });
    return pause(b, { ...goal, tries }, waitMs);
  }
  if (goal.cause === "first" || goal.cause === "join") {
    return end(b, why.name === "live_timeout" ? 4 : 1, `${why.name}: ${why.detail}`);
  }
  // Restart with a plan that has been LIVE before, if there is one.
  const { proven } = b.state;
  const plan = proven.find(({ key }) => key === goal.plan?.key) ?? proven[0] ?? goal.plan;
  crashed(b, { ...goal, plan, cause: "crash", number: 0, tries, drained: undefined }, goal.number, exit);
}

/** Applies `on_crash` when no Envoy is serving and there are no sockets to inherit. */
function crashed(b: StepBuilder, goal: StartGoal, epoch: number, exit: Exit, remains?: Remains): void {
  const answer = afterCrash(b.state, b.settings, b.nowMs);
  b.say({ kind: "newest_died", epoch, exit, answer: answer.kind });
  if (answer.kind !== "restart" && answer.kind !== "failover") {
    return enterStopping(b, {
      kind: "stopping",
      exitCode: 1,
      reason: `epoch ${epoch} died: ${exitText(exit)}`,
      times: 0,
      child: remains?.child,
      newest: undefined,
      step: { kind: "ending_child" },
    });
  }
  b.set({ crashesAtMs: answer.crashesAtMs });
  afterRemains(b, answer.kind === "failover" ? { ...goal, givesWay: true } : goal, remains);
}

/** Terminates the older epochs and then starts epoch 0, whose hot restart socket names could collide with theirs. */
function startOver(b: StepBuilder, goal: StartGoal): void {
  const used = b.state.crashesAtMs.length;
  // The predecessor's listeners are closed, and no successor is left to terminate it.
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor !== undefined) endChild(b, predecessor.epoch, "predecessor", "SIGTERM", KILL_AFTER_MS);
  else killThirdGenerations(b);
  if (used <= 1 && predecessor === undefined && thirdGenerations.length === 0) return beginAfresh(b, goal);
  const waitMs = backoffMs(Math.max(0, used - 1));
  b.say({ kind: "restart_paused", waitMs, used, budget: b.settings.crashBudget });
  pause(b, goal, waitMs);
}

/** Starts epoch 0. In cross-pod mode it first checks whether a peer has started an Envoy in the meantime. */
export function beginAfresh(b: StepBuilder, goal: StartGoal): void {
  if (isInTheWay(b.state, 0)) {
    endStandIn(b);
    return pause(b, goal, backoffMs(0));
  }
  if (goal.givesWay) {
    b.next({ kind: "stand_by", mayStartAtMs: b.nowMs + GIVE_WAY_MS, gapSinceMs: goal.gapSinceMs });
  } else if (b.settings.crossPod) b.next({ kind: "join", tries: 0, wish: goal });
  else begin(b, goal);
}

/** Restarts a serving epoch that died while a peer's epoch was draining, or because that epoch exited too early. */
export function rejoin(
  b: StepBuilder,
  epoch: Epoch,
  exit: Exit,
  peerEpoch: PeerEpoch | undefined,
  tries: number,
): void {
  b.set({ retry: undefined });
  b.say(exited(b, epoch, exit, "newest"), { kind: "newest_died", epoch: epoch.number, exit, answer: "revival" });
  const { number, plan } = epoch;
  const shared = { plan, gapSinceMs: b.nowMs, tries };
  const goal: StartGoal = peerEpoch === undefined
    ? { ...shared, cause: "crash", number: 0, peerEpoch }
    : { ...shared, cause: "join", number, peerEpoch };
  b.next({ kind: "join", tries, wish: goal });
}

function pause(b: StepBuilder, goal: StartGoal, waitMs: number): void {
  b.to({ kind: "pausing", goal });
  b.timer("backoff", waitMs);
}
