/**
 * The `serving` phase: one epoch serves and no handoff is in progress. Runs the watchdog and watches for peers.
 *
 * @module
 */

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

/** Handles an event while one epoch serves and no handoff is in progress. */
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
      // A response to a request sent before LIVE may describe the predecessor.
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
  // Limit the attempts, or an epoch that dies soon after every LIVE would be restarted forever.
  if ((peerEpoch !== undefined || isOrphan) && rejoins < REVIVAL_TRIES) {
    return rejoin(b, epoch, exit, peerEpoch, rejoins + 1);
  }
  // A peer's successor may have terminated it between two polls. The next poll shows whether there is one.
  if (mayBeClean(exit) && peerEpoch === undefined) return b.next({ kind: "supersede", epoch, exit });
  newestDied(b, epoch, exit);
}

/** Checks whether a peer has started a successor. None can start while a peer's epoch is still draining. */
function peersObserved(b: StepBuilder, { epoch }: Serving, askedAtMs: number, seen: PeerObservation): void {
  if (askedAtMs < epoch.liveAtMs || b.state.envoys.peerEpoch !== undefined) return;
  if (hasPeerSuccessor(b.state, epoch, seen)) return b.next({ kind: "hand_over", epoch, stop: undefined });
  const { slot } = b.settings;
  if (seen.isToEnd && slot !== undefined && b.state.envoys.predecessor === undefined) {
    return makeWay(b, epoch, slot.name);
  }
  if (seen.handoffUnderWay === true) b.timer("observe_peers", LOOK_FAST_MS);
}

/** Updates the serving epoch's health from its process and sockets, for when its admin endpoint is unavailable. */
function vitals(b: StepBuilder, phase: Serving, seen: Vitals): void {
  const { epoch } = phase;
  const { detail, listens } = seen;
  const health = hearVitals(b, epoch, phase.health, seen);
  if (health !== phase.health) {
    b.to({ ...phase, health });
    return planRecovery(b);
  }
  // An Envoy without any listening socket was told to drain by a successor that became LIVE.
  const isDraining = listens !== undefined && !listens.admin && !listens.traffic;
  const alive = seen.alive && !isDraining;
  if (health.kind === "admin_lost") {
    // Recover even with `on_lost_admin: keep`, which only protects an epoch that serves. This one accepts no
    // connections, but can still hand its sockets to a successor.
    if (seen.alive && isDraining && health.recoveries < RECOVERY_TRIES) {
      clearWay(b, epoch.number + 1);
      if (mayFork(b.state, epoch.number + 1)) return beginRecovery(b, phase);
    }
    // Wait for the watchdog timeout: a process that has just exited will be reaped in a moment.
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
  // Query the admin endpoint even after it was lost. The request is cheap, and an epoch started outside epochd may have
  // restored it.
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
