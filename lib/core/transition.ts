/**
 * The entry point of the core: a pure function from state, event and settings to the next state, effects and facts. It
 * uses no clock, promise or randomness.
 *
 * @module
 */

import type { Event, TimerName } from "./model/event.ts";
import { recordQueryCost } from "./model/pacing.ts";
import type { Settings } from "./model/settings.ts";
import type { State } from "./model/state.ts";
import { type PhaseChange, type Step, StepBuilder } from "./model/step_builder.ts";
import { isEventStillRelevant } from "./envoys/stale_events.ts";
import {
  cutDrainingEpoch,
  findEpochToTerminate,
  onDrainingEpochsObserved,
  pollDrainingEpochs,
  reapDrainingEpoch,
} from "./drain/draining.ts";
import { publishChangesToPeers, publishEpochToPeers } from "./coordination/coordination.ts";
import { beginJoining, handleJoining } from "./peers/joining.ts";
import { enterStandingBy, handleStandingBy } from "./peers/standing_by.ts";
import {
  checkErrors,
  endProbationIfDue,
  endProbationIfNotServing,
  failProbationIfHung,
  onProbationElapsed,
} from "./probation/probation.ts";
import { onTrafficSample, queryTraffic } from "./probation/sampling.ts";
import {
  enterHandingOver,
  enterSuperseded,
  exitSupersededOnceDrained,
  handleHandingOver,
  handleSuperseded,
} from "./peers/handing_over.ts";
import { refreshReadyMarker, updateReadiness } from "./status/readiness.ts";
import { beginFirstStart, handleEventInStartingPhase, handleRestartBackoff } from "./lifecycle/starting.ts";
import { handleEventDuringHandoff } from "./handoff/replacing.ts";
import { forwardPendingLogReopenSignal, handleServing } from "./serving/serving.ts";
import { killHungEpoch } from "./serving/hang.ts";
import { beginEpochZero } from "./lifecycle/recovery.ts";
import { onSettingsChanged } from "./serving/settings_change.ts";
import { startQueuedHandoffIfUnblocked } from "./handoff/scheduling.ts";
import { onApprovalsRead } from "./gate/approval.ts";
import {
  continueShutdownOnceDrained,
  enterStopping,
  handleEventDuringShutdown,
  onStopRequested,
} from "./lifecycle/shutdown.ts";
import { updateKeptSockets } from "./lifecycle/kept_sockets.ts";
import {
  dropTakeoverRequestIfAlreadyServing,
  onSlotFileChanged,
  queueTakeover,
  requeueUnansweredTakeovers,
} from "./coordination/desired_slot.ts";
import { observeFiles, onContentRead, onDebounceElapsed, setWatchMode } from "./desired/files.ts";
import { clearReferencedFile, onReferencedFileChanged } from "./desired/referenced_files.ts";
import { acceptObservedInputs, onRequest, reportRolledBackInputs } from "./desired/requests.ts";
import { giveUpHopelessRollback, restoreLastGood } from "./probation/rollback.ts";
import { onPlanChecked, onRetryDue } from "./desired/retry.ts";
import { onSavedPlansRead } from "./desired/start.ts";
import { overtakeHandoff } from "./handoff/overtaking.ts";
import { reconcile, saveChangedOverrides } from "./desired/reconcile.ts";
import { updateQueuedChange } from "./desired/queue.ts";

/**
 * The steps that run after every event, in this order. Each brings one part of the state in line with the phase, so
 * that the event handlers need not. `before` is the state before the event.
 */
const AFTER_EVERY_EVENT: readonly ((b: StepBuilder, before: State) => void)[] = [
  // Cleanup comes first, because whatever is left over would block the next handoff. The first step must see the
  // `serving` phase, which `startQueuedHandoffIfUnblocked` may leave again in the same step.
  dropTakeoverRequestIfAlreadyServing,
  exitSupersededOnceDrained,
  endProbationIfNotServing,
  failProbationIfHung,
  endProbationIfDue,
  reconcile,
  overtakeHandoffAndReconcile,
  giveUpHopelessRollback,
  // The last step that can change the phase. All that follow must see the phase that it chose.
  startQueuedHandoffIfUnblocked,

  // A rollback that has just started comes first.
  killHungEpoch,
  // If a handoff has just started, the SIGUSR1 that reopens access logs must wait for the successor.
  forwardPendingLogReopenSignal,
  requeueUnansweredTakeovers,
  updateKeptSockets,
  saveChangedOverrides,
  // The last two steps publish the difference between `before` and the final state. The ready marker is written first,
  // because a peer removes its own marker when it reads that this supervisor is Ready.
  updateReadiness,
  publishChangesToPeers,
];

/** A handoff that ends here may leave the desired plan unapplied, so that has to be compared again. */
function overtakeHandoffAndReconcile(b: StepBuilder): void {
  const { state } = b;
  overtakeHandoff(b);
  if (b.state !== state) reconcile(b);
}

/** Handles one event. A service that has ended ignores all events. */
export function transition(state: State, event: Event, settings: Settings): Step {
  const b = new StepBuilder(state, event.atMs, settings);
  if (state.phase.kind === "ended") return b.build();
  if (isEventStillRelevant(state, event)) {
    b.set({ queryCosts: recordQueryCost(state.queryCosts, event) });
    routeEventToHandler(b, event);
  }
  for (let change = b.takePhaseChange(); change !== undefined; change = b.takePhaseChange()) enterPhase(b, change);
  for (const step of AFTER_EVERY_EVENT) step(b, state);
  return b.build();
}

function routeEventToHandler(b: StepBuilder, event: Event): void {
  switch (event.kind) {
    case "start":
      if (b.state.phase.kind !== "idle") return;
      acceptObservedInputs(b);
      reportRolledBackInputs(b);
      if (b.settings.slot !== undefined) return enterStandingBy(b);
      return b.settings.crossPod ? beginJoining(b, 0) : beginFirstStart(b);
    case "request":
      return onRequest(b, event.request, event.files);
    case "takeover":
      observeFiles(b, event.files);
      return queueTakeover(b, event.request);
    case "content":
      return onContentRead(b, event.subject, event.content, event.jitter);
    case "referenced_file_changed":
      return onReferencedFileChanged(b, event);
    case "referenced_file_cleared":
      return clearReferencedFile(b, event.path);
    case "plan_checked":
      return onPlanChecked(b, event.plan, event.refusal);
    case "watch":
      setWatchMode(b, event.subject, event.mode);
      return b.report({ kind: "watch_changed", subject: event.subject, mode: event.mode, why: event.why });
    case "unwatched":
      return setWatchMode(b, event.subject, undefined);
    case "slot_named":
      return onSlotFileChanged(b, event.slot);
    case "saved_plans":
      restoreLastGood(b, event.lastGood);
      return onSavedPlansRead(b, event);
    case "approvals":
      return onApprovalsRead(b, event.approvals);
    case "settings":
      return onSettingsChanged(b);
    case "stop":
      return onStopRequested(b, event.source);
    case "terminate_requested": {
      const found = findEpochToTerminate(b.state, event.epoch);
      return "number" in found ? cutDrainingEpoch(b, found, "request") : undefined;
    }
    case "udp_listeners":
      // An earlier "no" does not outlast a failed query, because LDS can add a listener at any time.
      return b.set({ hasUdpListeners: event.isPresent ?? (b.state.hasUdpListeners || undefined) });
    case "sockets_kept":
      return b.set({ keptSocketsOf: event.epoch });
    case "reopen_logs":
      return b.set({ reopenWanted: true });
    case "handoff_lock":
      if (event.taken) b.set({ handoffLock: true });
      return dispatchToPhase(b, event);
    case "marker":
      return onReadyMarkerWriteResult(b, event.problem);
    case "published":
      return onPeerFilesWriteResult(b, event.problem);
    case "timer":
      return onTimer(b, event, event.name);
    case "child_exited":
      if (!reapDrainingEpoch(b, event.attempt, event.exit)) return dispatchToPhase(b, event);
      // Measure the memory again, which a handoff may be waiting for.
      if (b.state.isMemoryShort) pollDrainingEpochs(b);
      return continueShutdownOnceDrained(b);
    case "draining_observed":
      onDrainingEpochsObserved(b, event);
      dispatchToPhase(b, event);
      return continueShutdownOnceDrained(b);
    case "traffic":
      // First, because the time until the next sample depends on what this one shows.
      checkErrors(b, event.attempt, event.traffic);
      return onTrafficSample(b, event);
    default:
      return dispatchToPhase(b, event);
  }
}

function onTimer(b: StepBuilder, event: Event, name: TimerName): void {
  switch (name) {
    case "debounce":
    case "debounce_max":
      return onDebounceElapsed(b);
    case "jitter":
      // Clearing the reason makes the scheduler set the timer again if it fired slightly early.
      return updateQueuedChange(b, { waitReason: undefined });
    case "probation":
      return onProbationElapsed(b);
    case "marker":
      return refreshReadyMarker(b);
    case "heartbeat":
      return publishEpochToPeers(b);
    case "retry":
      return onRetryDue(b);
    case "drain_poll":
      return pollDrainingEpochs(b);
    case "traffic":
      return queryTraffic(b);
    default:
      return dispatchToPhase(b, event);
  }
}

function dispatchToPhase(b: StepBuilder, event: Event): void {
  const { phase } = b.state;
  switch (phase.kind) {
    case "idle":
    case "ended":
      return;
    case "starting":
      return handleEventInStartingPhase(b, phase, event);
    case "pausing":
      return handleRestartBackoff(b, phase, event);
    case "serving":
      return handleServing(b, phase, event);
    case "replacing":
      return handleEventDuringHandoff(b, phase, event);
    case "stopping":
      return handleEventDuringShutdown(b, phase, event);
    case "joining":
      return handleJoining(b, phase, event);
    case "handing_over":
      return handleHandingOver(b, phase, event);
    case "superseded":
      return handleSuperseded(b, phase, event);
    case "standing_by":
      return handleStandingBy(b, phase, event);
  }
}

/** Carries out a phase change that a handler requested with `b.requestPhase`. */
function enterPhase(b: StepBuilder, change: PhaseChange): void {
  switch (change.kind) {
    case "join":
      return beginJoining(b, change.tries, { restartGoal: change.restartGoal });
    case "start_afresh":
      return beginEpochZero(b, change.goal);
    case "stop":
      return enterStopping(b, change.stopping);
    case "hand_over":
      return enterHandingOver(b, change);
    case "stand_by":
      return enterStandingBy(b, change);
    case "supersede":
      return enterSuperseded(b, change);
  }
}

function onPeerFilesWriteResult(b: StepBuilder, problem: string | undefined): void {
  if (problem === b.state.publishProblem) return;
  b.set({ publishProblem: problem });
  if (problem === undefined) b.report({ kind: "publish_restored" });
  else b.report({ kind: "publish_failed", problem });
}

function onReadyMarkerWriteResult(b: StepBuilder, problem: string | undefined): void {
  if (problem === b.state.markerProblem) return;
  b.set({ markerProblem: problem });
  if (problem === undefined) b.report({ kind: "marker_restored" });
  else b.report({ kind: "marker_failed", problem });
}
