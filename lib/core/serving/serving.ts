// Owns: the phase in which one epoch serves: watchdog, the predecessor's end.
// Must not: know how a successor is made.

import { type Exit, mayBeClean } from "../model/epoch.ts";
import type { Event, Inventory, Vitals } from "../model/event.ts";
import { intakeProblem, inventoryHeard, listeningSeen, stateSeen } from "../envoys/listener_health.ts";
import { askInventory, lacking, planInventory } from "../envoys/inventory.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Serving } from "../model/state.ts";
import { wakePredecessor } from "../drain/draining.ts";
import { wakePeerEpoch } from "../drain/peer_epoch.ts";
import { becomeHung, hearAdmin, hearVitals, watchdogTickMs } from "../envoys/health.ts";
import { newestDied, rejoin } from "../lifecycle/recovery.ts";
import { LOOK_FAST_MS, RECOVERY_TRIES, REVIVAL_TRIES } from "../model/timing.ts";
import { planRecovery } from "../handoff/failure.ts";
import { beginRecovery } from "../handoff/begin.ts";
import { hasPeerSuccessor, observePeers } from "../coordination/coordination.ts";
import { handBack, makeWay } from "../coordination/takeover.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import { clearWay, mayFork } from "../drain/stand_in.ts";

/** Every event while one epoch serves and no handoff is under way. */
export function serving(b: StepBuilder, phase: Serving, event: Event): void {
  switch (event.kind) {
    case "child_exited":
      if (event.attempt === phase.epoch.attempt) newestExited(b, phase, event.exit);
      return;
    case "peers_observed":
      return peersObserved(b, phase, event.askedAtMs, event.observation);
    case "identity":
      if (event.attempt !== phase.epoch.attempt) return;
      if (event.answer.kind === "silent") {
        wakePredecessor(b);
        wakePeerEpoch(b);
      } else if (event.answer.identity.epoch === phase.epoch.number) stateSeen(b, phase.epoch, event.answer.identity);
      return b.to({ ...phase, health: hearAdmin(b, phase.epoch, phase.health, event.askedAtMs, event.answer) });
    case "vitals":
      if (event.attempt !== phase.epoch.attempt) return;
      listeningSeen(b, phase.epoch, event);
      return vitals(b, phase, event);
    case "inventory":
      // An answer to a question from before LIVE says nothing about what the epoch has now.
      if (event.attempt !== phase.epoch.attempt || event.askedAtMs < phase.epoch.liveAtMs) return;
      inventory(b, phase, event.inventory);
      return;
    case "timer":
      if (event.name === "watchdog") watch(b, phase);
      else if (event.name === "observe_peers") observePeers(b, phase.epoch);
      else if (event.name === "inventory") askInventory(b, phase.epoch);
      else if (event.name === "recovery" && phase.health.kind === "admin_lost") recover(b, phase);
      return;
    default:
      return;
  }
}

function newestExited(b: StepBuilder, phase: Serving, exit: Exit): void {
  const { epoch, rejoins = 0 } = phase;
  const { peerEpoch, predecessor, standIn: now } = b.state.envoys;
  if (!b.settings.crossPod || predecessor !== undefined) return newestDied(b, epoch, exit);
  const takeover = peerEpoch?.takeover;
  if (takeover?.leaves === false && b.settings.slot?.failover === true) return handBack(b, epoch, exit, takeover);
  const isOrphan = now?.step.kind === "given_up";
  // An epoch that dies soon after each LIVE would be started for ever.
  if ((peerEpoch !== undefined || isOrphan) && rejoins < REVIVAL_TRIES) {
    return rejoin(b, epoch, exit, peerEpoch, rejoins + 1);
  }
  // Ended by protocol between two looks, or by itself: the next look tells.
  if (mayBeClean(exit) && peerEpoch === undefined) return b.next({ kind: "supersede", epoch, exit });
  newestDied(b, epoch, exit);
}

/** Shared base id: has another pod's successor come? As long as its predecessor drains, none can. */
function peersObserved(b: StepBuilder, { epoch }: Serving, askedAtMs: number, seen: PeerObservation): void {
  if (askedAtMs < epoch.liveAtMs || b.state.envoys.peerEpoch !== undefined) return;
  if (hasPeerSuccessor(b.state, epoch, seen)) return b.next({ kind: "hand_over", epoch, stop: undefined });
  const { slot } = b.settings;
  if (seen.isToEnd && slot !== undefined && b.state.envoys.predecessor === undefined) {
    return makeWay(b, epoch, slot.name);
  }
  if (seen.handoffUnderWay === true) b.timer("observe_peers", LOOK_FAST_MS);
}

/** For an epoch without an admin: the word of process and sockets. */
function vitals(b: StepBuilder, phase: Serving, seen: Vitals): void {
  const { epoch } = phase;
  const { detail, listens } = seen;
  const health = hearVitals(b, epoch, phase.health, seen);
  if (health !== phase.health) {
    b.to({ ...phase, health });
    return planRecovery(b);
  }
  // A parent that listens nowhere was told to by a successor that was LIVE.
  const isDraining = listens !== undefined && !listens.admin && !listens.traffic;
  const alive = seen.alive && !isDraining;
  if (health.kind === "admin_lost") {
    // `on_lost_admin: keep` keeps what serves; this epoch accepts nothing, and a new epoch takes over from it as from any parent.
    if (seen.alive && isDraining && health.recoveries < RECOVERY_TRIES) {
      clearWay(b, epoch.number + 1);
      if (mayFork(b.state, epoch.number + 1)) return beginRecovery(b, phase);
    }
    // Not at the first look: a process that just ended is reaped in a moment.
    const sinceMs = alive ? undefined : health.unwellSinceMs ?? b.nowMs;
    const lost = { ...health, unwellSinceMs: sinceMs };
    if (sinceMs === undefined || b.nowMs - sinceMs < b.settings.watchdogMs) return b.to({ ...phase, health: lost });
    return b.to({ ...phase, health: { ...becomeHung(b, epoch, sinceMs, detail), by: "vitals", lost } });
  }
  if (health.kind !== "hung" || health.by !== "vitals" || !alive) return;
  b.to({ ...phase, health: health.lost ?? { kind: "answering" } });
  planRecovery(b);
}

function recover(b: StepBuilder, phase: Serving): void {
  clearWay(b, phase.epoch.number + 1);
  if (mayFork(b.state, phase.epoch.number + 1)) beginRecovery(b, phase);
  else planRecovery(b);
}

function watch(b: StepBuilder, phase: Serving): void {
  const { epoch, health } = phase;
  b.timer("watchdog", watchdogTickMs(b.settings.watchdogMs));
  // Admin is asked even when it was lost: it may come back by an epoch started behind epochd's back, and it costs nothing.
  const { attempt, number, plan: { admin } } = epoch;
  const isToBeSeen = health.kind !== "answering" || intakeProblem(b.state, epoch) !== undefined;
  if (isToBeSeen) b.do({ kind: "ask_vitals", attempt, epoch: number, admin });
  b.do({ kind: "ask_identity", attempt, admin });
}

function inventory(b: StepBuilder, phase: Serving, seen: Inventory | undefined): void {
  const { epoch, compare } = phase;
  if (seen !== undefined) {
    const isMended = inventoryHeard(b, epoch, seen);
    if (isMended && b.state.retry !== undefined) b.timer("retry", 0);
    if (compare !== undefined) tellFewer(b, epoch.number, compare, seen);
  }
  planInventory(b, epoch, intakeProblem(b.state, epoch) === "listeners_awaited");
  if (compare !== undefined) b.to({ ...phase, compare: undefined });
}

function tellFewer(b: StepBuilder, epoch: number, before: Inventory, now: Inventory): void {
  const lacks = lacking(before, now);
  if (now.listeners >= before.listeners && now.clusters >= before.clusters && lacks.length === 0) return;
  b.say({
    kind: "successor_has_fewer",
    epoch,
    listeners: [before.listeners, now.listeners],
    clusters: [before.clusters, now.clusters],
    lacks,
  });
}
