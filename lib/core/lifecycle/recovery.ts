// Owns: what follows the death of the newest epoch: revival, rollback, restart in place, or the end.
// Must not: handle a live epoch, or start a successor of an epoch that serves.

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

/** What a failed successor left behind when the newest epoch died: its process, or after that the flag it set. */
export interface Remains {
  readonly attempt: number;
  readonly child: Child | undefined;
}

/** No Envoy accepts connections from here on: the quickest way back, or the end. */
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
      // Connections of the predecessor live on (1.38.3 to 1.40.0).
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

/** Two children at once would end or refuse each other, and a repair meant for one must not meet the other. */
function afterRemains(b: StepBuilder, goal: StartGoal, remains: Remains | undefined): void {
  if (remains === undefined) return cleared(b, goal);
  b.to({ kind: "starting", goal, step: { kind: "clearing", ...remains } });
}

/** Nothing of a failed successor is left. */
export function cleared(b: StepBuilder, goal: StartGoal): void {
  if (goal.cause !== "revival") return startOver(b, goal);
  if (b.state.envoys.predecessor !== undefined) return begin(b, goal);
  const why = refusal("child_died", "predecessor ended before a successor could be revived");
  startFailed(b, goal, why, { code: 1 });
}

/**
 * A child ends its parent when it has been LIVE for its own parent-shutdown-time. So one whose parent ends with 0, and that has not said for as
 * long that it still starts, is LIVE. Returns since when at least.
 */
export function liveSinceMs(b: StepBuilder, { child, heard }: Initialising, exit: Exit): number | undefined {
  const atMs = b.nowMs - (child.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs);
  return mayBeClean(exit) && atMs >= (heard?.askedAtMs ?? child.spawnedAtMs) ? atMs : undefined;
}

/** The serving epoch ended before its successor was seen to be LIVE: the successor may serve unseen, or come up alone. */
export function adoptChild(
  b: StepBuilder,
  phase: Replacing,
  step: Initialising,
  exit: Exit,
): void {
  const { child } = step;
  // Its admin has never answered, and is somewhere else than expected: it is judged by process and sockets.
  if (liveSinceMs(b, step, exit) !== undefined) {
    const why = `epoch ${child.number} serves, and its admin does not answer at ${addressText(child.plan.admin)}`;
    becomeThirdGeneration(b);
    handoffFailed(b, phase, refusal("admin_address_differs", why));
    b.say(exited(b, phase.from, exit, "predecessor"), { kind: "admin_lost", epoch: child.number, policy: "keep" });
    const { version, hotRestartVersion } = phase.from;
    return enterLive(b, {
      epoch: { ...child, liveAtMs: b.nowMs, version, hotRestartVersion },
      // Its own plan would be as unseen again.
      health: { kind: "admin_lost", sinceMs: b.nowMs, recoveries: RECOVERY_TRIES, unwellSinceMs: undefined },
    });
  }
  b.timer("deadline", Math.min(ADOPTED_MS, Math.max(0, child.spawnedAtMs + b.settings.liveTimeoutMs - b.nowMs)));
  // Its successor has just died. It is no parent for the child, and was told to end when the child started.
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

/** Starts the epoch of a goal. */
export function begin(b: StepBuilder, goal: StartGoal): void {
  if (goal.plan === undefined) return;
  const attempt = b.nextAttempt();
  if (!b.settings.crossPod || b.state.envoys.predecessor === undefined || b.state.handoffLock) {
    return spawn(b, goal, attempt);
  }
  b.to({ kind: "starting", goal, step: { kind: "locking", attempt, sinceMs: b.nowMs, lockedAtMs: undefined } });
  b.do({ kind: "take_handoff_lock", attempt, waitMs: REVIVAL_LOCK_MS });
}

/** Forks the child of a goal. */
export function spawn(b: StepBuilder, goal: StartGoal, attempt: number): void {
  const { plan, number, cause } = goal;
  const parent = b.state.envoys.predecessor;
  if (plan === undefined) return;
  // Epoch 0 makes the segment anew.
  if (number === 0) b.set({ flagLeft: false });
  const child: Child = { attempt, number, plan, spawnedAtMs: b.nowMs };
  const pid = parent?.epoch.plan.binaryDigest === plan.binaryDigest ? parent.epoch.pid : undefined;
  b.say({ kind: "start_began", epoch: number, cause });
  wakePredecessor(b);
  b.to({ kind: "starting", goal, step: watchChild(b, child) });
  b.do({ kind: "spawn", attempt, epoch: number, plan, ...(pid === undefined ? {} : { sameBinaryAsPid: pid }) });
}

/** An epoch of a goal did not become LIVE; it is reaped and the segment is repaired. */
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
  // A plan that was never LIVE is not what a fresh start is tried with.
  const { proven } = b.state;
  const plan = proven.find(({ key }) => key === goal.plan?.key) ?? proven[0] ?? goal.plan;
  crashed(b, { ...goal, plan, cause: "crash", number: 0, tries, drained: undefined }, goal.number, exit);
}

/** By `on_crash`: no Envoy serves, and there are no sockets to inherit. */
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

/** Epoch 0 comes when the generations before it are gone: it could collide with their socket names. */
function startOver(b: StepBuilder, goal: StartGoal): void {
  const used = b.state.crashesAtMs.length;
  // Its successor is gone for good and its listeners are closed.
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor !== undefined) endChild(b, predecessor.epoch, "predecessor", "SIGTERM", KILL_AFTER_MS);
  else killThirdGenerations(b);
  if (used <= 1 && predecessor === undefined && thirdGenerations.length === 0) return beginAfresh(b, goal);
  const waitMs = backoffMs(Math.max(0, used - 1));
  b.say({ kind: "restart_paused", waitMs, used, budget: b.settings.crashBudget });
  pause(b, goal, waitMs);
}

/** Epoch 0, unless another pod has come to the base id meanwhile. */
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

/** The newest died while a peer's epoch drained, or because that epoch had ended too early: the newest is started again. */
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
