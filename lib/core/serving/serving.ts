/**
 * The `serving` phase: one epoch serves and no handoff is in progress. Runs the watchdog and watches for peers.
 *
 * @module
 */

import { type Exit, isCleanExit } from "../model/epoch.ts";
import type { Event, Inventory } from "../model/event.ts";
import {
  listenerProblem,
  onListeningSockets,
  recordHealthCheckFailureFromServerInfo,
  recordResourcesAndCheckIfXdsRejectionsCleared,
} from "../envoys/listener_health.ts";
import { queryLoadedResources, scheduleLoadedResourcesPoll } from "../envoys/inventory.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Serving } from "../model/state.ts";
import { remainingPredecessors, signalDrainingEpoch } from "../drain/draining.ts";
import { pollHealth, queryVitals, recordAdminResponse, recordStall } from "../envoys/health.ts";
import { onServingEpochDied, rejoinPeerAfterCrash } from "../lifecycle/recovery.ts";
import { PEER_POLL_FAST_MS, REVIVAL_TRIES } from "../model/timing.ts";
import { isQuit, stopAfterEnvoyQuit } from "../lifecycle/shutdown.ts";
import { buildEpochExitedFact } from "../envoys/termination.ts";
import { pollPeersAndScheduleNextPoll } from "../coordination/coordination.ts";
import { standByAfterCrash, stopEnvoyForOtherContainerTakeover } from "../coordination/takeover.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import { abandonOverdueHandBack, isCrashHandedBack } from "../probation/hand_back.ts";
import { hasPeerSuccessor } from "../envoys/running.ts";
import { refuseTakeoversBefore } from "../coordination/desired_slot.ts";
import { onXdsRejectionsCleared } from "../desired/retry.ts";

/** Handles an event while one epoch serves and no handoff is in progress. */
export function handleServing(b: StepBuilder, phase: Serving, event: Event): void {
  switch (event.kind) {
    case "child_exited":
      if (event.attempt === phase.epoch.attempt) onServingEpochExited(b, phase, event.exit);
      return;
    case "peers_observed":
      return onPeersObserved(b, phase, event.sentAtMs, event.observation);
    case "identity":
      if (event.attempt !== phase.epoch.attempt) return;
      if (event.response.kind === "answered") {
        recordHealthCheckFailureFromServerInfo(b, phase.epoch, event.response.identity);
      }
      return recordAdminResponse(b, phase.epoch, event.response);
    case "vitals":
      if (event.attempt !== phase.epoch.attempt) return;
      onListeningSockets(b, phase.epoch, event);
      return recordStall(b, phase.epoch, event.stall);
    case "inventory":
      // A response to a request sent before LIVE describes an unfinished start.
      if (event.attempt !== phase.epoch.attempt || event.sentAtMs < phase.epoch.liveAtMs) return;
      onLoadedResourcesPolled(b, phase, event.inventory);
      return;
    case "timer":
      if (event.name === "watchdog") pollHealth(b, phase.epoch);
      else if (event.name === "observe_peers") pollPeersAndScheduleNextPoll(b, phase.epoch);
      else if (event.name === "inventory") queryLoadedResources(b, phase.epoch);
      return;
    default:
      return;
  }
}

function onServingEpochExited(b: StepBuilder, { epoch }: Serving, exit: Exit): void {
  const { revivals } = b.state;
  const [predecessor] = remainingPredecessors(b.state);
  // A peer may have taken over and terminated this epoch between two polls. The next poll shows whether one serves.
  const hasPeerPredecessor = predecessor !== undefined && predecessor.process === undefined;
  if (b.settings.crossPod && isCleanExit(exit) && !hasPeerPredecessor) {
    return b.requestPhase({ kind: "supersede", epoch, unexplainedExit: exit });
  }
  if (isQuit(b, exit)) {
    b.report(buildEpochExitedFact(b, epoch, exit, "newest"));
    return stopAfterEnvoyQuit(b);
  }
  if (!hasPeerPredecessor) return onServingEpochDied(b, epoch, exit);
  const { number, takeover } = predecessor;
  const ownTakeover = number === epoch.number - 1 ? takeover : undefined;
  // After a hand-back, the other container has what was just rolled back.
  const isOtherProven = ownTakeover?.isPeerStopping === false && ownTakeover.handBack === undefined;
  if (isCrashHandedBack(b) || isOtherProven) {
    return standByAfterCrash(b, epoch, exit, ownTakeover);
  }
  // Limit the attempts, or an epoch that dies soon after every LIVE would be restarted forever.
  const isJoined = number === epoch.number - 1 && revivals < REVIVAL_TRIES;
  if (isJoined) rejoinPeerAfterCrash(b, epoch, exit, number, revivals + 1);
  else onServingEpochDied(b, epoch, exit);
}

/** Checks whether a peer has started a successor. */
function onPeersObserved(b: StepBuilder, { epoch }: Serving, sentAtMs: number, seen: PeerObservation): void {
  if (sentAtMs < epoch.liveAtMs) return;
  if (hasPeerSuccessor(epoch, seen)) return b.requestPhase({ kind: "hand_over", epoch, stop: undefined });
  const { slot } = b.settings;
  if (seen.isStopRequested && slot !== undefined) {
    return stopEnvoyForOtherContainerTakeover(b, epoch, slot);
  }
  refuseTakeoversBefore(b, sentAtMs);
  abandonOverdueHandBack(b, seen);
  if (seen.handoffUnderWay === true) b.setTimer("observe_peers", PEER_POLL_FAST_MS);
}

function onLoadedResourcesPolled(b: StepBuilder, phase: Serving, seen: Inventory | undefined): void {
  const { epoch, compare } = phase;
  if (seen !== undefined) {
    const isResolved = recordResourcesAndCheckIfXdsRejectionsCleared(b, epoch, seen);
    if (isResolved) onXdsRejectionsCleared(b);
  } else if (listenerProblem(b.state, epoch) === "listeners_unasked") {
    // `admin.allow_paths` may block this query forever, so let the kernel tell whether there is a listener.
    queryVitals(b, epoch);
  }
  scheduleLoadedResourcesPoll(b, epoch, listenerProblem(b.state, epoch) === "listeners_awaited");
  if (compare !== undefined) b.setPhase({ ...phase, compare: undefined });
}

/**
 * Forwards a pending SIGUSR1 so that every epoch reopens its access logs. During a handoff the signal is deferred,
 * so that it reaches a successor that opened its logs before the rotation.
 */
export function forwardPendingLogReopenSignal(b: StepBuilder): void {
  const { phase, reopenWanted, draining } = b.state;
  const isOnlyDraining = (phase.kind === "superseded" || phase.kind === "standing_by") && draining.length > 0;
  if (!reopenWanted || (phase.kind !== "serving" && !isOnlyDraining)) return;
  b.set({ reopenWanted: false });
  const serving = phase.kind === "serving" ? [phase.epoch] : [];
  for (const { attempt } of serving) b.addEffects({ kind: "signal", attempt, signal: "SIGUSR1" });
  for (const entry of draining) signalDrainingEpoch(b, entry, "SIGUSR1");
  b.report({ kind: "logs_reopened", epochs: [...serving, ...draining].map(({ number }) => number) });
}
