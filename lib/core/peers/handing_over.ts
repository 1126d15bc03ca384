/**
 * The `handing_over` and `superseded` phases, in which a peer's Envoy succeeds ours. Our epoch serves until the
 * peer commits the handoff, and is then one of the draining epochs.
 *
 * @module
 */

import type { Event } from "../model/event.ts";
import type { PhaseChange, StepBuilder } from "../model/step_builder.ts";
import { type Epoch, type Exit, isCleanExit } from "../model/epoch.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver, Superseded } from "../model/peer_phases.ts";
import {
  PEER_POLL_FAST_MS,
  SLOW_PEER_MS,
  VANISHED_LIVE_SUCCESSOR_WAIT_MS,
  VANISHED_SUCCESSOR_WAIT_MS,
} from "../model/timing.ts";
import { drainTimeAtStopMs, limitDrainsForStop, trackDrainingEpoch } from "../drain/draining.ts";
import { buildEpochExitedFact, reportSegmentRepair } from "../envoys/termination.ts";
import {
  acceptingEpochs,
  hasOwnDrainingEpoch,
  hasOwnPredecessor,
  hasPeerSuccessor,
  isServingPeerStopping,
  isToldToDrain,
} from "../envoys/running.ts";
import { enterServing } from "../lifecycle/enter_serving.ts";
import { onServingEpochDied, reviveOwnDrainingEpoch } from "../lifecycle/recovery.ts";
import { pollPeersAndScheduleNextPoll } from "../coordination/coordination.ts";
import { hasFreshHeartbeat } from "./join_decision.ts";
import { beginJoining } from "./joining.ts";
import { readyEpoch } from "../status/readiness.ts";
import { isReplaceablePod } from "../model/settings.ts";
import { refusal } from "../model/refusal.ts";
import { isQuit, markServiceEnded, resumeShutdown, stopAfterEnvoyQuit } from "../lifecycle/shutdown.ts";
import { dropQueuedChange } from "../desired/queue.ts";
import { markSlotFileHandled } from "../coordination/desired_slot.ts";

/** Enters the `handing_over` phase, because a peer has started a successor of `epoch`. */
export function enterHandingOver(
  b: StepBuilder,
  { epoch, stop, hasClosedListeners = false }: Extract<PhaseChange, { kind: "hand_over" }>,
): void {
  const to = epoch.number + 1;
  dropQueuedChange(
    b,
    refusal("superseded", `epoch ${to} of another supervisor is taking over from epoch ${epoch.number}`),
  );
  b.set({ stopDrainsAtMs: stop && b.state.stopDrainsAtMs });
  b.report({ kind: "successor_attached", epoch: epoch.number, to });
  b.setPhase({
    kind: "handing_over",
    epoch,
    stop,
    hasClosedListeners,
    vanishedSinceMs: undefined,
    repairStep: undefined,
  });
  b.setTimer("observe_peers", 0);
}

/** Handles an event while a peer's successor starts. */
export function handleHandingOver(b: StepBuilder, phase: HandingOver, event: Event): void {
  const { epoch, stop } = phase;
  switch (event.kind) {
    case "child_exited":
      if (event.attempt !== epoch.attempt) return;
      b.report(buildEpochExitedFact(b, epoch, event.exit, "predecessor"));
      return enterSuperseded(b, { epoch, stop }, isCleanExit(event.exit));
    case "peers_observed":
      return onPeersObserved(b, phase, event.observation);
    case "handoff_lock":
      if (event.attempt !== epoch.attempt || phase.repairStep !== "locking") return;
      // The lock is busy, so a peer is starting another successor. Keep waiting.
      if (!event.taken) return b.setPhase({ ...phase, vanishedSinceMs: undefined, repairStep: undefined });
      b.setPhase({ ...phase, repairStep: "repairing" });
      return b.addEffects({ kind: "repair_segment", attempt: epoch.attempt });
    case "segment_repaired":
      if (event.attempt !== epoch.attempt || phase.repairStep !== "repairing") return;
      reportSegmentRepair(b, event.outcome);
      return resumeAfterSuccessorVanished(b, phase);
    case "timer":
      if (event.name === "observe_peers") pollPeersAndScheduleNextPoll(b, epoch);
      return;
    default:
      return;
  }
}

function onPeersObserved(b: StepBuilder, phase: HandingOver, seen: PeerObservation): void {
  const { epoch, stop } = phase;
  if (isToldToDrain(epoch, seen)) {
    const { drainingForMs = 0 } = seen.epochs.find(({ number }) => number === epoch.number) ?? {};
    trackDrainingEpoch(b, { number: epoch.number, process: epoch, sinceMs: b.nowMs - drainingForMs });
    return enterSuperseded(b, { epoch, stop });
  }
  b.setTimer("observe_peers", PEER_POLL_FAST_MS);
  if (hasPeerSuccessor(epoch, seen) || seen.handoffUnderWay === true) {
    return b.setPhase({ ...phase, vanishedSinceMs: undefined });
  }
  if (phase.repairStep !== undefined) return;
  const vanishedSinceMs = phase.vanishedSinceMs ?? b.nowMs;
  const now = { ...phase, vanishedSinceMs };
  // Give the peer time to restart its successor.
  const waitMs = phase.hasClosedListeners ? VANISHED_LIVE_SUCCESSOR_WAIT_MS : VANISHED_SUCCESSOR_WAIT_MS;
  if (b.nowMs - vanishedSinceMs < waitMs) return b.setPhase(now);
  b.report({ kind: "successor_vanished", epoch: epoch.number + 1, wasLive: false });
  markSlotFileHandled(b);
  b.setPhase({ ...now, repairStep: "locking" });
  b.addEffects({ kind: "take_handoff_lock", attempt: epoch.attempt, waitMs: 0 });
}

/** Resumes serving, or the shutdown, after the peer's successor has disappeared before the commit. */
function resumeAfterSuccessorVanished(b: StepBuilder, phase: HandingOver): void {
  const { epoch, stop, hasClosedListeners } = phase;
  if (stop !== undefined) return resumeShutdown(b, { ...stop, newest: epoch });
  if (hasClosedListeners) {
    // The drain of a cold restart had begun, so the epoch needs a successor of ours.
    trackDrainingEpoch(b, { number: epoch.number, process: epoch });
    return reviveOwnDrainingEpoch(b, epoch, b.nowMs);
  }
  enterServing(b, { epoch });
}

/**
 * Enters the `superseded` phase after our epoch has begun to drain or has exited. The next poll verifies that a peer's
 * successor is running.
 *
 * @param superseded `unexplainedExit` is set if the epoch exited before any successor was seen.
 * @param maySuccessorServe False if the epoch crashed, so that the successor is not known to accept connections.
 */
export function enterSuperseded(
  b: StepBuilder,
  { epoch, stop, unexplainedExit }: Pick<Superseded, "epoch" | "stop" | "unexplainedExit">,
  maySuccessorServe = true,
): void {
  const markerHeld = maySuccessorServe && readyEpoch(b.state) !== undefined;
  b.set({ resumedEpoch: undefined });
  b.setPhase({ kind: "superseded", epoch, stop, unexplainedExit, sinceMs: b.nowMs, verified: false, markerHeld });
  if (stop !== undefined) limitDrainsForStop(b, drainTimeAtStopMs(b));
  pollPeersAndScheduleNextPoll(b, epoch);
}

/** Exits a superseded supervisor that is meant to, once its last epoch has drained. */
export function exitSupersededOnceDrained(b: StepBuilder): void {
  const { phase } = b.state;
  if (phase.kind !== "superseded" || hasOwnDrainingEpoch(b.state)) return;
  if (phase.stop !== undefined) return markServiceEnded(b, 0, phase.stop.reason);
  // Outside Kubernetes this supervisor can exit once the peer is Ready. The exit removes its ready marker.
  if (phase.verified && !phase.markerHeld && phase.vanishedSinceMs === undefined && supersededPolicy(b) === "exit") {
    markServiceEnded(b, 0, `succeeded by epoch ${phase.epoch.number + 1} of another supervisor`);
  }
}

function supersededPolicy({ settings }: StepBuilder): "wait" | "exit" | "stand_by" {
  return settings.slot === undefined ? settings.whenSuperseded : "stand_by";
}

/** Handles an event after a peer's successor has taken over. */
export function handleSuperseded(b: StepBuilder, phase: Superseded, event: Event): void {
  const { epoch, unexplainedExit } = phase;
  if (event.kind === "timer" && event.name === "observe_peers") {
    return pollPeersAndScheduleNextPoll(b, epoch, mayBeReady(b, phase) ? "admin" : "sockets");
  }
  if (event.kind !== "peers_observed" || event.sentAtMs < phase.sinceMs) return;
  const seen = event.observation;
  const isServed = acceptingEpochs(seen).length > 0;
  const isPresent = isServed || seen.handoffUnderWay === true;
  if (!isPresent) {
    return unexplainedExit === undefined
      ? onSuccessorMissing(b, phase)
      : onExitWithoutSuccessor(b, epoch, unexplainedExit);
  }
  if (shouldTakeOverAgain(b, phase, seen)) {
    b.report({ kind: "successor_stopping", epoch: seen.owner!.epoch, pod: seen.owner!.pod });
    b.set({ resumedEpoch: epoch });
    return beginJoining(b, 0);
  }
  if (!phase.verified) {
    b.report({ kind: "superseded", epoch: epoch.number, successor: epoch.number + 1, policy: supersededPolicy(b) });
    dropQueuedChange(b, refusal("superseded", `epoch ${epoch.number + 1} of another supervisor is serving`));
  }
  // The new pod becomes Ready only after our last epoch has exited.
  const drainedAtMs = hasOwnPredecessor(b.state) ? undefined : phase.drainedAtMs ?? b.nowMs;
  const isOverdue = b.nowMs - (drainedAtMs ?? b.nowMs) >= SLOW_PEER_MS;
  const isUp = phase.markerHeld ? !isPeerRestarting(seen, b.nowMs - event.sentAtMs) : seen.identity?.state === "LIVE";
  // A peer that is shutting down stops its heartbeat, and later closes its listeners. Any other may be slow.
  const isBeating = hasFreshHeartbeat(seen, seen.owner?.isStopping ? undefined : SLOW_PEER_MS);
  const isPeerServing = isServed && isUp && (b.settings.slot !== undefined || isBeating);
  const markerHeld = mayBeReady(b, phase) && isPeerServing && !isPeerReady(epoch, seen) && !isOverdue;
  if (!markerHeld && b.settings.slot !== undefined && phase.stop === undefined) {
    return b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs });
  }
  const verified = { verified: true, unexplainedExit: undefined, vanishedSinceMs: undefined };
  b.setPhase({ ...phase, ...verified, markerHeld, drainedAtMs });
}

/** Whether the pod that replaced this one is being deleted while this one stays, as when a rollout is rolled back. */
function shouldTakeOverAgain(b: StepBuilder, { stop }: Superseded, seen: PeerObservation): boolean {
  return stop === undefined && isReplaceablePod(b.settings) && isServingPeerStopping(seen) &&
    seen.handoffUnderWay !== true;
}

/** A new pod is not Ready while this one drains, so this one becomes Ready again after the new pod's Envoy restarts. */
function mayBeReady(b: StepBuilder, { markerHeld }: Superseded): boolean {
  return markerHeld || (supersededPolicy(b) === "wait" && hasOwnPredecessor(b.state));
}

/** Whether the only Envoy that is not draining is still starting, according to a poll that took `tookMs`. */
function isPeerRestarting({ identity, epochs }: PeerObservation, tookMs: number): boolean {
  if (identity?.state !== "INITIALIZING" && identity?.state !== "PRE_INITIALIZING") return false;
  // If an epoch began to drain during the poll, its successor has become LIVE since it responded.
  return epochs.every(({ number, drainingForMs = 0 }) => number === identity.epoch || drainingForMs > tookMs);
}

function onExitWithoutSuccessor(b: StepBuilder, epoch: Epoch, exit: Exit): void {
  if (!isQuit(b, exit)) return onServingEpochDied(b, epoch, exit);
  b.report(buildEpochExitedFact(b, epoch, exit, "newest"));
  stopAfterEnvoyQuit(b);
}

/** Starts Envoy again if nothing accepts connections and the peer does not restart its successor. */
function onSuccessorMissing(b: StepBuilder, phase: Superseded): void {
  const vanishedSinceMs = phase.vanishedSinceMs ?? b.nowMs;
  if (b.nowMs - vanishedSinceMs < VANISHED_LIVE_SUCCESSOR_WAIT_MS) {
    return b.setPhase({ ...phase, markerHeld: false, vanishedSinceMs });
  }
  // The successor may have been stopped together with this supervisor, which does not undo the handover.
  if (phase.stop !== undefined) return resumeShutdown(b, { ...phase.stop, newest: undefined });
  b.report({ kind: "successor_vanished", epoch: phase.epoch.number + 1, wasLive: true });
  markSlotFileHandled(b);
  if (hasOwnPredecessor(b.state)) return reviveOwnDrainingEpoch(b, phase.epoch, vanishedSinceMs);
  // If this container's own Envoy was the last to serve, restart it here.
  if (b.settings.slot !== undefined && phase.verified) b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs });
  else beginJoining(b, 0);
}

/** Whether a peer's owner.json says that it serves a later epoch and is Ready. */
function isPeerReady(epoch: Epoch, { owner, isOwnRecord, sameBoot }: PeerObservation): boolean {
  return owner !== undefined && !isOwnRecord && sameBoot === true && owner.epoch > epoch.number && owner.ready;
}
