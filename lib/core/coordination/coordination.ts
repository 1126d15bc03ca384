/**
 * Coordinates with peers (other supervisors on the same base id) in cross-pod mode: publishes the heartbeat and
 * owner.json, polls for a peer's successor, and releases handoff.lock.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import { type Epoch, snapshotName } from "../model/epoch.ts";
import type { OwnerSlot } from "../model/peer_observation.ts";
import type { Phase, State } from "../model/state.ts";
import { HEARTBEAT_MS, KILL_AFTER_MS, PEER_POLL_MS } from "../model/timing.ts";
import { readyEpoch } from "../status/readiness.ts";
import { buildRollbackFieldsForOwnerFile } from "../probation/hand_back.ts";
import { baselineTraffic } from "../probation/sampling.ts";
import { lastKnownResources } from "../envoys/inventory.ts";
import { buildRejectionRecord } from "../envoys/rejections.ts";
import type { RejectionRecord } from "../model/xds.ts";
import { rollbackPlan } from "../desired/plans.ts";

/** Returns the epoch to publish to peers. An epoch is published only while it serves. */
function epochToPublish(phase: Phase): Epoch | undefined {
  switch (phase.kind) {
    case "serving":
      return phase.epoch;
    case "replacing":
      return phase.from;
    case "handing_over":
      return phase.hasClosedListeners ? undefined : phase.epoch;
    case "stopping":
      return phase.step.kind === "awaiting_successor" ? phase.newest : undefined;
    default:
      return undefined;
  }
}

/**
 * In cross-pod mode, updates the files that peers read if the state differs from `before`, and releases handoff.lock if
 * the phase no longer needs it.
 */
export function publishChangesToPeers(b: StepBuilder, before: State): void {
  if (!b.settings.crossPod) return;
  const { phase } = b.state;
  const isRequested = needsOtherContainerToStopEnvoy(phase);
  if (isRequested !== needsOtherContainerToStopEnvoy(before.phase)) {
    b.addEffects({ kind: "request_slot_stop", isRequested });
  }
  const was = epochToPublish(before.phase);
  const is = epochToPublish(phase);
  const wasReady = readyEpoch(before) !== undefined;
  const hasChanged = is?.attempt !== was?.attempt || (readyEpoch(b.state) !== undefined) !== wasReady ||
    isAwaitingTakeover(before) !== isAwaitingTakeover(b.state) ||
    (b.settings.slot !== undefined && hasOwnerFileSlotEntryChanged(before, b.state));
  if (is !== undefined && hasChanged) publishEpochToPeers(b);
  // Poll for peers in the `replacing` phase too: a queued trigger can start a handoff in the same step in which the
  // epoch became LIVE.
  const pollsPeers = phase.kind === "serving" || phase.kind === "replacing";
  if (is !== undefined && was === undefined && pollsPeers) b.setTimer("observe_peers", PEER_POLL_MS);
  if (is === undefined && was !== undefined) b.stopTimer("heartbeat");
  // Release handoff.lock even if it was only requested and not yet granted, so that a late grant does not leave it
  // held.
  if (!needsHandoffLock(phase) && (b.state.handoffLock || needsHandoffLock(before.phase))) {
    b.set({ handoffLock: false });
    b.addEffects({ kind: "release_handoff_lock" });
  }
}

/** Writes the heartbeat and owner.json for the serving epoch, and schedules the next heartbeat. */
export function publishEpochToPeers(b: StepBuilder): void {
  const epoch = epochToPublish(b.state.phase);
  if (epoch === undefined) return;
  const ready = readyEpoch(b.state) !== undefined;
  const { number, version, plan: { admin, proof } } = epoch;
  const slot = buildSlotEntryForOwnerFile(b, epoch);
  b.addEffects({
    kind: "publish",
    epoch: number,
    ready,
    ...(isAwaitingTakeover(b.state) && { isStopping: true }),
    admin,
    envoyVersion: version,
    proof,
    xds: buildXdsEntryForOwnerFile(b.state, epoch),
    slot,
  });
  b.setTimer("heartbeat", HEARTBEAT_MS);
}

function buildXdsEntryForOwnerFile(state: State, epoch: Epoch): RejectionRecord | undefined {
  const known = lastKnownResources(state, epoch);
  const { subscriptions, controlPlaneConnected } = known?.last ?? {};
  if (known !== undefined && subscriptions === undefined && controlPlaneConnected === undefined) return undefined;
  return buildRejectionRecord(subscriptions ?? [], known?.rejections ?? []);
}

function buildSlotEntryForOwnerFile(b: StepBuilder, epoch: Epoch): OwnerSlot | undefined {
  const { settings: { slot }, state } = b;
  const { plan } = epoch;
  if (slot === undefined) return undefined;
  const bootstrap = snapshotName((rollbackPlan(state) ?? plan).bootstrap, b.settings.envoyConfig);
  const { settled } = state.desiredSlot;
  const traffic = baselineTraffic(b, epoch);
  return {
    name: slot,
    bootstrap,
    settled,
    ...buildRollbackFieldsForOwnerFile(state, b.settings),
    traffic,
  };
}

function hasOwnerFileSlotEntryChanged(before: State, after: State): boolean {
  return before.desiredSlot.settled !== after.desiredSlot.settled ||
    before.handBack !== after.handBack ||
    before.overrides !== after.overrides || before.probation?.step.kind !== after.probation?.step.kind;
}

/** Whether the service is shutting down and waiting for a peer to take over. False during a cold restart. */
export function isAwaitingTakeover({ phase }: Pick<State, "phase">): boolean {
  if (phase.kind === "handing_over") return phase.stop !== undefined;
  return phase.kind === "stopping" && phase.after === undefined && phase.step.kind === "awaiting_successor";
}

/** Whether this container (slot) needs the pod's other one to stop its Envoy and not start another. */
function needsOtherContainerToStopEnvoy(phase: Phase): boolean {
  switch (phase.kind) {
    case "standing_by":
      return phase.cold?.plan !== undefined;
    case "joining":
      return phase.takeover?.handoff.cold === true;
    case "starting":
      return phase.goal.takeover?.handoff.cold === true;
    default:
      return false;
  }
}

/**
 * Polls for a peer's successor and schedules the next poll. If `mode` is "admin", it also queries the admin endpoint,
 * which costs Envoy more.
 */
export function pollPeersAndScheduleNextPoll(
  b: StepBuilder,
  newest: Epoch,
  mode: "admin" | "sockets" = "sockets",
): void {
  const mayMakeWay = b.settings.slot !== undefined && b.state.phase.kind === "serving";
  const question = { probeLock: true, ...(mayMakeWay && { probeTakeover: true }) };
  b.addEffects({ kind: "observe_peers", admin: mode === "admin" ? newest.plan.admin : undefined, ...question });
  b.setTimer("observe_peers", PEER_POLL_MS);
}

/**
 * Whether a phase needs handoff.lock: from before a spawn until LIVE, or until a dead child is reaped and the shared
 * memory repaired.
 */
function needsHandoffLock(phase: Phase): boolean {
  switch (phase.kind) {
    case "joining":
      return phase.step.kind !== "giving_way" && phase.step.kind !== "standing_back";
    case "starting":
      return true;
    case "replacing":
      return !["preflight", "counting", "awaiting_control_plane", "freeing_memory"].includes(phase.step.kind);
    case "handing_over":
      return phase.repairStep !== undefined;
    case "stopping":
      return phase.child !== undefined || phase.isRepairing === true ||
        phase.step.kind === "verifying" || phase.step.kind === "terminating";
    case "idle":
    case "pausing":
    case "serving":
    case "superseded":
    case "standing_by":
    case "ended":
      return false;
  }
}

/**
 * Returns how long a shutdown waits for a peer's successor: `live_timeout`, shortened so that the drain that
 * follows still fits into the pod's grace period.
 */
export function successorWaitTimeoutMs(b: StepBuilder): number {
  const { liveTimeoutMs, gracePeriodMs, preDrainDelayMs, drainTimeMs } = b.settings;
  if (gracePeriodMs === 0) return liveTimeoutMs;
  const remainingMs = gracePeriodMs - preDrainDelayMs - drainTimeMs - KILL_AFTER_MS;
  return Math.max(0, Math.min(liveTimeoutMs, remainingMs));
}
