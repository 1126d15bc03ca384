// Owns: the stand-in for a predecessor that died while it drained: its successor would abort some ten seconds later (1.38.3 to 1.40.0).
// Must not: end it while its successor may still ask.

import type { StepBuilder } from "../model/step_builder.ts";
import type { Child, Epoch, Exit } from "../model/epoch.ts";
import type { Event, StandInEnd } from "../model/event.ts";
import type { StandIn } from "../model/envoys.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Phase, State } from "../model/state.ts";
import { backoffMs, EARLY_MS, PREDECESSOR_MARGIN_MS, STAND_IN_TRIES } from "../model/timing.ts";
import { livingEnvoys } from "../envoys/running.ts";

/** When the successor tells its parent to terminate: its own flag rules, from LIVE on. */
function terminatesAtMs(b: StepBuilder, successor: Child | Epoch): number {
  const liveAtMs = "liveAtMs" in successor ? successor.liveAtMs : successor.spawnedAtMs + b.settings.liveTimeoutMs;
  return liveAtMs + (successor.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs);
}

/**
 * The predecessor of `successor` has ended. If the successor did not tell it to, a stand-in takes its place: an orderly end before its
 * time is a SIGTERM that epochd has not sent, unless the successor has had reason to end it (`isTold`: its own successor, or its own
 * end). A predecessor that is killed when its time is over was told to end by then.
 */
export function afterPredecessor(
  b: StepBuilder,
  epoch: number,
  successor: Child | Epoch,
  exit: Exit,
  isTold: boolean,
): void {
  const { standIn: now } = b.state.envoys;
  // It was ended empty, and this has waited for it.
  if (now?.early === "needed" && now.epoch === epoch && now.step.kind !== "ending") return;
  const isOrderly = exit.code === 0 && exit.signal === undefined;
  const atMs = terminatesAtMs(b, successor);
  const isEarly = isOrderly ? !isTold && b.nowMs < atMs - EARLY_MS : b.nowMs < atMs + EARLY_MS;
  if (isEarly) standIn(b, epoch, successor);
}

/** From now on until `successor` tells its parent to terminate. `early`: the epoch still lives, and ends when this is ready. */
export function standIn(b: StepBuilder, epoch: number, successor: Child | Epoch, early?: "preparing"): void {
  const before = b.state.envoys.standIn;
  // Of an older generation: told to terminate when the next one came.
  if (before !== undefined) b.do({ kind: "end_stand_in", attempt: before.attempt });
  const untilMs = Math.max(b.nowMs, terminatesAtMs(b, successor)) + PREDECESSOR_MARGIN_MS;
  begin(b, { epoch, sinceMs: b.nowMs, untilMs, tries: 0, ...(early === undefined ? {} : { early }) });
}

/**
 * An orphan may still have to tell its predecessor something, of which nothing is left: as its own successor comes, or is ended, it
 * would tell its predecessor to terminate, in vain for ten seconds, and abort. An orphan that has nothing to tell is not disturbed.
 * False while an older stand-in is on its way out.
 */
export function standBy(
  b: StepBuilder,
  orphan: number,
  { slots }: PeerObservation,
  boundMs: number = b.settings.liveTimeoutMs + PREDECESSOR_MARGIN_MS,
): boolean {
  const epoch = orphan - 1;
  if (b.state.envoys.standIn !== undefined && b.state.envoys.standIn.epoch !== epoch) endStandIn(b);
  if (b.state.envoys.standIn !== undefined) return b.state.envoys.standIn.epoch === epoch;
  if (epoch < 0 || slots.includes(epoch % 3)) return true;
  begin(b, { epoch, sinceMs: b.nowMs, untilMs: b.nowMs + boundMs, tries: 0, isPrecaution: true });
  return true;
}

function begin(b: StepBuilder, from: Omit<StandIn, "attempt" | "step">): void {
  const attempt = b.nextAttempt();
  b.setEnvoys({ standIn: { ...from, attempt, step: { kind: "starting" } } });
  const { epoch, early, isPrecaution, untilMs } = from;
  const boundMs = Math.max(1, untilMs - b.nowMs);
  const how = { ...(isPrecaution === undefined ? {} : { isPrecaution }), ...(early ? { awaits: true as const } : {}) };
  b.do({ kind: "stand_in", attempt, epoch, boundMs, ...how });
}

/** How the stand-in has ended. */
export function standInHeard(
  b: StepBuilder,
  event: Extract<Event, { kind: "stand_in_began" | "stand_in_ended" }>,
): void {
  const { standIn: now } = b.state.envoys;
  if (now === undefined) return;
  if (event.kind === "stand_in_ended") return ended(b, now, event.end);
  if (now.step.kind !== "starting") return;
  const { epoch, early, isPrecaution, tries, untilMs } = now;
  b.setEnvoys({ standIn: { ...now, step: { kind: "standing", pid: event.pid, sinceMs: b.nowMs } } });
  // As planned, unless another one has failed.
  const isPlanned = early !== undefined && tries === 0;
  if (isPrecaution !== true && !isPlanned) {
    b.say({ kind: "stand_in_began", epoch, pid: event.pid, boundMs: untilMs - b.nowMs });
  }
}

/** The pause before its next try is over, or its whole time is. */
export function standInWaited(b: StepBuilder): void {
  const { standIn: now } = b.state.envoys;
  if (now?.step.kind === "pausing") begin(b, now);
  else if (now !== undefined && b.nowMs >= now.untilMs) endStandIn(b);
}

function ended(b: StepBuilder, now: StandIn, end: StandInEnd): void {
  const { early, epoch, isPrecaution = false, sinceMs, step, tries, untilMs } = now;
  const isEnding = step.kind === "ending";
  const hasFailed = end.kind === "failed" || end.kind === "name_taken";
  // Its epoch lives, and answers for itself.
  const hasWaitedInVain = early === "needed" && end.kind === "name_taken" && b.nowMs >= untilMs;
  if (early === "preparing" || hasWaitedInVain) return b.setEnvoys({ standIn: undefined });
  // As a precaution it is not needed for certain; that of a supervisor that is gone may stand already.
  if (!hasFailed || isEnding || isPrecaution) {
    b.setEnvoys({ standIn: undefined });
    const why = hasFailed ? "not_needed" : end.kind;
    if (isPrecaution && end.kind !== "terminated") return;
    return b.say({ kind: "stand_in_ended", epoch, why, stoodMs: b.nowMs - sinceMs });
  }
  const isOver = tries + 1 >= STAND_IN_TRIES;
  const waitMs = backoffMs(tries);
  b.setEnvoys({ standIn: { ...now, tries: tries + 1, step: { kind: isOver ? "given_up" : "pausing" } } });
  b.say({ kind: "stand_in_failed", epoch, problem: end.problem, ...(isOver ? {} : { waitMs }) });
  b.timer("stand_in", isOver ? Math.max(0, untilMs - b.nowMs) : waitMs);
}

/** Its successor would collide with the socket name of a stand-in that is still there, and of no use by then. */
export function isInTheWay(state: State, epoch: number): boolean {
  const { standIn: now } = state.envoys;
  return now !== undefined && now.step.kind !== "given_up" && now.epoch % 3 === epoch % 3;
}

/** Ends the stand-in; an epoch that waits for its name starts when it is gone. */
export function endStandIn(b: StepBuilder): void {
  const { standIn: now } = b.state.envoys;
  if (now === undefined || now.step.kind === "ending") return;
  if (now.step.kind === "pausing" || now.step.kind === "given_up") return b.setEnvoys({ standIn: undefined });
  b.setEnvoys({ standIn: { ...now, step: { kind: "ending" } } });
  b.do({ kind: "end_stand_in", attempt: now.attempt });
}

/** The successor is LIVE only now: from here on it is known when it will tell the stand-in to terminate. */
export function timeStandIn(b: StepBuilder, successor: Epoch): void {
  const { standIn: now } = b.state.envoys;
  if (now === undefined || now.epoch + 1 !== successor.number || now.step.kind === "pausing") return;
  boundStandIn(b, terminatesAtMs(b, successor) + PREDECESSOR_MARGIN_MS - b.nowMs);
}

/** No longer than this from now on. */
export function boundStandIn(b: StepBuilder, boundMs: number): void {
  const { standIn: now } = b.state.envoys;
  const untilMs = b.nowMs + boundMs;
  if (now === undefined || untilMs >= now.untilMs) return;
  b.setEnvoys({ standIn: { ...now, untilMs } });
  b.timer("stand_in", boundMs);
}

/** The peer's epoch whose place a stand-in takes as soon as it ends. */
export function relievedEpoch({ envoys: { peerEpoch, standIn: now } }: State): number | undefined {
  const isReady = now?.early === "needed" && (now.step.kind === "starting" || now.step.kind === "standing");
  return isReady && now.epoch === peerEpoch?.epoch ? now.epoch : undefined;
}

/** Called after every step: only the successor of the epoch whose place it takes has a use for it. */
export function keepStandIn(b: StepBuilder): void {
  const { standIn: now } = b.state.envoys;
  const { phase } = b.state;
  if (now === undefined || (now.isPrecaution && isStoodBy(phase, now))) return;
  // A successor tells its parent to terminate before one of its own is LIVE.
  const hasSaidAll = phase.kind === "handing_over" && phase.successorLive;
  if (hasSaidAll || !livingEnvoys(b.state).some(([{ number }]) => number === now.epoch + 1)) endStandIn(b);
}

/** The successor is an orphan, and an epoch of this supervisor joins it or is about to. */
function isStoodBy(phase: Phase, { epoch }: StandIn): boolean {
  switch (phase.kind) {
    case "joining":
      return phase.awaited !== undefined ||
        (phase.step.kind === "repairing" && phase.step.goal.peerEpoch?.epoch === epoch + 1);
    case "starting":
    case "pausing":
      return phase.goal.peerEpoch?.epoch === epoch + 1;
    default:
      return false;
  }
}

/**
 * Whether an epoch of this number meets the socket names of an older generation, or of a stand-in. A predecessor that is ended empty
 * is waited for: for a moment its successor has neither the predecessor nor a stand-in.
 */
export function mayFork(state: State, epoch: number): boolean {
  const { predecessor, thirdGenerations } = state.envoys;
  return thirdGenerations.length === 0 && predecessor?.emptying?.isEnding !== true && !isInTheWay(state, epoch);
}

/** A stand-in that an epoch of this number would meet is ended: the epoch can start when it is gone. */
export function clearWay(b: StepBuilder, epoch: number): void {
  if (isInTheWay(b.state, epoch)) endStandIn(b);
}
