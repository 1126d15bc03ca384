/**
 * The `stopping` phase: kills a starting child, lets the serving epoch finish, and waits for the draining epochs.
 *
 * The serving epoch is not one of those. It accepts connections until it is terminated, because load balancers learn of
 * a stop late, and until then a peer can still take over from it.
 *
 * @module
 */

import { standbyPreflightAttempt } from "../model/peer_phases.ts";
import { type Epoch, type Exit, isCleanExit } from "../model/epoch.ts";
import type { Connections, Event, TimerName } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { ExitCode } from "../model/fact.ts";
import { isReplaceablePod } from "../model/settings.ts";
import type { Stopping } from "../model/state.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import {
  CONNECTIONS_POLL_MS,
  KILL_AFTER_MS,
  QUIET_POLLS,
  SLOT_TAKEOVER_WAIT_MS,
  STANDBY_POLL_MS,
  VERIFY_LOCK_MS,
} from "../model/timing.ts";
import { abortSuccessor, drainTimeAtStopMs, limitDrainsForStop, mustExitBeforeStop } from "../drain/draining.ts";
import { buildEpochExitedFact, drainTimeoutMs, killChild, terminateEnvoy } from "../envoys/termination.ts";
import {
  envoysToStop,
  hasOwnDrainingEpoch,
  hasOwnPredecessor,
  hasPeerSuccessor,
  NO_ENVOYS,
} from "../envoys/running.ts";
import {
  isAwaitingTakeover,
  pollPeersAndScheduleNextPoll,
  successorWaitTimeoutMs,
} from "../coordination/coordination.ts";
import { abandonColdRestart, convertToShutdown, startEpochZeroAfterDrain } from "./cold_restart.ts";
import { reportHandoffFailed } from "./handoff_outcome.ts";
import { refusal } from "../model/refusal.ts";
import { dropQueuedChange } from "../desired/queue.ts";

/** Ends the service with an exit code. Call it only when no Envoy is starting or serving. */
export function markServiceEnded(b: StepBuilder, exitCode: ExitCode, reason: string): void {
  dropQueuedChange(b, refusal("stopping", `supervisor is exiting: ${reason}`));
  if (hasOwnDrainingEpoch(b.state)) {
    // An aborted successor keeps its drain deadline, because a peer's epoch is serving.
    if (hasOwnPredecessor(b.state)) limitDrainsForStop(b, 0);
    const step = { kind: "awaiting_draining_epochs" } as const;
    return b.setPhase({ kind: "stopping", exitCode, reason, times: 0, ...NO_ENVOYS, step });
  }
  b.report({ kind: "ended", exitCode, reason });
  b.setPhase({ kind: "ended", exitCode, reason });
}

/** Handles SIGTERM or SIGINT. The first starts a graceful shutdown, and each further one skips a wait. */
export function onStopRequested(b: StepBuilder, source: string): void {
  const { phase } = b.state;
  if (phase.kind === "ended") return;
  abandonColdRestart(b, phase, "stopping");
  if (phase.kind === "stopping" && phase.after !== undefined) {
    b.report({ kind: "stop_requested", source, times: 1 });
    b.setPhase(convertToShutdown(phase, `stopped by ${source}`));
    return dropQueuedChange(b, refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  if (phase.kind === "stopping") return onRepeatedStop(b, phase, source);
  if (phase.kind === "handing_over" || (phase.kind === "superseded" && hasOwnDrainingEpoch(b.state))) {
    // Let the peer's successor finish starting, whatever the number of signals. kubelet limits the wait.
    const times = (phase.stop?.times ?? 0) + 1;
    b.report({ kind: "stop_requested", source, times });
    if (phase.kind === "superseded") limitDrainsForStop(b, times > 1 ? 0 : drainTimeAtStopMs(b));
    return b.setPhase({ ...phase, stop: { reason: `stopped by ${source}`, times } });
  }
  b.report({ kind: "stop_requested", source, times: 1 });
  if (phase.kind === "replacing") {
    reportHandoffFailed(b, phase, refusal("stopping", "supervisor is stopping"));
  }
  const isPreparing = (phase.kind === "replacing" && phase.step.kind === "preflight") ||
    (phase.kind === "joining" && phase.step.kind === "preflight") ||
    (phase.kind === "standing_by" && standbyPreflightAttempt(phase.check) !== undefined) ||
    (phase.kind === "starting" && (phase.step.kind === "preflight" || phase.step.kind === "diagnosing"));
  if (isPreparing) b.addEffects({ kind: "cancel_preflight", attempt: b.state.attempts });
  const { child, newest } = envoysToStop(phase);
  // A successor that has been LIVE may have accepted connections.
  const live = b.settings.onStop !== "end" && "step" in phase && "liveAs" in phase.step ? phase.step.liveAs : undefined;
  if (live !== undefined) abortSuccessor(b, live);
  enterStopping(b, {
    kind: "stopping",
    exitCode: 0,
    reason: `stopped by ${source}`,
    times: 1,
    child: live === undefined ? child : undefined,
    newest,
    step: { kind: "ending_child" },
  });
}

const QUIT_SOURCE = "/quitquitquit or a signal to Envoy";

/** Whether an Envoy's exit status may mean that it was asked to quit, and the service is to stop with it then. */
export function isQuit(b: StepBuilder, exit: Exit): boolean {
  return b.settings.onQuit === "stop" && isCleanExit(exit);
}

/**
 * Stops the service with exit code 0, because someone asked Envoy itself to quit. That is not a crash, so `on_crash`
 * does not apply. Nothing is drained, as with a plain Envoy.
 *
 * @param remaining The starting child and the serving epoch, if they have not exited.
 */
export function stopAfterEnvoyQuit(b: StepBuilder, remaining: Pick<Stopping, "child" | "newest"> = NO_ENVOYS): void {
  const { phase } = b.state;
  b.report({ kind: "stop_requested", source: QUIT_SOURCE, times: 1 });
  abandonColdRestart(b, phase, "stopping");
  if (phase.kind === "replacing") {
    if (phase.step.kind === "preflight") b.addEffects({ kind: "cancel_preflight", attempt: phase.step.attempt });
    reportHandoffFailed(b, phase, refusal("stopping", "Envoy was asked to quit"));
  }
  const reason = `stopped by ${QUIT_SOURCE}`;
  enterStopping(b, { kind: "stopping", exitCode: 0, reason, times: 0, ...remaining, step: { kind: "ending_child" } });
}

/** Enters the `stopping` phase. A starting child is killed first. */
export function enterStopping(b: StepBuilder, stopping: Stopping): void {
  if (stopping.after === undefined) {
    dropQueuedChange(b, refusal("stopping", "supervisor is stopping, no new epoch is started"));
  }
  b.setPhase(stopping);
  if (stopping.child !== undefined) killChild(b, stopping.child);
  else continueShutdownWithoutStartingChild(b, stopping);
}

function continueShutdownWithoutStartingChild(b: StepBuilder, phase: Stopping): void {
  // Only the first stop signal and a cold restart drain. A crash, a quit and a repeated signal do not.
  const shouldDrain = phase.times === 1 || phase.after !== undefined;
  const { newest } = phase;
  if (!shouldDrain) return terminateAllEnvoys(b, phase);
  if (!b.settings.crossPod || newest === undefined) return beginShutdownDrain(b, phase);
  b.setPhase({ ...phase, step: { kind: "awaiting_successor", sinceMs: b.nowMs, reportedWaitMs: 0 } });
  pollPeersAndScheduleNextPoll(b, newest);
}

function onRepeatedStop(b: StepBuilder, phase: Stopping, source: string): void {
  const times = phase.times + 1;
  b.report({ kind: "stop_requested", source, times });
  const again = { ...phase, times };
  b.setPhase(again);
  switch (phase.step.kind) {
    case "pre_drain":
    case "draining": {
      const connections = phase.step.kind === "draining" ? phase.step.last?.active : undefined;
      const epoch = phase.newest?.number;
      if (epoch !== undefined) b.report({ kind: "drain_ended", epoch, connections, why: "second_signal" });
      return terminateAllEnvoys(b, again);
    }
    case "awaiting_draining_epochs":
      return times > 1 ? limitDrainsForStop(b, 0) : undefined;
    case "awaiting_successor":
      return terminateAllEnvoys(b, again);
    case "verifying":
      return;
    case "ending_child":
      if (phase.child !== undefined) killChild(b, phase.child);
      return;
    case "terminating":
      limitDrainsForStop(b, 0);
      return killServingEpoch(b, phase);
  }
}

function killServingEpoch(b: StepBuilder, { newest }: Stopping): void {
  if (newest !== undefined) terminateEnvoy(b, newest, "newest", "SIGKILL", KILL_AFTER_MS);
}

function beginShutdownDrain(b: StepBuilder, phase: Stopping): void {
  const { newest } = phase;
  if (newest === undefined) {
    limitDrainsForStop(b, phase.after === undefined ? drainTimeAtStopMs(b) : 0);
    return exitOrRestartOnceEnvoysAreGone(b, phase);
  }
  const { attempt, number: epoch, admin } = newest;
  if (b.settings.preDrainDelayMs > 0 && phase.step.kind !== "pre_drain") {
    b.setPhase({ ...phase, step: { kind: "pre_drain" } });
    b.addEffects({ kind: "drain", attempt, admin, form: "fail_health" });
    b.setTimer("pre_drain", b.settings.preDrainDelayMs);
    return b.report({ kind: "drain_began", epoch, timeoutMs: b.settings.preDrainDelayMs, form: "fail_health" });
  }
  if (b.settings.onStop === "end" && phase.after === undefined) return terminateAllEnvoys(b, phase);
  b.setPhase({ ...phase, step: { kind: "draining", last: undefined, quietPolls: 0 } });
  b.addEffects({ kind: "drain", attempt, admin, form: "listeners" });
  const timeoutMs = drainTimeoutMs(b, newest);
  b.setTimer("drain", timeoutMs);
  limitDrainsForStop(b, timeoutMs);
  b.setTimer("connections", CONNECTIONS_POLL_MS);
  b.report({ kind: "drain_began", epoch, timeoutMs, form: "listeners" });
}

function terminateAllEnvoys(b: StepBuilder, phase: Stopping): void {
  limitDrainsForStop(b, 0);
  terminateServingEpoch(b, phase);
}

function terminateServingEpoch(b: StepBuilder, phase: Stopping): void {
  const { newest } = phase;
  if (newest === undefined) return exitOrRestartOnceEnvoysAreGone(b, phase);
  if (b.settings.crossPod && phase.step.kind !== "verifying") return beginFinalPeerCheck(b, phase, newest);
  b.setPhase({ ...phase, step: { kind: "terminating" } });
  terminateEnvoy(b, newest, "newest", "SIGTERM", KILL_AFTER_MS);
}

function exitOrRestartOnceEnvoysAreGone(b: StepBuilder, phase: Stopping): void {
  b.setPhase({ ...phase, ...NO_ENVOYS, step: { kind: "awaiting_draining_epochs" } });
  if (b.state.draining.some((entry) => mustExitBeforeStop(b.state, entry))) return;
  b.set({ stopDrainsAtMs: undefined });
  if (phase.after === "stand_by") {
    // Go on standby instead of exiting. This container starts Envoy again if the pod's other container fails to start
    // its own.
    return b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs, gapSinceMs: b.nowMs });
  }
  if (phase.after !== undefined) return startEpochZeroAfterDrain(b, phase.after);
  markServiceEnded(b, phase.exitCode, phase.reason);
}

/** Completes a shutdown that was only waiting for draining epochs, if they have exited. */
export function continueShutdownOnceDrained(b: StepBuilder): void {
  const { phase } = b.state;
  if (phase.kind !== "stopping" || phase.step.kind !== "awaiting_draining_epochs") return;
  exitOrRestartOnceEnvoysAreGone(b, phase);
}

function finishShutdownDrain(
  b: StepBuilder,
  phase: Stopping,
  why: "quiet" | "time_over",
  last: Connections | undefined,
): void {
  const { newest, after } = phase;
  if (newest !== undefined) b.report({ kind: "drain_ended", epoch: newest.number, connections: last?.active, why });
  // Nothing serves during a cold restart, so it does not wait for older epochs.
  if (after === undefined) terminateServingEpoch(b, phase);
  else terminateAllEnvoys(b, phase);
}

/** Handles an event during a shutdown. */
export function handleEventDuringShutdown(b: StepBuilder, phase: Stopping, event: Event): void {
  switch (event.kind) {
    case "child_exited":
      return onChildExited(b, phase, event.attempt, event.exit);
    case "peers_observed":
      return onPeersObserved(b, phase, event.sentAtMs, event.observation);
    case "handoff_lock":
      if (phase.step.kind !== "verifying" || event.attempt !== phase.newest?.attempt) return;
      b.setPhase({ ...phase, step: { kind: "verifying", lockedAtMs: b.nowMs } });
      return pollPeers(b, phase);
    case "segment_repaired":
      return b.setPhase({ ...phase, isRepairing: false });
    case "connections":
      if (event.attempt === phase.newest?.attempt) endDrainEarlyIfIdle(b, phase, event.connections);
      return;
    case "drain_result":
      if (event.attempt === phase.newest?.attempt && !event.ok) {
        b.report({ kind: "drain_request_failed", epoch: phase.newest.number, detail: event.detail });
      }
      return;
    case "timer":
      return onTimer(b, phase, event.name);
    default:
      return;
  }
}

function onTimer(b: StepBuilder, phase: Stopping, name: TimerName): void {
  const { step } = phase;
  if (name === "observe_peers") return pollPeers(b, phase);
  if (name === "pre_drain" && step.kind === "pre_drain") return beginShutdownDrain(b, phase);
  if (name === "drain" && step.kind === "draining") return finishShutdownDrain(b, phase, "time_over", step.last);
  if (name === "connections" && step.kind === "draining" && phase.newest !== undefined) {
    return b.addEffects({ kind: "query_connections", attempt: phase.newest.attempt, admin: phase.newest.admin });
  }
  if (name !== "kill") return;
  if (step.kind === "ending_child" && phase.child !== undefined) killChild(b, phase.child);
  else if (step.kind === "terminating") killServingEpoch(b, phase);
}

/**
 * Checks for a peer's successor during a cross-pod shutdown. Hands over to one that has attached, and waits for one
 * that is about to start.
 */
function onPeersObserved(b: StepBuilder, phase: Stopping, sentAtMs: number, seen: PeerObservation): void {
  const { newest, step, reason, times, child } = phase;
  if (newest === undefined || child !== undefined || step.kind === "terminating") return;
  if (hasPeerSuccessor(newest, seen)) {
    abandonColdRestart(b, phase, "superseded");
    const stop = phase.after === undefined ? { reason, times } : undefined;
    const hasClosedListeners = step.kind !== "awaiting_successor";
    return b.requestPhase({ kind: "hand_over", epoch: newest, stop, hasClosedListeners });
  }
  if (step.kind === "verifying") {
    if (step.lockedAtMs !== undefined && sentAtMs >= step.lockedAtMs) terminateServingEpoch(b, phase);
    return;
  }
  if (step.kind !== "awaiting_successor" || sentAtMs < step.sinceMs) return;
  const timeoutMs = takeoverWaitMs(b, phase, seen);
  if (b.nowMs - step.sinceMs >= timeoutMs) return beginShutdownDrain(b, phase);
  if (seen.handoffUnderWay !== true) b.setTimer("observe_peers", STANDBY_POLL_MS);
  if (timeoutMs <= step.reportedWaitMs) return;
  b.report({ kind: "successor_awaited", epoch: newest.number, timeoutMs });
  b.setPhase({ ...phase, step: { ...step, reportedWaitMs: timeoutMs } });
}

/** Returns how long a shutdown keeps serving for a peer to take over, given what is known about the peers now. */
function takeoverWaitMs(b: StepBuilder, phase: Stopping, seen: PeerObservation): number {
  const { slot, replacementWaitMs, liveTimeoutMs } = b.settings;
  const limitMs = successorWaitTimeoutMs(b);
  if (seen.handoffUnderWay === true) return limitMs;
  if (!isAwaitingTakeover({ phase })) return 0;
  // The pod's standby container reads in owner.json that this one is stopping, and takes over unless it stops too.
  if (slot !== undefined) return SLOT_TAKEOVER_WAIT_MS;
  if (!isReplaceablePod(b.settings)) return 0;
  // The announcement of a pod that was deleted before its supervisor started stays behind, so it has to expire.
  const isAnnounced = (seen.announcementAgeMs ?? Infinity) < liveTimeoutMs;
  // A pod cannot know why it is deleted, so it always gives the old pod or a replacement a short time to appear.
  return isAnnounced ? limitMs : Math.min(replacementWaitMs, limitMs);
}

/**
 * Checks for a peer's successor one last time under handoff.lock, so that none can attach between the check and
 * SIGTERM. A peer that holds the lock has had its chance to attach, so the wait for the lock is short.
 */
function beginFinalPeerCheck(b: StepBuilder, phase: Stopping, { attempt }: Epoch): void {
  b.setPhase({ ...phase, step: { kind: "verifying", lockedAtMs: undefined } });
  b.addEffects({ kind: "take_handoff_lock", attempt, waitMs: VERIFY_LOCK_MS });
}

function pollPeers(b: StepBuilder, { newest }: Stopping): void {
  if (b.settings.crossPod && newest !== undefined) pollPeersAndScheduleNextPoll(b, newest);
}

/** Continues as an ordinary shutdown after the peer's successor that it waited for has disappeared. */
export function resumeShutdown(
  b: StepBuilder,
  stop: Pick<Stopping, "reason" | "times" | "newest">,
): void {
  enterStopping(b, { kind: "stopping", exitCode: 0, child: undefined, ...stop, step: { kind: "ending_child" } });
}

/**
 * Ends the drain early after several polls with no active and no new connections. Clients that reconnect for every
 * request show up only in the total, or as sockets that have just been closed.
 */
function endDrainEarlyIfIdle(b: StepBuilder, phase: Stopping, connections: Connections | undefined): void {
  const { step } = phase;
  if (step.kind !== "draining") return;
  const isSteady = (step.last === undefined || step.last.total === connections?.total) &&
    !connections?.hasJustClosedOne;
  // An unknown count does not count as idle. The drain timeout limits the wait.
  const quietPolls = connections?.active === 0 && isSteady ? step.quietPolls + 1 : 0;
  if (quietPolls >= QUIET_POLLS) return finishShutdownDrain(b, phase, "quiet", connections);
  b.setTimer("connections", CONNECTIONS_POLL_MS);
  b.setPhase({ ...phase, step: { kind: "draining", last: connections, quietPolls } });
}

function onChildExited(b: StepBuilder, phase: Stopping, attempt: number, exit: Exit): void {
  if (attempt === phase.child?.attempt) {
    b.report(buildEpochExitedFact(b, phase.child, exit, "child"));
    // Clear the INITIALIZING flag that the child may have left, or a peer's Envoy on this base id could not start.
    b.addEffects({ kind: "repair_segment", attempt });
    const rest = { ...phase, child: undefined, isRepairing: true };
    b.setPhase(rest);
    return continueShutdownWithoutStartingChild(b, rest);
  }
  if (attempt !== phase.newest?.attempt) return;
  b.report(buildEpochExitedFact(b, phase.newest, exit, "newest"));
  // The epoch exited during the drain of a cold restart, before epochd signalled it. Do not start the new one.
  if (phase.after !== undefined && phase.step.kind !== "terminating" && isQuit(b, exit)) return stopAfterEnvoyQuit(b);
  const rest = { ...phase, newest: undefined };
  b.setPhase(rest);
  if (phase.child === undefined) continueShutdownWithoutStartingChild(b, rest);
}
