/**
 * The `handing_over` and `superseded` phases, in which a peer's Envoy succeeds ours. The successor terminates our
 * epoch; epochd does so only if the epoch has no connections left or is overdue.
 *
 * @module
 */

import type { Event } from "../model/event.ts";
import type { PhaseChange, StepBuilder } from "../model/step_builder.ts";
import { type Epoch, type Exit, mayBeCleanExit } from "../model/epoch.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver, Superseded } from "../model/peer_phases.ts";
import {
  CLOSED_LISTENERS_WAIT_MS,
  KILL_AFTER_MS,
  PEER_POLL_FAST_MS,
  PEER_POLL_MS,
  PREDECESSOR_MARGIN_MS,
  READY_BY_HEARTBEAT_MS,
  READY_HANDOVER_MS,
  VANISHED_LIVE_SUCCESSOR_WAIT_MS,
  VANISHED_SUCCESSOR_WAIT_MS,
} from "../model/timing.ts";
import { demotePredecessorToThirdGeneration, reportHandoffDone, trackDrainingPredecessor } from "../drain/draining.ts";
import { queryRemainingDuringHandover } from "../drain/emptying.ts";
import { buildEpochExitedFact, reportSegmentRepair } from "../envoys/termination.ts";
import { hasPeerSuccessor, NO_ENVOYS } from "../envoys/running.ts";
import type { Predecessor } from "../model/envoys.ts";
import { enterServing } from "../lifecycle/enter_serving.ts";
import { beginEpochStart, onServingEpochDied } from "../lifecycle/recovery.ts";
import { pollPeersAndScheduleNextPoll } from "../coordination/coordination.ts";
import { beginJoining } from "./joining.ts";
import { createRecoveryHandoff } from "../handoff/begin.ts";
import { scheduleAdminRecovery } from "../handoff/failure.ts";
import { killOrphanPastLiveTimeout } from "../drain/orphans.ts";
import { HEARTBEAT_MAX_SKEW_MS, HEARTBEAT_STALE_MS } from "./join_table.ts";
import { readyEpoch } from "../status/readiness.ts";
import { refusal } from "../model/refusal.ts";
import { enterStopping, isQuit, markServiceEnded, resumeShutdown, stopAfterEnvoyQuit } from "../lifecycle/shutdown.ts";
import { dropQueuedTriggers, recheckWatchedFiles } from "../triggers/triggers.ts";
import { markSlotFileHandled } from "../triggers/desired_slot.ts";

/** Enters the `handing_over` phase, because a peer's successor has attached to `epoch`. */
export function enterHandingOver(
  b: StepBuilder,
  { epoch, stop, drained, hasClosedListeners = false }: Pick<HandingOver, "epoch" | "stop"> & {
    readonly drained?: Predecessor;
    readonly hasClosedListeners?: boolean;
  },
): void {
  const to = epoch.number + 1;
  dropQueuedTriggers(
    b,
    refusal("superseded", `epoch ${to} of another supervisor is taking over from epoch ${epoch.number}`),
  );
  b.set({ retry: undefined });
  b.report({ kind: "successor_attached", epoch: epoch.number, to });
  b.setPhase({
    kind: "handing_over",
    epoch,
    stop,
    drained,
    sinceMs: b.nowMs,
    presentSinceMs: b.nowMs,
    successorLive: false,
    hasClosedListeners,
    closedSinceMs: undefined,
    vanishedSinceMs: undefined,
    stillHasAdmin: false,
    emptying: undefined,
    killAtMs: undefined,
    repairStep: undefined,
  });
  b.setTimer("observe_peers", PEER_POLL_MS);
}

/** Handles an event while a peer's successor takes over. */
export function handleHandingOver(b: StepBuilder, phase: HandingOver, event: Event): void {
  switch (event.kind) {
    case "child_exited":
      if (event.attempt === phase.epoch.attempt) onEpochExited(b, phase, event.exit);
      return;
    case "peers_observed":
      return onPeersObserved(b, phase, event.observation);
    case "vitals":
      // Closed listeners prove that a successor was LIVE, even if no poll saw it.
      if (event.attempt !== phase.epoch.attempt || event.listens?.traffic !== false) return;
      return b.setPhase({ ...phase, closedSinceMs: phase.closedSinceMs ?? b.nowMs });
    case "handoff_lock":
      if (event.attempt !== phase.epoch.attempt || phase.repairStep !== "locking") return;
      // The lock is busy, so a peer is starting another successor. Keep waiting.
      if (!event.taken) return b.setPhase({ ...phase, vanishedSinceMs: undefined, repairStep: undefined });
      b.setPhase({ ...phase, repairStep: "repairing" });
      return b.addEffects({ kind: "repair_segment", attempt: phase.epoch.attempt });
    case "segment_repaired":
      if (event.attempt !== phase.epoch.attempt || phase.repairStep !== "repairing") return;
      reportSegmentRepair(b, event.outcome);
      return resumeAfterSuccessorVanished(b, phase);
    case "timer":
      if (event.name === "observe_peers") pollPeersAndScheduleNextPoll(b, phase.epoch, "admin");
      return;
    default:
      return;
  }
}

function onPeersObserved(b: StepBuilder, before: HandingOver, seen: PeerObservation): void {
  const { epoch } = before;
  const phase = { ...before, emptying: queryRemainingDuringHandover(b, before, seen) };
  const isPresent = hasPeerSuccessor(b.state, epoch, seen);
  if (seen.handoffUnderWay !== true) killOrphanPastLiveTimeout(b, seen);
  const successor = seen.identity !== undefined && seen.identity.epoch > epoch.number ? seen.identity : undefined;
  const isSuccessorLive = successor?.state === "LIVE";
  // A successor that is not LIVE may be a replacement that was started between two polls.
  const isReplacement = successor !== undefined && !isSuccessorLive;
  const presentSinceMs = isPresent ? (isReplacement ? undefined : phase.presentSinceMs) ?? b.nowMs : undefined;
  // Ignore heartbeats from before this successor appeared.
  const hasHeartbeat = presentSinceMs !== undefined &&
    hasRecentHeartbeatFromLaterEpoch(epoch, seen, b.nowMs - presentSinceMs);
  const successorLive = isPresent && !isReplacement && (phase.successorLive || isSuccessorLive || hasHeartbeat);
  // Allow a LIVE successor time to show itself, by its admin endpoint or heartbeat, before acting on closed listeners.
  const isClosed = phase.closedSinceMs !== undefined &&
    (!isPresent || b.nowMs - phase.closedSinceMs >= CLOSED_LISTENERS_WAIT_MS);
  const hasClosedListeners = phase.hasClosedListeners || successorLive || isClosed;
  if (!hasClosedListeners) {
    b.addEffects({ kind: "query_vitals", attempt: epoch.attempt, epoch: epoch.number, admin: epoch.plan.admin });
  }
  if (!successorLive) b.setTimer("observe_peers", PEER_POLL_FAST_MS);
  const killAtMs = sigcontOrKillStuckEpoch(b, { ...phase, successorLive }, seen);
  const now = { ...phase, presentSinceMs, successorLive, hasClosedListeners, killAtMs };
  if (isPresent || seen.handoffUnderWay === true) return b.setPhase({ ...now, vanishedSinceMs: undefined });
  if (phase.repairStep !== undefined) return b.setPhase(now);
  const vanishedSinceMs = phase.vanishedSinceMs ?? b.nowMs;
  const stillHasAdmin = seen.identity?.epoch === epoch.number;
  b.setPhase({ ...now, vanishedSinceMs, stillHasAdmin });
  // Give the peer time to restart its successor.
  if (b.nowMs - vanishedSinceMs < (hasClosedListeners ? VANISHED_LIVE_SUCCESSOR_WAIT_MS : VANISHED_SUCCESSOR_WAIT_MS)) {
    return;
  }
  b.report({ kind: "successor_vanished", epoch: epoch.number + 1, wasLive: hasClosedListeners });
  markSlotFileHandled(b);
  b.setPhase({ ...now, vanishedSinceMs, stillHasAdmin, repairStep: "locking" });
  b.addEffects({ kind: "take_handoff_lock", attempt: epoch.attempt, waitMs: 0 });
}

/**
 * Resumes serving after the peer's successor has disappeared. If it had been LIVE, our listeners are closed, so a new
 * successor is started.
 */
function resumeAfterSuccessorVanished(b: StepBuilder, phase: HandingOver): void {
  const { epoch, stop, hasClosedListeners } = phase;
  if (stop !== undefined) return resumeShutdown(b, { ...stop, newest: epoch });
  if (!hasClosedListeners) {
    enterServing(b, {
      epoch,
      health: phase.stillHasAdmin
        ? { kind: "answering" }
        : { kind: "admin_lost", sinceMs: b.nowMs, recoveries: 0, unwellSinceMs: undefined },
    });
    // The vanished successor may have been applying an edit that our epoch does not have.
    recheckWatchedFiles(b);
    return scheduleAdminRecovery(b);
  }
  const handoff = createRecoveryHandoff(b);
  // Our epoch becomes the predecessor, so move any older draining epoch to the list of those that are about to exit.
  demotePredecessorToThirdGeneration(b);
  trackDrainingPredecessor(b, { epoch, handoff, drainsSinceMs: phase.sinceMs, revivals: 0 }, epoch.plan);
  beginEpochStart(b, {
    cause: "revival",
    number: epoch.number + 1,
    plan: epoch.plan,
    peerEpoch: undefined,
    gapSinceMs: phase.vanishedSinceMs ?? b.nowMs,
    tries: 0,
  });
}

function onEpochExited(b: StepBuilder, phase: HandingOver, exit: Exit): void {
  if (phase.drained === undefined) b.report(buildEpochExitedFact(b, phase.epoch, exit, "predecessor"));
  else reportHandoffDone(b, phase.drained, exit);
  enterSuperseded(b, phase.epoch, exit, phase.stop, true);
}

/**
 * Enters the `superseded` phase after our epoch exited. The next poll verifies that a peer's successor is running.
 *
 * @param attached Whether a successor was seen while our epoch was still running.
 */
export function enterSuperseded(
  b: StepBuilder,
  epoch: Epoch,
  exit: Exit,
  stop: HandingOver["stop"],
  attached: boolean,
): void {
  demotePredecessorToThirdGeneration(b);
  if (stop !== undefined) return killOlderEpochsAndExit(b, stop);
  b.setPhase({
    kind: "superseded",
    epoch,
    exit,
    sinceMs: b.nowMs,
    attached,
    verified: false,
    // Only a LIVE successor makes its parent exit cleanly.
    markerHeld: readyEpoch(b.state) !== undefined && mayBeCleanExit(exit),
    vanishedSinceMs: undefined,
  });
  pollPeersAndScheduleNextPoll(b, epoch);
}

/** Exits the supervisor, after killing any older draining epoch that is still running. */
function killOlderEpochsAndExit(b: StepBuilder, { reason, times }: NonNullable<HandingOver["stop"]>): void {
  if (b.state.envoys.thirdGenerations.length === 0) return markServiceEnded(b, 0, reason);
  enterStopping(b, { kind: "stopping", exitCode: 0, reason, times, ...NO_ENVOYS, step: { kind: "ending_child" } });
}

/** Handles an event after a peer's successor has taken over. */
export function handleSuperseded(b: StepBuilder, phase: Superseded, event: Event): void {
  if (event.kind === "timer" && event.name === "observe_peers") {
    return pollPeersAndScheduleNextPoll(b, phase.epoch, phase.markerHeld ? "admin" : "sockets");
  }
  if (event.kind !== "peers_observed" || event.sentAtMs < phase.sinceMs) return;
  const seen = event.observation;
  const { epoch } = phase;
  const isPresent = seen.socketIndexes.length > 0 || seen.handoffUnderWay === true;
  // The successor's supervisor has died, so join its orphaned Envoy.
  if ((seen.launches?.orphans.length ?? 0) > 0 && seen.handoffUnderWay !== true) return beginJoining(b, 0);
  if (!phase.verified) {
    // A successor that gets SIGTERM terminates its parent too (Envoy 1.38.3 to 1.40.0), so no Envoy is left.
    if (!isPresent && phase.attached) return restartAfterPeerVanished(b, epoch, false);
    if (!isPresent && isQuit(b, phase.exit)) {
      b.report(buildEpochExitedFact(b, epoch, phase.exit, "newest"));
      return stopAfterEnvoyQuit(b);
    }
    if (!isPresent) return onServingEpochDied(b, epoch, phase.exit);
    const policy = b.settings.slot === undefined ? b.settings.whenSuperseded : "stand_by";
    b.report({ kind: "superseded", epoch: epoch.number, successor: epoch.number + 1, policy });
    dropQueuedTriggers(b, refusal("superseded", `epoch ${epoch.number + 1} of another supervisor is serving`));
    // Outside Kubernetes this supervisor can exit, since the peer now runs the service.
    if (policy === "exit") {
      return killOlderEpochsAndExit(b, {
        reason: `succeeded by epoch ${epoch.number + 1} of another supervisor`,
        times: 0,
      });
    }
  }
  const isReady = isLaterEpochPublished(epoch, seen)
    ? seen.owner?.ready === true
    : hasRecentHeartbeatFromLaterEpoch(epoch, seen, HEARTBEAT_STALE_MS) &&
      b.nowMs - phase.sinceMs >= READY_BY_HEARTBEAT_MS;
  const starts = seen.identity !== undefined && seen.identity.state !== "LIVE";
  const mayServe = seen.socketIndexes.includes((epoch.number + 1) % 3) && !starts;
  const markerHeld = phase.markerHeld && mayServe && !isReady && b.nowMs - phase.sinceMs < READY_HANDOVER_MS;
  if (isPresent && !markerHeld && b.settings.slot !== undefined) return b.requestPhase(buildStandbyPhaseChange(b));
  if (isPresent) return b.setPhase({ ...phase, verified: true, markerHeld, vanishedSinceMs: undefined });
  const vanishedSinceMs = phase.vanishedSinceMs ?? b.nowMs;
  if (b.nowMs - vanishedSinceMs < VANISHED_LIVE_SUCCESSOR_WAIT_MS) {
    return b.setPhase({ ...phase, verified: true, markerHeld: false, vanishedSinceMs });
  }
  restartAfterPeerVanished(b, epoch, true);
}

function restartAfterPeerVanished(b: StepBuilder, epoch: Epoch, peerServedLast: boolean): void {
  b.report({ kind: "successor_vanished", epoch: epoch.number + 1, wasLive: true });
  // If this container's own Envoy was the last to serve, restart it here, even if failover between the pod's containers
  // is off.
  if (b.settings.slot !== undefined && peerServedLast) b.requestPhase(buildStandbyPhaseChange(b));
  else beginJoining(b, 0);
}

/** Returns the phase change that puts this container on standby. Without failover it never starts Envoy by itself. */
function buildStandbyPhaseChange({ settings: { slot }, nowMs }: StepBuilder): PhaseChange {
  return { kind: "stand_by", mayStartAtMs: slot?.failover ? nowMs : Infinity };
}

/** Whether a peer's owner.json says that it serves a later epoch. */
function isLaterEpochPublished(epoch: Epoch, { owner, isOwnRecord, sameBoot }: PeerObservation): boolean {
  return owner !== undefined && !isOwnRecord && sameBoot === true && owner.epoch > epoch.number;
}

/**
 * Whether a later epoch has a heartbeat that is at most `withinMs` old. The Go supervisor writes heartbeats but no
 * owner.json.
 */
function hasRecentHeartbeatFromLaterEpoch(epoch: Epoch, { heartbeat }: PeerObservation, withinMs: number): boolean {
  return heartbeat.kind === "beat" && heartbeat.epoch > epoch.number && heartbeat.ageMs <= withinMs &&
    heartbeat.ageMs >= -HEARTBEAT_MAX_SKEW_MS;
}

/**
 * Sends SIGCONT to our epoch if its successor is unresponsive, and SIGKILL if it is overdue. The peer cannot do this
 * from another PID namespace. The epoch is killed only after it has been told to terminate, or the successor would
 * abort (docs/adr/0003).
 *
 * @returns The next value of `killAtMs`.
 */
export function sigcontOrKillStuckEpoch(b: StepBuilder, phase: HandingOver, seen: PeerObservation): number | undefined {
  const { epoch: { attempt, number }, emptying, sinceMs, successorLive } = phase;
  // At each stats flush the successor's main thread waits for its parent without a timeout (Envoy 1.38.3 to 1.40.0).
  if (successorLive && seen.identity === undefined) b.addEffects({ kind: "signal", attempt, signal: "SIGCONT" });
  const killAtMs = phase.killAtMs ??
    (isEpochOverdueToExit(number, seen) ? b.nowMs : emptying?.isEnding ? b.nowMs + KILL_AFTER_MS : undefined);
  if (killAtMs === undefined || b.nowMs < killAtMs) return killAtMs;
  b.report({ kind: "predecessor_overdue", epoch: number, timeoutMs: Math.round(killAtMs - sinceMs) });
  b.addEffects({ kind: "signal", attempt, signal: "SIGKILL" });
  return b.nowMs + PREDECESSOR_MARGIN_MS;
}

/**
 * Whether the peer reports that its epoch has already sent Terminate to ours.
 *
 * Only the peer knows when its epoch became LIVE, since it may have restarted it between two polls. While a supervisor
 * holds handoff.lock, owner.json may describe a dead successor.
 */
function isEpochOverdueToExit(epoch: number, { handoffUnderWay, identity, owner, sameBoot }: PeerObservation): boolean {
  return owner?.isPredecessorOverdue === true && owner.epoch > epoch && sameBoot === true &&
    handoffUnderWay !== true && identity?.epoch === owner.epoch && identity.state === "LIVE";
}
