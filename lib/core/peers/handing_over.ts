/**
 * The `handing_over` and `superseded` phases, in which a peer's Envoy succeeds ours. The successor terminates our
 * epoch; epochd does so only if the epoch is empty or overdue.
 *
 * @module
 */

import type { Event } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { type Epoch, type Exit, mayBeClean } from "../model/epoch.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver, Superseded } from "../model/peer_phases.ts";
import {
  CLOSED_MS,
  LOOK_FAST_MS,
  LOOK_MS,
  READY_BY_BEAT_MS,
  READY_HANDOVER_MS,
  VANISHED_LIVE_MS,
  VANISHED_MS,
} from "../model/timing.ts";
import { becomeThirdGeneration, beginDraining, tellDone } from "../drain/draining.ts";
import { askHeldByPeers } from "../drain/emptying.ts";
import { exited } from "../envoys/termination.ts";
import { NOTHING } from "../envoys/running.ts";
import type { Predecessor } from "../model/envoys.ts";
import type { PhaseChange } from "../model/phase_change.ts";
import { enterServing } from "../lifecycle/enter_serving.ts";
import { begin, newestDied } from "../lifecycle/recovery.ts";
import { hasPeerSuccessor, observePeers } from "../coordination/coordination.ts";
import { beginJoining } from "./joining.ts";
import { tellRepair } from "../envoys/segment.ts";
import { recoveryHandoff } from "../handoff/begin.ts";
import { planRecovery } from "../handoff/failure.ts";
import { endStuckSuccessor } from "../drain/orphans.ts";
import { BEAT_AHEAD_MS, BEAT_TOO_OLD_MS } from "./join_table.ts";
import { wakeOrKill } from "./stuck_predecessor.ts";
import { readyEpoch } from "../status/readiness.ts";
import { refusal } from "../model/refusal.ts";
import { end, enterStopping, resumeStop } from "../lifecycle/shutdown.ts";
import { catchUp, dropPending } from "../triggers/triggers.ts";
import { settle } from "../triggers/desired_slot.ts";

/** Enters the `handing_over` phase, because a peer's successor has attached to `epoch`. */
export function enterHandingOver(
  b: StepBuilder,
  { epoch, stop, drained, isDeaf = false }: Pick<HandingOver, "epoch" | "stop"> & {
    readonly drained?: Predecessor | undefined;
    readonly isDeaf?: boolean;
  },
): void {
  const to = epoch.number + 1;
  dropPending(b, refusal("superseded", `epoch ${to} of another supervisor is taking over from epoch ${epoch.number}`));
  b.set({ retry: undefined });
  b.say({ kind: "successor_attached", epoch: epoch.number, to });
  b.to({
    kind: "handing_over",
    epoch,
    stop,
    drained,
    sinceMs: b.nowMs,
    presentSinceMs: b.nowMs,
    successorLive: false,
    isDeaf,
    closedSinceMs: undefined,
    vanishedSinceMs: undefined,
    own: false,
    emptying: undefined,
    killAtMs: undefined,
    mending: undefined,
  });
  b.timer("observe_peers", LOOK_MS);
}

/** Handles an event while a peer's successor takes over. */
export function handingOver(b: StepBuilder, phase: HandingOver, event: Event): void {
  switch (event.kind) {
    case "child_exited":
      if (event.attempt === phase.epoch.attempt) ended(b, phase, event.exit);
      return;
    case "peers_observed":
      return peersObserved(b, phase, event.observation);
    case "vitals":
      // Closed listeners prove that a successor was LIVE, even if no poll saw it.
      if (event.attempt !== phase.epoch.attempt || event.listens?.traffic !== false) return;
      return b.to({ ...phase, closedSinceMs: phase.closedSinceMs ?? b.nowMs });
    case "handoff_lock":
      if (event.attempt !== phase.epoch.attempt || phase.mending !== "locking") return;
      // The lock is busy, so a peer is starting another successor. Keep waiting.
      if (!event.taken) return b.to({ ...phase, vanishedSinceMs: undefined, mending: undefined });
      b.to({ ...phase, mending: "repairing" });
      return b.do({ kind: "repair_segment", attempt: phase.epoch.attempt });
    case "segment_repaired":
      if (event.attempt !== phase.epoch.attempt || phase.mending !== "repairing") return;
      tellRepair(b, event.outcome);
      return back(b, phase);
    case "timer":
      if (event.name === "observe_peers") observePeers(b, phase.epoch, "ask");
      return;
    default:
      return;
  }
}

function peersObserved(b: StepBuilder, before: HandingOver, seen: PeerObservation): void {
  const { epoch } = before;
  const phase = { ...before, emptying: askHeldByPeers(b, before, seen) };
  const isThere = hasPeerSuccessor(b.state, epoch, seen);
  if (seen.handoffUnderWay !== true) endStuckSuccessor(b, seen);
  const successor = seen.identity !== undefined && seen.identity.epoch > epoch.number ? seen.identity : undefined;
  const answers = successor?.state === "LIVE";
  // A successor that is not LIVE may be a replacement that was started between two polls.
  const isAnew = successor !== undefined && !answers;
  const presentSinceMs = isThere ? (isAnew ? undefined : phase.presentSinceMs) ?? b.nowMs : undefined;
  // Ignore heartbeats from before this successor appeared.
  const beats = presentSinceMs !== undefined && isBeating(epoch, seen, b.nowMs - presentSinceMs);
  const successorLive = isThere && !isAnew && (phase.successorLive || answers || beats);
  // Allow a LIVE successor time to show itself, by its admin endpoint or heartbeat, before acting on closed listeners.
  const isClosed = phase.closedSinceMs !== undefined && (!isThere || b.nowMs - phase.closedSinceMs >= CLOSED_MS);
  const isDeaf = phase.isDeaf || successorLive || isClosed;
  if (!isDeaf) b.do({ kind: "ask_vitals", attempt: epoch.attempt, epoch: epoch.number, admin: epoch.plan.admin });
  if (!successorLive) b.timer("observe_peers", LOOK_FAST_MS);
  const killAtMs = wakeOrKill(b, { ...phase, successorLive }, seen);
  const now = { ...phase, presentSinceMs, successorLive, isDeaf, killAtMs };
  if (isThere || seen.handoffUnderWay === true) return b.to({ ...now, vanishedSinceMs: undefined });
  if (phase.mending !== undefined) return b.to(now);
  const vanishedSinceMs = phase.vanishedSinceMs ?? b.nowMs;
  const own = seen.identity?.epoch === epoch.number;
  b.to({ ...now, vanishedSinceMs, own });
  // Give the peer time to restart its successor.
  if (b.nowMs - vanishedSinceMs < (isDeaf ? VANISHED_LIVE_MS : VANISHED_MS)) return;
  b.say({ kind: "successor_vanished", epoch: epoch.number + 1, wasLive: isDeaf });
  settle(b);
  b.to({ ...now, vanishedSinceMs, own, mending: "locking" });
  b.do({ kind: "take_handoff_lock", attempt: epoch.attempt, waitMs: 0 });
}

/**
 * Resumes serving after the peer's successor has disappeared. If it had been LIVE, our listeners are closed, so a new
 * successor is started.
 */
function back(b: StepBuilder, phase: HandingOver): void {
  const { epoch, stop, isDeaf } = phase;
  if (stop !== undefined) return resumeStop(b, { ...stop, newest: epoch });
  if (!isDeaf) {
    enterServing(b, {
      epoch,
      health: phase.own
        ? { kind: "answering" }
        : { kind: "admin_lost", sinceMs: b.nowMs, recoveries: 0, unwellSinceMs: undefined },
    });
    // The vanished successor may have been applying an edit that our epoch does not have.
    catchUp(b);
    return planRecovery(b);
  }
  const handoff = recoveryHandoff(b);
  // Our epoch becomes the predecessor, so any older one becomes a third generation.
  becomeThirdGeneration(b);
  beginDraining(b, { epoch, handoff, drainsSinceMs: phase.sinceMs, revivals: 0 }, epoch.plan);
  begin(b, {
    cause: "revival",
    number: epoch.number + 1,
    plan: epoch.plan,
    peerEpoch: undefined,
    gapSinceMs: phase.vanishedSinceMs ?? b.nowMs,
    tries: 0,
  });
}

function ended(b: StepBuilder, phase: HandingOver, exit: Exit): void {
  if (phase.drained === undefined) b.say(exited(b, phase.epoch, exit, "predecessor"));
  else tellDone(b, phase.drained, exit);
  supersede(b, phase.epoch, exit, phase.stop, true);
}

/**
 * Enters the `superseded` phase after our epoch exited. The next poll verifies that a peer's successor is running.
 *
 * @param attached Whether a successor was seen while our epoch was still running.
 */
export function supersede(
  b: StepBuilder,
  epoch: Epoch,
  exit: Exit,
  stop: HandingOver["stop"],
  attached: boolean,
): void {
  becomeThirdGeneration(b);
  if (stop !== undefined) return endWhenDrained(b, stop);
  b.to({
    kind: "superseded",
    epoch,
    exit,
    sinceMs: b.nowMs,
    attached,
    verified: false,
    // Only a LIVE successor makes its parent exit cleanly.
    markerHeld: readyEpoch(b.state) !== undefined && mayBeClean(exit),
    vanishedSinceMs: undefined,
  });
  observePeers(b, epoch);
}

/** Exits the supervisor, after killing any third generation that is still running. */
function endWhenDrained(b: StepBuilder, { reason, times }: NonNullable<HandingOver["stop"]>): void {
  if (b.state.envoys.thirdGenerations.length === 0) return end(b, 0, reason);
  enterStopping(b, { kind: "stopping", exitCode: 0, reason, times, ...NOTHING, step: { kind: "ending_child" } });
}

/** Handles an event after a peer's successor has taken over. */
export function superseded(b: StepBuilder, phase: Superseded, event: Event): void {
  if (event.kind === "timer" && event.name === "observe_peers") {
    return observePeers(b, phase.epoch, phase.markerHeld ? "ask" : "sockets");
  }
  if (event.kind !== "peers_observed" || event.askedAtMs < phase.sinceMs) return;
  const seen = event.observation;
  const { epoch } = phase;
  const isThere = seen.slots.length > 0 || seen.handoffUnderWay === true;
  // The successor's supervisor has died, so join its orphaned Envoy.
  if ((seen.launches?.orphans.length ?? 0) > 0 && seen.handoffUnderWay !== true) return beginJoining(b, 0);
  if (!phase.verified) {
    // A successor that gets SIGTERM terminates its parent too (Envoy 1.38.3 to 1.40.0), so no Envoy is left.
    if (!isThere && phase.attached) return afresh(b, epoch, false);
    if (!isThere) return newestDied(b, epoch, phase.exit);
    const policy = b.settings.slot === undefined ? b.settings.whenSuperseded : "stand_by";
    b.say({ kind: "superseded", epoch: epoch.number, successor: epoch.number + 1, policy });
    dropPending(b, refusal("superseded", `epoch ${epoch.number + 1} of another supervisor is serving`));
    // Outside Kubernetes this supervisor can exit, since the peer now runs the service.
    if (policy === "exit") {
      return endWhenDrained(b, { reason: `succeeded by epoch ${epoch.number + 1} of another supervisor`, times: 0 });
    }
  }
  const isReady = isPublished(epoch, seen)
    ? seen.owner?.ready === true
    : isBeating(epoch, seen, BEAT_TOO_OLD_MS) && b.nowMs - phase.sinceMs >= READY_BY_BEAT_MS;
  const starts = seen.identity !== undefined && seen.identity.state !== "LIVE";
  const mayServe = seen.slots.includes((epoch.number + 1) % 3) && !starts;
  const markerHeld = phase.markerHeld && mayServe && !isReady && b.nowMs - phase.sinceMs < READY_HANDOVER_MS;
  if (isThere && !markerHeld && b.settings.slot !== undefined) return b.next(aside(b));
  if (isThere) return b.to({ ...phase, verified: true, markerHeld, vanishedSinceMs: undefined });
  const vanishedSinceMs = phase.vanishedSinceMs ?? b.nowMs;
  if (b.nowMs - vanishedSinceMs < VANISHED_LIVE_MS) {
    return b.to({ ...phase, verified: true, markerHeld: false, vanishedSinceMs });
  }
  afresh(b, epoch, true);
}

function afresh(b: StepBuilder, epoch: Epoch, isOthers: boolean): void {
  b.say({ kind: "successor_vanished", epoch: epoch.number + 1, wasLive: true });
  // If this slot's own Envoy was the last to serve, restart it here regardless of the failover setting.
  if (b.settings.slot !== undefined && isOthers) b.next(aside(b));
  else beginJoining(b, 0);
}

/** Returns the change to standby. Without failover the slot never starts Envoy by itself. */
function aside({ settings: { slot }, nowMs }: StepBuilder): PhaseChange {
  return { kind: "stand_by", mayStartAtMs: slot?.failover ? nowMs : Infinity };
}

/** Whether a peer's owner.json says that it serves a later epoch. */
function isPublished(epoch: Epoch, { owner, mine, sameBoot }: PeerObservation): boolean {
  return owner !== undefined && !mine && sameBoot === true && owner.epoch > epoch.number;
}

/**
 * Whether a later epoch has a heartbeat that is at most `withinMs` old. The Go supervisor writes heartbeats but no
 * owner.json.
 */
function isBeating(epoch: Epoch, { heartbeat }: PeerObservation, withinMs: number): boolean {
  return heartbeat.kind === "beat" && heartbeat.epoch > epoch.number && heartbeat.ageMs <= withinMs &&
    heartbeat.ageMs >= -BEAT_AHEAD_MS;
}
