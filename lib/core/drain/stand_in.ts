/**
 * Manages the stand-in, a process that responds to an Envoy in place of its dead predecessor. Without it the Envoy
 * would abort after about ten seconds (1.38.3 to 1.40.0).
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import { type Child, type Epoch, type Exit, isCleanExit } from "../model/epoch.ts";
import type { Event, StandInEnd } from "../model/event.ts";
import type { StandIn } from "../model/envoys.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Phase, State } from "../model/state.ts";
import { backoffMs, EXIT_TIME_TOLERANCE_MS, PREDECESSOR_MARGIN_MS, STAND_IN_TRIES } from "../model/timing.ts";
import { runningEnvoys } from "../envoys/running.ts";

/** Returns when the successor will send Terminate to its parent: its own parent shutdown time after LIVE. */
function parentShutdownDueAtMs(b: StepBuilder, successor: Child | Epoch): number {
  const liveAtMs = "liveAtMs" in successor ? successor.liveAtMs : successor.spawnedAtMs + b.settings.liveTimeoutMs;
  return liveAtMs + (successor.plan.parentShutdownTimeMs ?? b.settings.parentShutdownTimeMs);
}

/**
 * Starts a helper process (the stand-in) to answer hot restart RPCs in place of a predecessor that exited before its
 * successor sent Terminate.
 *
 * @param mayHaveSentTerminate Whether the successor may have sent Terminate early, because it is being replaced or
 *   stopped.
 */
export function startStandInIfParentExitedEarly(
  b: StepBuilder,
  epoch: number,
  successor: Child | Epoch,
  exit: Exit,
  mayHaveSentTerminate: boolean,
): void {
  const { standIn: now } = b.state.envoys;
  // epochd itself terminated the predecessor early, so the stand-in process that answers in its place is already
  // running.
  if (now?.early === "needed" && now.epoch === epoch && now.step.kind !== "ending") return;
  const atMs = parentShutdownDueAtMs(b, successor);
  const isEarly = isCleanExit(exit)
    ? !mayHaveSentTerminate && b.nowMs < atMs - EXIT_TIME_TOLERANCE_MS
    : b.nowMs < atMs + EXIT_TIME_TOLERANCE_MS;
  if (isEarly) startStandIn(b, epoch, successor);
}

/**
 * Starts a helper process (the stand-in) that answers hot restart RPCs in place of `epoch` until `successor` sends
 * Terminate. With `early`, that epoch is still running.
 */
export function startStandIn(b: StepBuilder, epoch: number, successor: Child | Epoch, early?: "preparing"): void {
  const before = b.state.envoys.standIn;
  // A stand-in process that is already running answers for an older dead epoch, and is no longer needed.
  if (before !== undefined) b.addEffects({ kind: "end_stand_in", attempt: before.attempt });
  const untilMs = Math.max(b.nowMs, parentShutdownDueAtMs(b, successor)) + PREDECESSOR_MARGIN_MS;
  spawnStandIn(b, { epoch, sinceMs: b.nowMs, untilMs, tries: 0, early });
}

/**
 * Starts a stand-in for an orphan's missing predecessor as a precaution. An orphan that still has to send Terminate
 * would otherwise retry for ten seconds and abort.
 *
 * @returns False while an older stand-in is still exiting.
 */
export function startStandInForOrphan(
  b: StepBuilder,
  orphan: number,
  { socketIndexes }: PeerObservation,
  timeoutMs: number = b.settings.liveTimeoutMs + PREDECESSOR_MARGIN_MS,
): boolean {
  const epoch = orphan - 1;
  if (b.state.envoys.standIn !== undefined && b.state.envoys.standIn.epoch !== epoch) stopStandIn(b);
  if (b.state.envoys.standIn !== undefined) return b.state.envoys.standIn.epoch === epoch;
  if (epoch < 0 || socketIndexes.includes(epoch % 3)) return true;
  spawnStandIn(b, { epoch, sinceMs: b.nowMs, untilMs: b.nowMs + timeoutMs, tries: 0, isPrecaution: true });
  return true;
}

function spawnStandIn(b: StepBuilder, from: Omit<StandIn, "attempt" | "step">): void {
  const attempt = b.allocateAttemptId();
  b.setEnvoys({ standIn: { ...from, attempt, step: { kind: "starting" } } });
  const { epoch, early, isPrecaution, untilMs } = from;
  const timeoutMs = Math.max(1, untilMs - b.nowMs);
  b.addEffects({ kind: "stand_in", attempt, epoch, timeoutMs, isPrecaution, awaits: early && true });
}

/** Handles the start or exit of the stand-in process. */
export function onStandInEvent(
  b: StepBuilder,
  event: Extract<Event, { kind: "stand_in_began" | "stand_in_ended" }>,
): void {
  const { standIn: now } = b.state.envoys;
  if (now === undefined) return;
  if (event.kind === "stand_in_ended") return onStandInExited(b, now, event.end);
  if (now.step.kind !== "starting") return;
  const { epoch, early, isPrecaution, tries, untilMs } = now;
  b.setEnvoys({ standIn: { ...now, step: { kind: "standing", pid: event.pid, sinceMs: b.nowMs } } });
  // A stand-in process for an Envoy that epochd terminates on purpose is routine, so report it only if an earlier
  // attempt failed.
  const isPlanned = early !== undefined && tries === 0;
  if (isPrecaution !== true && !isPlanned) {
    b.report({ kind: "stand_in_began", epoch, pid: event.pid, timeoutMs: untilMs - b.nowMs });
  }
}

/** Restarts the stand-in after its backoff, or stops it at its deadline. */
export function onStandInTimer(b: StepBuilder): void {
  const { standIn: now } = b.state.envoys;
  if (now?.step.kind === "pausing") spawnStandIn(b, now);
  else if (now !== undefined && b.nowMs >= now.untilMs) stopStandIn(b);
}

function onStandInExited(b: StepBuilder, now: StandIn, end: StandInEnd): void {
  const { early, epoch, isPrecaution = false, sinceMs, step, tries, untilMs } = now;
  const isEnding = step.kind === "ending";
  const hasFailed = end.kind === "failed" || end.kind === "name_taken";
  // The parent Envoy is still running and answers hot restart RPCs itself, so it needs no stand-in process.
  const hasWaitedInVain = early === "needed" && end.kind === "name_taken" && b.nowMs >= untilMs;
  if (early === "preparing" || hasWaitedInVain) return b.setEnvoys({ standIn: undefined });
  // A precautionary stand-in may be unnecessary, or a dead supervisor's stand-in may already hold the socket name.
  if (!hasFailed || isEnding || isPrecaution) {
    b.setEnvoys({ standIn: undefined });
    const why = hasFailed ? "not_needed" : end.kind;
    if (isPrecaution && end.kind !== "terminated") return;
    return b.report({ kind: "stand_in_ended", epoch, why, stoodMs: b.nowMs - sinceMs });
  }
  const isOver = tries + 1 >= STAND_IN_TRIES;
  const waitMs = backoffMs(tries);
  b.setEnvoys({ standIn: { ...now, tries: tries + 1, step: { kind: isOver ? "given_up" : "pausing" } } });
  b.report({ kind: "stand_in_failed", epoch, problem: end.problem, waitMs: isOver ? undefined : waitMs });
  b.setTimer("stand_in", isOver ? Math.max(0, untilMs - b.nowMs) : waitMs);
}

/** Whether a stand-in holds the hot restart socket name that `epoch` would use. */
export function standInHoldsSocketName(state: State, epoch: number): boolean {
  const { standIn: now } = state.envoys;
  return now !== undefined && now.step.kind !== "given_up" && now.epoch % 3 === epoch % 3;
}

/** Stops the stand-in. An epoch that needs its socket name can start once it has exited. */
export function stopStandIn(b: StepBuilder): void {
  const { standIn: now } = b.state.envoys;
  if (now === undefined || now.step.kind === "ending") return;
  if (now.step.kind === "pausing" || now.step.kind === "given_up") return b.setEnvoys({ standIn: undefined });
  b.setEnvoys({ standIn: { ...now, step: { kind: "ending" } } });
  b.addEffects({ kind: "end_stand_in", attempt: now.attempt });
}

/** Sets the stand-in's deadline now that the successor's LIVE time is known. */
export function setStandInDeadline(b: StepBuilder, successor: Epoch): void {
  const { standIn: now } = b.state.envoys;
  if (now === undefined || now.epoch + 1 !== successor.number || now.step.kind === "pausing") return;
  shortenStandInDeadline(b, parentShutdownDueAtMs(b, successor) + PREDECESSOR_MARGIN_MS - b.nowMs);
}

/** Shortens the stand-in's deadline to at most `timeoutMs` from now. */
export function shortenStandInDeadline(b: StepBuilder, timeoutMs: number): void {
  const { standIn: now } = b.state.envoys;
  const untilMs = b.nowMs + timeoutMs;
  if (now === undefined || untilMs >= now.untilMs) return;
  b.setEnvoys({ standIn: { ...now, untilMs } });
  b.setTimer("stand_in", timeoutMs);
}

/**
 * Returns the number of the peer's draining epoch if our stand-in process is ready to answer hot restart RPCs in its
 * place.
 */
export function peerEpochWithStandIn({ envoys: { peerEpoch, standIn: now } }: State): number | undefined {
  const isReady = now?.early === "needed" && (now.step.kind === "starting" || now.step.kind === "standing");
  return isReady && now.epoch === peerEpoch?.epoch ? now.epoch : undefined;
}

/** Stops the stand-in if the Envoy that needed it has exited or has been replaced. */
export function stopUnneededStandIn(b: StepBuilder): void {
  const { standIn: now } = b.state.envoys;
  const { phase } = b.state;
  if (now === undefined || (now.isPrecaution && isForJoinedOrphan(phase, now))) return;
  // An Envoy sends Terminate to its parent before its own successor is LIVE.
  const hasSaidAll = phase.kind === "handing_over" && phase.successorLive;
  if (hasSaidAll || !runningEnvoys(b.state).some(([{ number }]) => number === now.epoch + 1)) stopStandIn(b);
}

/**
 * Whether the stand-in process answers for the dead parent of an Envoy that has lost its supervisor and that this
 * supervisor is about to succeed.
 */
function isForJoinedOrphan(phase: Phase, { epoch }: StandIn): boolean {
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
 * Whether `epoch` can be spawned without its socket name colliding with an older epoch or a stand-in. Also false while
 * an empty predecessor is being replaced by its stand-in.
 */
export function isHotRestartSocketFreeForEpoch(state: State, epoch: number): boolean {
  const { predecessor, thirdGenerations } = state.envoys;
  return thirdGenerations.length === 0 && predecessor?.emptying?.isEnding !== true &&
    !standInHoldsSocketName(state, epoch);
}

/** Stops a stand-in that holds the socket name that `epoch` needs. */
export function stopStandInHoldingEpochSocket(b: StepBuilder, epoch: number): void {
  if (standInHoldsSocketName(b.state, epoch)) stopStandIn(b);
}
