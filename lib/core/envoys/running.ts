/**
 * Derives from the state which of this supervisor's Envoys are running, and in which role.
 *
 * @module
 */

import type { Child, Epoch } from "../model/epoch.ts";
import type { Role } from "../model/fact.ts";
import type { Phase, State, Stopping } from "../model/state.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { ObservedEpoch } from "../model/draining.ts";
import type { DrainingEpoch } from "../model/envoys.ts";

/** A running Envoy and its role. */
export type RunningEnvoy = readonly [Child | Epoch, Role];

/** Returns all running Envoys of this supervisor, newest first. */
export function runningEnvoys({ phase, draining }: State): readonly RunningEnvoy[] {
  return [...envoysInPhase(phase), ...draining.flatMap((one) => listWithRoleIfPresent(one.process, getRole(one)))];
}

/** Returns the role of a draining epoch. */
export function getRole({ isAborted }: DrainingEpoch): Role {
  return isAborted ? "aborted" : "predecessor";
}

/** Returns the draining epochs that have served, newest first. Their numbers are unique. */
export function listPredecessors({ draining }: State): readonly DrainingEpoch[] {
  return draining.filter(({ isAborted }) => !isAborted);
}

/** Whether an epoch that has served under this supervisor is draining. */
export function hasOwnPredecessor(state: State): boolean {
  return listPredecessors(state).some(({ process }) => process !== undefined);
}

/** Whether an Envoy that this supervisor started is draining. */
export function hasOwnDrainingEpoch({ draining }: State): boolean {
  return draining.some(({ process }) => process !== undefined);
}

/** Returns the serving epoch, or undefined if there is none. */
export function currentServingEpoch(state: State): Epoch | undefined {
  const found = envoysInPhase(state.phase).find(([, role]) => role === "newest")?.[0];
  return found !== undefined && "liveAtMs" in found ? found : undefined;
}

/** Returns the serving epoch while its health and traffic are polled, which ends when a shutdown begins. */
export function watchedEpoch({ phase }: State): Epoch | undefined {
  return phase.kind === "serving" ? phase.epoch : phase.kind === "replacing" ? phase.from : undefined;
}

/** Returns the starting and serving Envoys, which are stored in the phase. Draining ones are stored elsewhere. */
function envoysInPhase(phase: Phase): readonly RunningEnvoy[] {
  switch (phase.kind) {
    case "idle":
    case "ended":
    case "joining":
    case "superseded":
    case "standing_by":
    case "pausing":
      return [];
    case "handing_over":
      return [[phase.epoch, "predecessor"]];
    case "serving":
      return [[phase.epoch, "newest"]];
    case "replacing":
      return [...listWithRoleIfPresent(startingChild(phase), "child"), [phase.from, "newest"]];
    case "starting":
      return listWithRoleIfPresent(startingChild(phase), "child");
    case "stopping":
      return [...listWithRoleIfPresent(phase.child, "child"), ...listWithRoleIfPresent(phase.newest, "newest")];
  }
}

function listWithRoleIfPresent(envoy: Child | Epoch | undefined, role: Role): readonly RunningEnvoy[] {
  return envoy === undefined ? [] : [[envoy, role]];
}

/** Returns the child that is starting or being killed, if any. */
function startingChild({ step }: Extract<Phase, { kind: "starting" | "replacing" }>): Child | undefined {
  return "child" in step ? step.child : undefined;
}

/** The starting child and the serving epoch that a shutdown has to terminate. */
export type EnvoysToStop = Pick<Stopping, "child" | "newest">;

/** Neither a starting child nor a serving epoch. */
export const NO_ENVOYS: EnvoysToStop = { child: undefined, newest: undefined };

/** Returns the Envoys that a shutdown beginning now has to terminate, apart from the draining ones. */
export function envoysToStop(phase: Phase): EnvoysToStop {
  switch (phase.kind) {
    case "idle":
    case "joining":
    case "superseded":
    case "standing_by":
    case "ended":
    case "stopping":
    case "pausing":
      return NO_ENVOYS;
    case "handing_over":
      return { ...NO_ENVOYS, newest: phase.epoch };
    case "serving":
      return { ...NO_ENVOYS, newest: phase.epoch };
    case "replacing":
      return { ...NO_ENVOYS, child: startingChild(phase), newest: phase.from };
    case "starting":
      return { ...NO_ENVOYS, child: startingChild(phase) };
  }
}

/** Returns the observed Envoys that are serving or starting, newest first. */
export function acceptingEpochs({ epochs }: PeerObservation): readonly ObservedEpoch[] {
  return epochs.filter(({ drainingForMs }) => drainingForMs === undefined);
}

/** Whether the newest Envoy that accepts connections belongs to a peer that is shutting down. */
export function isServingPeerStopping(seen: PeerObservation): boolean {
  const { owner, isOwnRecord, sameBoot } = seen;
  return owner?.isStopping === true && !isOwnRecord && sameBoot === true &&
    owner.epoch === acceptingEpochs(seen)[0]?.number;
}

/** Whether the handoff to a successor of this epoch has been committed. */
export function isToldToDrain(epoch: Epoch, { epochs }: PeerObservation): boolean {
  return epochs.some(({ number, drainingForMs }) => number === epoch.number && drainingForMs !== undefined);
}

/** Whether a peer has started a successor of `epoch`. Call it only while this supervisor has started none. */
export function hasPeerSuccessor(epoch: Epoch, seen: PeerObservation): boolean {
  return isToldToDrain(epoch, seen) ||
    seen.epochs.some(({ number, isOwn, isForeign }) => number > epoch.number && !isOwn && !isForeign);
}
