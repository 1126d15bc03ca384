// Owns: living beside another pod's supervisor: heartbeat, looking out for a successor, the handoff lock's release.
// Must not: decide what a successor means for the phase; handing_over.ts does.

import type { StepBuilder } from "../model/step_builder.ts";
import type { Epoch } from "../model/epoch.ts";
import type { OwnerSlot, PeerObservation } from "../model/peer_observation.ts";
import type { Phase, State } from "../model/state.ts";
import { HEARTBEAT_MS, KILL_AFTER_MS, LOOK_MS, overdueAfterMs } from "../model/timing.ts";
import { readyEpoch } from "../status/readiness.ts";
import { relievedEpoch } from "../drain/stand_in.ts";
import { trafficBefore } from "../probation/sampling.ts";

/** The epoch that is told to other pods: only one that serves. */
export function publishedEpoch(phase: Phase): Epoch | undefined {
  switch (phase.kind) {
    case "serving":
      return phase.epoch;
    case "replacing":
      return phase.from;
    case "handing_over":
      return phase.isDeaf ? undefined : phase.epoch;
    case "stopping":
      return phase.step.kind === "awaiting_successor" ? phase.newest : undefined;
    default:
      return undefined;
  }
}

/** Called after every step where the base id is shared. */
export function keepPeersInformed(b: StepBuilder, before: State): void {
  if (!b.settings.crossPod) return;
  const { phase } = b.state;
  const isAsked = asksForEnd(phase);
  if (isAsked !== asksForEnd(before.phase)) b.do({ kind: "ask_for_end", isAsked });
  const was = publishedEpoch(before.phase);
  const is = publishedEpoch(phase);
  const wasReady = readyEpoch(before) !== undefined;
  const isNews = is?.attempt !== was?.attempt || (readyEpoch(b.state) !== undefined) !== wasReady ||
    relievedEpoch(before) !== relievedEpoch(b.state) ||
    before.envoys.peerEpoch?.isAsked !== b.state.envoys.peerEpoch?.isAsked ||
    (b.settings.slot !== undefined && isSlotNews(before, b.state));
  if (is !== undefined && isNews) publish(b);
  // A trigger that has waited makes it `replacing` in the step of its LIVE.
  const looks = phase.kind === "serving" || phase.kind === "replacing";
  if (is !== undefined && was === undefined && looks) b.timer("observe_peers", LOOK_MS);
  if (is === undefined && was !== undefined) b.stopTimer("heartbeat");
  // A wish for it that is over must not be granted later.
  if (!needsLock(phase) && (b.state.handoffLock || needsLock(before.phase))) {
    b.set({ handoffLock: false });
    b.do({ kind: "release_handoff_lock" });
  }
}

/** Tells the other pods who serves here, and goes on telling. */
export function publish(b: StepBuilder): void {
  const epoch = publishedEpoch(b.state.phase);
  if (epoch === undefined) return;
  const ready = readyEpoch(b.state) !== undefined;
  const { number, version, plan: { admin, proof } } = epoch;
  const told = proof === undefined ? {} : { proof };
  const standsInFor = relievedEpoch(b.state);
  const isAsked = b.state.envoys.peerEpoch?.isAsked;
  const relief = standsInFor === undefined ? {} : { standsInFor, ...(isAsked && { endsNow: isAsked }) };
  const isPredecessorOverdue = number > 0 && b.nowMs - epoch.liveAtMs >= overdueAfterMs(b.settings, epoch.plan);
  const slot = slotOf(b, epoch);
  b.do({
    kind: "publish",
    epoch: number,
    ready,
    admin,
    envoyVersion: version,
    ...told,
    ...relief,
    ...(isPredecessorOverdue && { isPredecessorOverdue }),
    ...(slot && { slot }),
  });
  b.timer("heartbeat", HEARTBEAT_MS);
}

function slotOf(b: StepBuilder, epoch: Epoch): OwnerSlot | undefined {
  const { settings: { slot }, state } = b;
  const { plan } = epoch;
  if (slot === undefined) return undefined;
  const bootstrap = plan.bootstrapPath.slice(plan.bootstrapPath.lastIndexOf("/") + 1);
  const { settled } = state.slotWish;
  const traffic = trafficBefore(b, epoch);
  return {
    name: slot.name,
    bootstrap,
    ...(settled && { settled }),
    ...(leaves(state) && { leaves: true }),
    ...(traffic && { traffic }),
  };
}

function isSlotNews(before: State, now: State): boolean {
  return before.slotWish.settled !== now.slotWish.settled || leaves(before) !== leaves(now);
}

/** Told to stop, and waits whether another supervisor takes over. A drained restart is to serve here again. */
export function leaves({ phase }: Pick<State, "phase">): boolean {
  return phase.kind === "stopping" && phase.after === undefined && phase.step.kind === "awaiting_successor";
}

/** As long as this holds, the other slot ends its Envoy, and starts none. */
function asksForEnd(phase: Phase): boolean {
  switch (phase.kind) {
    case "standing_by":
      return phase.drained?.plan !== undefined;
    case "joining":
      return phase.takeover?.handoff.drained === true;
    case "starting":
      return phase.goal.takeover?.handoff.drained === true;
    default:
      return false;
  }
}

/** Looks for a successor of another pod, and goes on looking. `ask`: admin as well, which costs Envoy more than all the rest. */
export function observePeers(b: StepBuilder, newest: Epoch, ask: "ask" | "sockets" = "sockets"): void {
  const mayMakeWay = b.settings.slot !== undefined && b.state.phase.kind === "serving";
  const question = { probeLock: true, ...(mayMakeWay && { probeTakeover: true }) };
  b.do({ kind: "observe_peers", ...(ask === "ask" ? { admin: newest.plan.admin } : {}), ...question });
  b.timer("observe_peers", LOOK_MS);
}

/** From before a spawn until LIVE, or until the dead child is reaped and the flag it left is cleared. */
function needsLock(phase: Phase): boolean {
  switch (phase.kind) {
    case "joining":
      return phase.step.kind !== "giving_way" && phase.step.kind !== "standing_back";
    case "starting":
      return true;
    case "replacing":
      return !["preflight", "counting", "awaiting_control_plane"].includes(phase.step.kind);
    case "handing_over":
      return phase.mending !== undefined;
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

/** A parent socket of the next number, where none of this supervisor's own can have it. */
export function hasPeerSuccessor(state: State, epoch: Epoch, seen: PeerObservation): boolean {
  const slot = (epoch.number + 1) % 3;
  const ownInSlot = state.envoys.thirdGenerations.some(({ epoch: { number } }) => number % 3 === slot);
  // Started, and its socket not there yet.
  const comes = seen.launches?.unfinished !== undefined && seen.launches.unfinished.epoch % 3 === slot;
  return !ownInSlot && (seen.slots.includes(slot) || comes);
}

/**
 * As long as a start may take, and not so long that kubelet would cut what follows: the drain of an epoch that stays alone, or the
 * parent shutdown time of one whose successor comes at the last moment.
 */
export function successorBoundMs(b: StepBuilder): number {
  const { liveTimeoutMs, gracePeriodMs, drainTimeMs, parentShutdownTimeMs } = b.settings;
  if (gracePeriodMs === 0) return liveTimeoutMs;
  const restMs = gracePeriodMs - Math.max(drainTimeMs, parentShutdownTimeMs) - KILL_AFTER_MS;
  return Math.max(0, Math.min(liveTimeoutMs, restMs));
}
