/**
 * The `joining` phase of a cross-pod start: acquire handoff.lock, look for a peer's Envoy, run the preflight, repair
 * the shared memory, then start a successor or epoch 0.
 *
 * @module
 */

import type { Event, Inventory } from "../model/event.ts";
import { pacedDelayMs } from "../model/pacing.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { digestOfSnapshot, type Plan } from "../model/epoch.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Joining } from "../model/peer_phases.ts";
import type { StartGoal } from "../model/envoys.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import {
  CONTROL_PLANE_POLL_MS,
  INVENTORY_POLL_MS,
  LOCK_YIELD_MS,
  OBSERVATION_MAX_AGE_MS,
  PEER_POLL_FAST_MS,
  PEER_POLL_MS,
  PREDECESSOR_SEARCH_MS,
} from "../model/timing.ts";
import { beginEpochStart } from "../lifecycle/recovery.ts";
import { abandonColdRestart } from "../lifecycle/cold_restart.ts";
import { decideJoin, hasFreshHeartbeat } from "./join_decision.ts";
import { reportSegmentRepair } from "../envoys/termination.ts";
import { beginFirstStart } from "../lifecycle/starting.ts";
import { markServiceEnded } from "../lifecycle/shutdown.ts";
import { failTakeoverAndReturnToStandby } from "../coordination/takeover.ts";
import { findPeerRejections, rejectionRefusal } from "../envoys/rejections.ts";
import { acceptingEpochs, isServingPeerStopping } from "../envoys/running.ts";
import { learnRolledBackBootstrap } from "../probation/hand_back.ts";
import { type Inputs, toInputs } from "../model/inputs.ts";
import { buildPreflightPassedFact } from "../envoys/initialising.ts";
import { chooseFallback, choosePlanForStart } from "../desired/start.ts";
import { onPreflightPassed } from "../probation/rollback.ts";

type StepOf<K extends Joining["step"]["kind"]> = Extract<Joining["step"], { kind: K }>;

/** What a join is for: restarting a dead epoch, taking over from the pod's other Envoy container, or neither. */
export type JoinPurpose = Partial<Pick<Joining, "restartGoal" | "takeover" | "gapSinceMs" | "rejectedSinceMs">>;

/**
 * Enters the `joining` phase and requests handoff.lock. In a pod with two Envoy containers, a running Envoy is
 * succeeded only if `takeover` is given.
 */
export function beginJoining(
  b: StepBuilder,
  tries: number,
  { restartGoal, takeover, gapSinceMs, rejectedSinceMs }: JoinPurpose = {},
): void {
  const attempt = b.allocateAttemptId();
  b.setPhase({
    kind: "joining",
    attempt,
    sinceMs: b.nowMs,
    tries,
    hasReportedWait: false,
    newestEpoch: undefined,
    restartGoal,
    takeover,
    gapSinceMs,
    rejectedSinceMs,
    adopted: undefined,
    step: { kind: "locking" },
  });
  b.addEffects({ kind: "take_handoff_lock", attempt, waitMs: b.settings.liveTimeoutMs });
}

/** Handles an event while this supervisor looks for a peer's epoch. */
export function handleJoining(b: StepBuilder, phase: Joining, event: Event): void {
  const { step, attempt, tries, takeover, rejectedSinceMs } = phase;
  if ("attempt" in event && event.attempt !== attempt) return;
  const seen = event.kind === "peers_observed" && event.sentAtMs >= phase.sinceMs ? event.observation : undefined;
  const isPollDue = event.kind === "timer" && event.name === "observe_peers";
  switch (step.kind) {
    case "locking":
      if (event.kind === "handoff_lock") onLockResult(b, phase, event.taken, event.problem);
      return;
    case "looking":
      if (seen !== undefined) decideStartFromFirstPeerPoll(b, phase, seen);
      return;
    case "preflight":
      return onPreflightResult(b, phase, step, event);
    case "deciding":
      if (isPollDue) pollPeersAgain(b, step.plan);
      if (seen !== undefined) joinPeerEpochOrWait(b, phase, step, seen);
      return;
    case "awaiting_control_plane":
      if (event.kind === "timer" && event.name === "control_plane_poll") queryPeerControlPlane(b, attempt, step);
      if (event.kind === "inventory") onPeerInventory(b, phase, step, event.inventory);
      return;
    case "repairing":
      if (event.kind !== "segment_repaired") return;
      if (event.outcome.kind !== "clean") reportSegmentRepair(b, event.outcome);
      return beginEpochStart(b, step.goal);
    case "giving_way":
      if (isPollDue) beginJoining(b, tries, { takeover, rejectedSinceMs });
      return;
    case "standing_back":
      if (isPollDue) b.addEffects({ kind: "observe_peers", probeLock: false });
      if (seen === undefined) return;
      if (isReplacedByLivePod(seen)) return b.setTimer("observe_peers", PEER_POLL_MS);
      return beginJoining(b, tries, { takeover });
  }
}

function onPreflightResult(b: StepBuilder, phase: Joining, step: StepOf<"preflight">, event: Event): void {
  const tookMs = b.nowMs - step.beganAtMs;
  if (event.kind === "preflight_refused") {
    const { refusal: why } = event;
    b.report({ kind: "preflight_refused", refusal: why, tookMs });
    // A roll must stall on a bad plan, but a pod that is being deleted stops serving in any case.
    const mayFallBack = phase.takeover === undefined && isServingPeerStopping(step.seen);
    const fallback = mayFallBack ? chooseFallback(b, step.plan, why) : undefined;
    if (fallback !== undefined) return adoptSettingsAndPreflight(b, phase, step.seen, fallback);
    return failJoin(b, phase, 3, `${why.name}: ${why.detail}`, why);
  }
  if (event.kind !== "preflight_passed") return;
  const { plan } = event;
  b.report(buildPreflightPassedFact(event, tookMs));
  onPreflightPassed(b, step.plan, event);
  const next = { kind: "deciding", plan, controlPlane: "unasked" } as const;
  const now: Joining = { ...phase, sinceMs: b.nowMs, step: next };
  b.setPhase(now);
  // Reuse the observation if the preflight was fast. We hold the lock, so nothing can have started since.
  const isFresh = tookMs < OBSERVATION_MAX_AGE_MS && decideJoin(step.seen)?.by === "admin";
  return isFresh ? joinPeerEpochOrWait(b, now, next, step.seen) : pollPeersAgain(b, plan);
}

/** Fails the join. A standby container that was taking over returns to standby; any other supervisor exits. */
function failJoin(b: StepBuilder, { takeover }: Joining, exitCode: 3 | 4, reason: string, why?: Refusal): void {
  if (takeover === undefined) return markServiceEnded(b, exitCode, reason);
  b.set({ refusals: b.state.refusals + 1 });
  failTakeoverAndReturnToStandby(b, takeover, why ?? refusal("handoff_elsewhere", reason));
}

function pollPeersAgain(b: StepBuilder, { admin }: Plan): void {
  b.addEffects({ kind: "observe_peers", admin, queryOwnerAdmin: true, probeLock: false });
}

function onLockResult(b: StepBuilder, phase: Joining, taken: boolean, problem: string | undefined): void {
  if (problem !== undefined) return failJoin(b, phase, 3, problem);
  const waitedMs = b.nowMs - phase.sinceMs;
  if (!taken) {
    if (waitedMs >= 2 * b.settings.liveTimeoutMs) {
      return failJoin(b, phase, 4, `another supervisor has held handoff.lock for ${Math.round(waitedMs / 1000)} s`);
    }
    b.report({ kind: "handoff_lock_awaited", waitedMs });
    return b.addEffects({ kind: "take_handoff_lock", attempt: phase.attempt, waitMs: b.settings.liveTimeoutMs });
  }
  b.setPhase({ ...phase, sinceMs: b.nowMs, step: { kind: "looking" } });
  b.addEffects({ kind: "observe_peers", queryOwnerAdmin: true, probeLock: false });
}

/**
 * Handles the first observation under the lock. Starts normally if no Envoy is running, and otherwise prepares to join
 * it.
 */
function decideStartFromFirstPeerPoll(b: StepBuilder, phase: Joining, seen: PeerObservation): void {
  const { restartGoal, takeover } = phase;
  if (restartGoal === undefined) learnRolledBackBootstrap(b, seen);
  if (seen.otherBase !== undefined) {
    const { baseId, pod } = seen.otherBase;
    const todo = "a different base id needs its own state directory, or a rollout that deletes the old pod first";
    return markServiceEnded(
      b,
      3,
      `the state directory belongs to base id ${baseId}, on which an Envoy of ${pod} is running: ${todo}`,
    );
  }
  const { resumedEpoch } = b.state;
  const isServed = acceptingEpochs(seen).length > 0;
  // A third pod has taken over from the stopping one first.
  if (resumedEpoch !== undefined && isServed && !isServingPeerStopping(seen)) {
    return b.requestPhase({ kind: "supersede", epoch: resumedEpoch });
  }
  // Skip this check for a pod's two containers (slots), because they take over from each other repeatedly on request.
  if (b.settings.slot === undefined && isReplacedByLivePod(seen)) {
    b.report({ kind: "successor_left_alone", epoch: seen.owner?.epoch ?? 0, pod: seen.owner?.pod ?? "unknown" });
    b.setPhase({ ...phase, step: { kind: "standing_back" } });
    return b.setTimer("observe_peers", PEER_POLL_MS);
  }
  const [newest] = seen.epochs;
  if (newest === undefined) {
    if (restartGoal === undefined) return startWithoutPeer(b, phase, seen);
    // The peer's epoch that we had joined has exited too, so start without a parent.
    return beginEpochStart(
      b,
      restartGoal.peerEpoch === undefined
        ? restartGoal
        : { ...restartGoal, cause: "crash", number: 0, peerEpoch: undefined },
    );
  }
  if (restartGoal !== undefined && !isServed && restartGoal.cold === undefined) {
    const number = Math.max(restartGoal.number, newest.number + 1);
    return repairSharedMemoryThenStart(b, phase, { ...restartGoal, cause: "join", number, peerEpoch: newest.number });
  }
  abandonColdRestart(b, phase, "superseded");
  // The pod's other container started Envoy first, so this one goes on standby.
  if (b.settings.slot !== undefined && takeover === undefined && isServed) {
    return b.requestPhase({ kind: "stand_by", mayStartAtMs: b.nowMs });
  }
  const plan = takeover?.handoff.plan ?? choosePlanForStart(b, findServedBootstrap(b, seen));
  adoptSettingsAndPreflight(b, { ...phase, restartGoal: undefined }, seen, plan);
}

/**
 * Whether a pod that took over from this one is serving and stays. This container must not succeed it: that would
 * restore the old bootstrap and stall the rollout.
 */
function isReplacedByLivePod(seen: PeerObservation): boolean {
  return seen.hasSucceededUs === true && acceptingEpochs(seen).length > 0 && hasFreshHeartbeat(seen) &&
    !isServingPeerStopping(seen);
}

/**
 * Starts epoch 0 and drops any settings adopted from a peer. In a pod with two Envoy containers, it uses the bootstrap
 * that served last.
 */
function startWithoutPeer(b: StepBuilder, { takeover, gapSinceMs }: Joining, { owner }: PeerObservation): void {
  b.addEffects({ kind: "adopt" });
  const snapshot = b.settings.slot && (takeover?.handBack?.snapshot ?? owner?.slot?.fallback ?? owner?.slot?.bootstrap);
  beginFirstStart(b, { takeover, gapSinceMs, bootstrap: snapshot && digestOfSnapshot(snapshot) });
}

/** Adopts the peer's concurrency, which must be equal in all epochs, and requests the preflight. */
function adoptSettingsAndPreflight(b: StepBuilder, phase: Joining, seen: PeerObservation, plan: Inputs): void {
  const { identity } = seen;
  const owner = seen.sameBoot === true ? seen.owner : undefined;
  const concurrency = identity?.concurrency ?? owner?.concurrency;
  if (concurrency !== undefined) b.addEffects({ kind: "adopt", concurrency });
  const { attempt } = phase;
  b.setPhase({ ...phase, adopted: concurrency, step: { kind: "preflight", plan, beganAtMs: b.nowMs, seen } });
  const { hotRestartVersion } = identity ?? {};
  // Trust the configuration fingerprint in owner.json only if the admin endpoint confirms that this epoch is serving.
  const proven = decideJoin(seen)?.by === "admin" && owner?.epoch === identity?.epoch ? owner?.proof : undefined;
  const force = phase.takeover?.handoff.force || undefined;
  const served = findServedBootstrap(b, seen);
  const replaces = served === undefined ? b.state.start?.lastGood : { ...toInputs(plan), bootstrap: served };
  const request = { plan, depth: "full", joining: true, force, hotRestartVersion, proven, replaces } as const;
  b.addEffects({ kind: "preflight", attempt, ...request });
}

/** Returns the bootstrap that has served here before, if this start is to continue with that instead of the file. */
function findServedBootstrap({ state: { resumedEpoch }, settings }: StepBuilder, { owner }: PeerObservation) {
  // The file may still hold the change that is being rolled back, because kubelet updates it with a delay.
  if (resumedEpoch !== undefined) return resumedEpoch.plan.bootstrap;
  const other = settings.slot && owner?.slot;
  return other && digestOfSnapshot(other.fallback ?? other.bootstrap);
}

function joinPeerEpochOrWait(b: StepBuilder, phase: Joining, step: StepOf<"deciding">, seen: PeerObservation): void {
  const decision = decideJoin(seen);
  const { tries } = phase;
  const { plan } = step;
  if (decision === undefined) return startWithoutPeer(b, phase, seen);
  const { epoch, by } = decision;
  if (epoch < (phase.newestEpoch ?? 0)) {
    b.setPhase({ ...phase, step: { kind: "giving_way" } });
    return b.setTimer("observe_peers", LOCK_YIELD_MS);
  }
  const timeoutMs = decision.mustWait ? predecessorSearchTimeoutMs(b, seen) : 0;
  // The control plane is checked after this wait, so do not start the wait again.
  const hasWaited = phase.hasReportedWait && step.controlPlane === "there";
  if ((!hasWaited && b.nowMs - phase.sinceMs < timeoutMs) || mustWaitForRoomToDrain(b, phase, seen)) {
    const epochs = seen.epochs.map(({ number }) => number);
    const reported = { epochs, timeoutMs: decision.mustWait ? timeoutMs : b.settings.drainTimeMs };
    if (!phase.hasReportedWait) b.report({ kind: "predecessor_search_began", ...reported });
    b.setPhase({ ...phase, hasReportedWait: true, newestEpoch: epoch });
    return b.setTimer("observe_peers", PEER_POLL_FAST_MS);
  }
  const hasNewConcurrency = seen.identity?.concurrency !== undefined && seen.identity.concurrency !== phase.adopted;
  // Repeat the preflight with the peer's concurrency. Without owner.json, its admin address was unknown until the
  // bootstrap was read.
  if (hasNewConcurrency) return adoptSettingsAndPreflight(b, phase, seen, toInputs(plan));
  const owner = seen.sameBoot === true ? seen.owner : undefined;
  const isPeerStopping = isServingPeerStopping(seen);
  // Without a record, the peer's epoch is known to be static, or was not started by epochd.
  const published = owner?.epoch === epoch ? owner.xds : undefined;
  // Do not delay the join by querying a silent admin endpoint: that Envoy may be hung.
  const needsXdsCheck = by === "admin"
    ? published !== undefined || owner?.epoch !== epoch
    : (published?.rejections.length ?? 0) > 0;
  const admin = seen.epochs[0]?.admin ?? owner?.admin ?? plan.admin;
  // A rollback does not wait for the epoch that it replaces, whose xDS problems may be the very reason for it.
  const isAutomaticRollback = phase.takeover?.handBack?.source === "probation";
  if (step.controlPlane === "unasked" && needsXdsCheck && !isAutomaticRollback) {
    const nextStep = {
      kind: "awaiting_control_plane",
      plan,
      admin,
      epoch,
      published,
      isPeerStopping,
      sinceMs: b.nowMs,
      hasReportedWait: false,
    } as const;
    b.setPhase({ ...phase, step: nextStep });
    return queryPeerControlPlane(b, phase.attempt, nextStep);
  }
  b.report({ kind: "predecessor_found", epoch, by, pod: seen.owner?.pod });
  const { gapSinceMs, takeover } = phase;
  // What only a stopping peer has is lost anyway.
  const isForced = takeover?.handoff.force === true || takeover?.isPeerStopping === true || isPeerStopping;
  const predecessor = acceptingEpochs(seen).length > 0 ? { admin, isForced } : undefined;
  const goal = { number: epoch + 1, plan, peerEpoch: epoch, predecessor, gapSinceMs, tries, takeover };
  const isOnlyRemainingPod = isPeerStopping && seen.epochs.every(({ number, isOwn }) => number === epoch || isOwn);
  repairSharedMemoryThenStart(b, phase, { ...goal, cause: "join", isOnlyRemainingPod });
}

/** Whether this start would terminate a draining epoch before its `drain_time`. It never waits if nothing serves. */
function mustWaitForRoomToDrain({ settings }: StepBuilder, { takeover }: Joining, seen: PeerObservation): boolean {
  const isUrgent = takeover?.isPeerStopping || takeover?.handoff.force || takeover?.handBack !== undefined;
  if (isUrgent || isServingPeerStopping(seen) || acceptingEpochs(seen).length === 0) return false;
  const draining = seen.epochs.filter(({ drainingForMs }) => drainingForMs !== undefined);
  return draining.some(({ drainingForMs = 0, sharesUdp }, index) =>
    (sharesUdp || index >= settings.maxDrainingEpochs - 1) && drainingForMs < settings.drainTimeMs
  );
}

function queryPeerControlPlane(b: StepBuilder, attempt: number, { admin }: StepOf<"awaiting_control_plane">): void {
  b.addEffects({ kind: "query_inventory", attempt, admin });
}

/** Applies the checks of a handoff to the peer's epoch: it must have no rejected xDS update, and a control plane. */
function onPeerInventory(
  b: StepBuilder,
  phase: Joining,
  step: StepOf<"awaiting_control_plane">,
  inventory: Inventory | undefined,
): void {
  const { takeover } = phase;
  const isForced = takeover?.handoff.force === true;
  const rejections = isForced || step.isPeerStopping
    ? []
    : findPeerRejections(inventory?.subscriptions, step.published);
  if (rejections.length === 0) {
    return continueJoinIfPeerHasControlPlane(b, phase, step, isForced || inventory?.controlPlaneConnected !== false);
  }
  if (takeover !== undefined) {
    const why = rejectionRefusal(step.epoch, rejections, "`epochd takeover --force`");
    return failJoin(b, phase, 4, why.detail, why);
  }
  const why = rejectionRefusal(
    step.epoch,
    rejections,
    "`epochd restart --force` on the supervisor of that epoch, or stop that Envoy",
  );
  const { rejectedSinceMs = b.nowMs } = phase;
  const timeoutMs = b.settings.controlPlaneWaitMs;
  if (b.nowMs - rejectedSinceMs >= timeoutMs) return failJoin(b, phase, 4, `${why.name}: ${why.detail}`);
  if (phase.rejectedSinceMs === undefined) b.report({ kind: "join_deferred", refusal: why, timeoutMs });
  b.setPhase({ ...phase, rejectedSinceMs, step: { kind: "giving_way" } });
  b.setTimer("observe_peers", INVENTORY_POLL_MS);
}

/**
 * Waits until the peer's epoch is connected to its control plane. Otherwise the successor would become LIVE without
 * clusters.
 */
function continueJoinIfPeerHasControlPlane(
  b: StepBuilder,
  phase: Joining,
  step: StepOf<"awaiting_control_plane">,
  isConnected: boolean,
): void {
  if (isConnected) {
    const { plan } = step;
    // The last observation may be out of date after the wait.
    b.setPhase({ ...phase, sinceMs: b.nowMs, step: { kind: "deciding", plan, controlPlane: "there" } });
    return pollPeersAgain(b, plan);
  }
  const timeoutMs = b.settings.controlPlaneWaitMs;
  if (b.nowMs - step.sinceMs >= timeoutMs) {
    const who = `epoch ${step.epoch} of another supervisor`;
    const why = refusal(
      "control_plane_unreachable",
      `${who} has been disconnected from its control plane for ${timeoutMs / 1000} s`,
    );
    return failJoin(b, phase, 4, `${why.name}: ${why.detail}`, why);
  }
  if (!step.hasReportedWait) {
    b.report({ kind: "control_plane_awaited", epoch: step.epoch, timeoutMs });
    b.setPhase({ ...phase, step: { ...step, hasReportedWait: true } });
  }
  b.setTimer("control_plane_poll", pacedDelayMs(b.state.queryCosts.inventory, CONTROL_PLANE_POLL_MS));
}

function predecessorSearchTimeoutMs(b: StepBuilder, seen: PeerObservation): number {
  const { identity } = seen;
  // An Envoy that epochd did not start would terminate its own parent as soon as it gets a successor.
  if (acceptingEpochs(seen).length > 1) return b.settings.parentShutdownTimeMs;
  // An Envoy that is still starting belongs to a supervisor that does not use handoff.lock.
  const starts = identity?.state === "INITIALIZING" || identity?.state === "PRE_INITIALIZING";
  return starts ? b.settings.liveTimeoutMs : PREDECESSOR_SEARCH_MS;
}

/**
 * Clears an INITIALIZING flag that a killed peer's child may have left, which would make our child exit. This is safe
 * because we hold the lock and no other Envoy is starting.
 */
function repairSharedMemoryThenStart(b: StepBuilder, phase: Joining, goal: StartGoal): void {
  b.setPhase({ ...phase, step: { kind: "repairing", goal } });
  b.addEffects({ kind: "repair_segment", attempt: phase.attempt });
}
