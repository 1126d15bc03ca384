/**
 * The `replacing` phase: a handoff from its preflight until the commit. failure.ts handles failures.
 *
 * @module
 */

import type { Epoch, Exit } from "../model/epoch.ts";
import type { Event, Inventory } from "../model/event.ts";
import { pacedDelayMs } from "../model/pacing.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Replacing } from "../model/state.ts";
import { CONTROL_PLANE_POLL_MS, POLL_FAST_FOR_MS } from "../model/timing.ts";
import { abortSuccessor, describeCutsOfNextHandoff, trackDrainingEpoch } from "../drain/draining.ts";
import { buildEpochExitedFact, killChild, reportSegmentRepair } from "../envoys/termination.ts";
import { enterServingAtLive } from "../lifecycle/enter_serving.ts";
import { recordResourcesAndCheckIfXdsRejectionsCleared } from "../envoys/listener_health.ts";
import { lastKnownResources, queryResourcesBeforeHandoff, subscriptionsAboutToTimeOut } from "../envoys/inventory.ts";
import { continueWithoutParent, onServingEpochDied, type PendingCleanup } from "../lifecycle/recovery.ts";
import { failBeforeSpawn, finishFailedHandoff, killSuccessor, repairAfterFailedSuccessor } from "./failure.ts";
import { isQuit, stopAfterEnvoyQuit } from "../lifecycle/shutdown.ts";
import { continueWithPlan, lockAndSpawnSuccessor, spawnSuccessor } from "./begin.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import { pollPeersAndScheduleNextPoll } from "../coordination/coordination.ts";
import { beginColdRestartDrain } from "../lifecycle/cold_restart.ts";
import { buildChildDiedRefusal, buildPreflightPassedFact, trackChildProgress } from "../envoys/initialising.ts";
import { refusal } from "../model/refusal.ts";
import { isAdminSilent, pollHealth, recordAdminResponse, recordStall } from "../envoys/health.ts";
import { reportHandoffFailed } from "../lifecycle/handoff_outcome.ts";
import { probationMsAfter, wouldRollBackCrash } from "../probation/probation.ts";
import { baselineTraffic } from "../probation/sampling.ts";
import { hasPeerSuccessor } from "../envoys/running.ts";
import { rejectionRefusal } from "../envoys/rejections.ts";
import { displacedBy } from "../desired/requests.ts";
import { isSamePlan } from "../model/inputs.ts";
import { listQueuedRequests, requeueRequests } from "../desired/queue.ts";
import { onPreflightPassed } from "../probation/rollback.ts";

type StepOf<K extends Replacing["step"]["kind"]> = Extract<Replacing["step"], { kind: K }>;

/** Handles an event while a handoff is in progress. */
export function handleEventDuringHandoff(b: StepBuilder, phase: Replacing, event: Event): void {
  if (event.kind === "child_exited") return onChildExited(b, phase, event.attempt, event.exit);
  if (event.kind === "timer" && event.name === "watchdog") return pollHealth(b, phase.from);
  if (event.kind === "timer" && event.name === "observe_peers") return pollPeersAndScheduleNextPoll(b, phase.from);
  if (event.kind === "peers_observed" && isPreemptedByPeer(phase, event.observation)) {
    return abandonHandoffForPeer(b, phase);
  }
  if (event.kind === "inventory" && event.attempt === phase.from.attempt && event.inventory !== undefined) {
    recordResourcesAndCheckIfXdsRejectionsCleared(b, phase.from, event.inventory);
  }
  const step = phase.step;
  if (event.kind === "identity" && event.attempt === phase.from.attempt) {
    return recordAdminResponse(b, phase.from, event.response);
  }
  if (event.kind === "vitals" && event.attempt === phase.from.attempt) {
    return recordStall(b, phase.from, event.stall);
  }
  switch (step.kind) {
    case "preflight":
      return handlePreflightResult(b, phase, step, event);
    case "counting":
      if (event.kind !== "connections" || event.attempt !== phase.from.attempt) return;
      return beginColdRestartDrain(b, phase, step.plan, event.connections);
    case "awaiting_control_plane":
      return handleControlPlaneWait(b, phase, step, event);
    case "freeing_memory":
      // Only a poll tells whether the exit of one epoch has freed enough.
      if (event.kind !== "draining_observed" || event.sentAtMs < step.sinceMs) return;
      return lockAndSpawnSuccessor(b, step.plan, step.before);
    case "locking":
      return handleHandoffLockStep(b, phase, step, event);
    case "initialising":
      return handleEventWhileSuccessorStarts(b, phase, step, event);
    case "ending":
      if (event.kind === "timer" && event.name === "kill") killChild(b, step.child);
      return;
    case "repairing":
      if (event.kind !== "segment_repaired" || event.attempt !== step.attempt) return;
      reportSegmentRepair(b, event.outcome);
      return finishFailedHandoff(b, phase, step.refusal);
  }
}

function handlePreflightResult(
  b: StepBuilder,
  phase: Replacing,
  step: StepOf<"preflight">,
  event: Event,
): void {
  if (event.kind === "preflight_refused" && event.attempt === step.attempt) {
    b.report({ kind: "preflight_refused", refusal: event.refusal, tookMs: b.nowMs - step.beganAtMs });
    return failBeforeSpawn(b, phase, event.refusal);
  }
  if (event.kind !== "preflight_passed" || event.attempt !== step.attempt) return;
  const { plan } = event;
  b.report(buildPreflightPassedFact(event, b.nowMs - step.beganAtMs));
  onPreflightPassed(b, phase.handoff.plan, event);
  const checked = { ...phase, handoff: { ...phase.handoff, plan } };
  if (
    event.unavailable !== undefined && phase.handoff.source === "probation" &&
    isSamePlan(plan, phase.from.plan)
  ) {
    return failBeforeSpawn(b, phase, refusal("binary_missing", event.unavailable));
  }
  continueWithPlan(b, checked, step.attempt, plan);
}

/**
 * Delays the spawn until the serving epoch is connected to its control plane. Otherwise the successor would become LIVE
 * without clusters and respond with 503 while its predecessor drains.
 */
function handleControlPlaneWait(
  b: StepBuilder,
  phase: Replacing,
  step: StepOf<"awaiting_control_plane">,
  event: Event,
): void {
  if (event.kind === "segment_repaired" && event.attempt === step.attempt && step.isRepairing) {
    reportSegmentRepair(b, event.outcome);
    // Even if the repair has failed again, the flag may be clear. The successor's start shows that.
    return continueWithPlan(b, phase, step.attempt, step.plan, false);
  }
  if (step.isRepairing) return;
  if (event.kind === "timer" && event.name === "control_plane_poll") return queryResourcesBeforeHandoff(b, phase.from);
  if (event.kind === "timer" && event.name === "control_plane_deadline") {
    const seconds = b.settings.controlPlaneWaitMs / 1000;
    return failBeforeSpawn(
      b,
      phase,
      refusal(
        "control_plane_unreachable",
        `epoch ${phase.from.number} has been disconnected from its control plane for ${seconds} s`,
      ),
    );
  }
  if (event.kind !== "inventory" || event.attempt !== phase.from.attempt) return;
  // A periodic poll that was sent before this handoff began is neither fresh nor thorough.
  if (event.sentAtMs < phase.handoff.beganAtMs) return;
  const known = lastKnownResources(b.state, phase.from);
  if (known !== undefined && known.rejections.length > 0 && !phase.handoff.force) {
    const why = rejectionRefusal(phase.from.number, known.rejections, "`epochd restart --force`");
    return failBeforeSpawn(b, phase, why);
  }
  // If the query failed although the admin endpoint works, the state of the control plane is unknown. Query again.
  const isUnknown = event.inventory === undefined && known?.last.subscriptions !== undefined &&
    !isAdminSilent(b.state, phase.from);
  const isDisconnected = isUnknown || event.inventory?.controlPlaneConnected === false;
  if (!isDisconnected || phase.handoff.force) return lockAndSpawnSuccessor(b, step.plan, known?.last);
  if (listQueuedRequests(b.state).some(({ force }) => force)) {
    // Fail now, so that the queued forced handoff does not wait for this one.
    const detail = `epoch ${phase.from.number} is disconnected from its control plane, a forced handoff follows`;
    return failBeforeSpawn(b, phase, refusal("control_plane_unreachable", detail));
  }
  if (!step.hasReportedWait) {
    b.report({ kind: "control_plane_awaited", epoch: phase.from.number, timeoutMs: b.settings.controlPlaneWaitMs });
    b.setTimer("control_plane_deadline", b.settings.controlPlaneWaitMs);
    b.setPhase({ ...phase, step: { ...step, hasReportedWait: true } });
  }
  b.setTimer("control_plane_poll", pacedDelayMs(b.state.queryCosts.inventory, CONTROL_PLANE_POLL_MS));
}

/**
 * Handles the cross-pod steps before a spawn: acquire handoff.lock, verify that no peer has already started a
 * successor, and repair the shared memory.
 */
function handleHandoffLockStep(b: StepBuilder, phase: Replacing, step: StepOf<"locking">, event: Event): void {
  if (event.kind === "handoff_lock" && event.attempt === step.attempt) {
    if (!event.taken) {
      const reason = event.problem ?? "another supervisor holds handoff.lock";
      return failBeforeSpawn(b, phase, refusal("handoff_elsewhere", reason));
    }
    b.setPhase({ ...phase, step: { ...step, lockedAtMs: b.nowMs } });
    return b.addEffects({ kind: "observe_peers", probeLock: false });
  }
  const { isRepairing, lockedAtMs } = step;
  if (isRepairing) {
    if (event.kind !== "segment_repaired" || event.attempt !== step.attempt) return;
    if (event.outcome.kind !== "clean") reportSegmentRepair(b, event.outcome);
    return spawnSuccessor(b, phase, step);
  }
  if (event.kind !== "peers_observed" || lockedAtMs === undefined || event.sentAtMs < lockedAtMs) return;
  // A peer may have been killed while its child was starting. The INITIALIZING flag left by that child would make ours
  // exit.
  b.setPhase({ ...phase, step: { ...step, isRepairing: true } });
  b.addEffects({ kind: "repair_segment", attempt: step.attempt });
}

/** Whether a peer has started a successor of the serving epoch before this supervisor spawned its own. */
function isPreemptedByPeer({ from, step }: Replacing, seen: PeerObservation): boolean {
  return !("child" in step) && step.kind !== "repairing" && hasPeerSuccessor(from, seen);
}

/** Abandons this handoff in favour of a peer's. The peer reads the same files, so its successor applies the change. */
function abandonHandoffForPeer(b: StepBuilder, phase: Replacing): void {
  const { from, step } = phase;
  if (step.kind === "preflight") b.addEffects({ kind: "cancel_preflight", attempt: step.attempt });
  reportHandoffFailed(
    b,
    phase,
    refusal("superseded", `another supervisor started epoch ${from.number + 1} first`),
  );
  b.requestPhase({ kind: "hand_over", epoch: from, stop: undefined });
}

function handleEventWhileSuccessorStarts(
  b: StepBuilder,
  phase: Replacing,
  step: StepOf<"initialising">,
  event: Event,
): void {
  const { child } = step;
  if (event.kind === "inventory") {
    if (event.attempt === child.attempt && event.inventory !== undefined) {
      killSuccessorIfXdsFetchIsAboutToTimeOut(b, phase, step, event.inventory);
    }
    return;
  }
  if (event.kind === "timer" && event.name === "poll") querySlowSuccessor(b, phase, step);
  const outcome = trackChildProgress(b, step, event, phase.handoff.isCancelled && displacedBy("rollback"));
  switch (outcome.kind) {
    case "nothing":
      return;
    case "going":
      return b.setPhase({ ...phase, step: { ...outcome.seen, before: step.before } });
    case "live":
      return onSuccessorLive(b, phase, outcome.epoch, step.before);
    case "aborted":
      abortSuccessor(b, outcome.epoch);
      return repairAfterFailedSuccessor(b, phase, child, outcome.refusal);
    case "not_spawned":
      return failBeforeSpawn(b, phase, outcome.refusal);
    case "too_late":
      return killSuccessor(b, phase, child, outcome.refusal);
  }
}

/** Queries a slow successor for its xDS subscriptions, since it may be waiting for its control plane. */
function querySlowSuccessor(
  b: StepBuilder,
  { handoff }: Replacing,
  { child, lastResponse, before }: StepOf<"initialising">,
): void {
  const ageMs = b.nowMs - child.spawnedAtMs;
  if (lastResponse === undefined || handoff.force || before?.subscriptions === undefined || ageMs < POLL_FAST_FOR_MS) {
    return;
  }
  b.addEffects({ kind: "query_inventory", attempt: child.attempt, admin: child.admin, ageMs });
}

/**
 * Kills a successor that is about to give up on its control plane. After `initial_fetch_timeout` Envoy would become
 * LIVE without those resources, and fail the requests that it accepts until its check aborts it.
 */
function killSuccessorIfXdsFetchIsAboutToTimeOut(
  b: StepBuilder,
  phase: Replacing,
  { child, before, lastResponse }: StepOf<"initialising">,
  seen: Inventory,
): void {
  const missing = before === undefined || lastResponse?.state === "LIVE"
    ? []
    : subscriptionsAboutToTimeOut(before, seen);
  if (missing.length === 0) return;
  const detail = `epoch ${child.number} got no response from its control plane for ${
    missing.join(", ")
  }, and would soon serve without it`;
  killSuccessor(b, phase, child, refusal("control_plane_silent", detail));
}

/** Makes the committed successor the serving epoch, and its predecessor a draining one. */
function onSuccessorLive(
  b: StepBuilder,
  phase: Replacing,
  epoch: Epoch,
  predecessorResources: Inventory | undefined,
): void {
  const { handoff, from } = phase;
  b.report({
    kind: "handoff_live",
    handoff: handoff.id,
    from: from.number,
    to: epoch.number,
    requests: handoff.requests,
    tookMs: b.nowMs - handoff.beganAtMs,
    probationMs: probationMsAfter(handoff, b.settings),
    cuts: describeCutsOfNextHandoff(b),
  });
  trackDrainingEpoch(b, { number: from.number, process: from, handoff }, epoch);
  const change = { handoff, baseline: baselineTraffic(b, from) };
  enterServingAtLive(b, { epoch, compare: predecessorResources, change });
}

function onChildExited(b: StepBuilder, phase: Replacing, attempt: number, exit: Exit): void {
  const { step } = phase;
  if (attempt === phase.from.attempt) {
    if (isQuit(b, exit)) {
      b.report(buildEpochExitedFact(b, phase.from, exit, "newest"));
      return stopAfterEnvoyQuit(b, { child: pendingSuccessorCleanup(step)?.child, newest: undefined });
    }
    // A rollback outlasts the crash, which may be the very reason for it.
    requeueRequests(b, ({ source }) => source === "rollback");
    const isWanted = phase.handoff.source === "rollback" || !(phase.handoff.isCancelled || wouldRollBackCrash(b));
    if (step.kind === "initialising" && isWanted) {
      return continueWithoutParent(b, phase, step, exit);
    }
    if (step.kind === "preflight") b.addEffects({ kind: "cancel_preflight", attempt: step.attempt });
    if (step.kind === "initialising") killChild(b, step.child);
    const stage = step.kind === "initialising" ? "LIVE" : "started";
    const when = "refusal" in step ? "after its successor had failed" : `before its successor was ${stage}`;
    const reason = refusal("superseded_by_crash", `epoch ${phase.from.number} died ${when}`);
    reportHandoffFailed(b, phase, reason);
    return onServingEpochDied(b, phase.from, exit, pendingSuccessorCleanup(step));
  }
  if ("child" in step && attempt === step.child.attempt) {
    b.report(buildEpochExitedFact(b, step.child, exit, "child"));
    const reason = step.kind === "initialising" ? buildChildDiedRefusal(step, exit) : step.refusal;
    repairAfterFailedSuccessor(b, phase, step.child, reason);
  }
}

/** Returns what still needs cleaning up of this handoff's successor: its process, or a pending shared memory repair. */
function pendingSuccessorCleanup(step: Replacing["step"]): PendingCleanup | undefined {
  if ("child" in step) return { attempt: step.child.attempt, child: step.child };
  const isRepairing = step.kind === "repairing" ||
    ((step.kind === "awaiting_control_plane" || step.kind === "locking") && step.isRepairing);
  return isRepairing ? { attempt: step.attempt, child: undefined } : undefined;
}
