/**
 * Derives from the state which of this supervisor's Envoys are running, and in which role.
 *
 * @module
 */

import type { Child, Epoch } from "../model/epoch.ts";
import type { Role } from "../model/fact.ts";
import type { Phase, ReplaceStep, State, Stopping } from "../model/state.ts";
import type { PeerObservation } from "../model/peer_observation.ts";

/** A running Envoy and its role. */
export type RunningEnvoy = readonly [Child | Epoch, Role];

/** Returns all running Envoys of this supervisor, newest first. */
export function runningEnvoys({ phase, envoys: { predecessor, thirdGenerations } }: State): readonly RunningEnvoy[] {
  const draining = [...(predecessor === undefined ? [] : [predecessor]), ...thirdGenerations];
  return [...envoysInPhase(phase), ...draining.map(({ epoch }) => [epoch, "predecessor"] as const)];
}

/** Returns the serving epoch, or undefined if there is none. */
export function currentServingEpoch(state: State): Epoch | undefined {
  const found = envoysInPhase(state.phase).find(([, role]) => role === "newest")?.[0];
  return found !== undefined && "liveAtMs" in found ? found : undefined;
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

/**
 * Returns the running successor of the draining predecessor. `mayHaveTerminatedParent` is true if it had a reason to
 * send Terminate before the parent shutdown time.
 */
export function successorOfPredecessor(
  phase: Phase,
): { readonly epoch: Child | Epoch; readonly mayHaveTerminatedParent: boolean } | undefined {
  switch (phase.kind) {
    case "serving":
      // The failed successor that took the admin endpoint made this epoch terminate its predecessor.
      return { epoch: phase.epoch, mayHaveTerminatedParent: phase.health.kind === "admin_lost" };
    case "replacing":
      return {
        epoch: phase.from,
        mayHaveTerminatedParent: hasTakenAdmin(phase.step) || phase.health.kind === "admin_lost",
      };
    case "handing_over":
      return { epoch: phase.epoch, mayHaveTerminatedParent: true };
    case "stopping": {
      const { newest: epoch, child, step } = phase;
      return epoch && { epoch, mayHaveTerminatedParent: child !== undefined || step.kind === "terminating" };
    }
    case "starting":
      // A child that has not attached starts without a parent.
      return phase.step.kind === "initialising" && phase.step.lastResponse !== undefined
        ? { epoch: phase.step.child, mayHaveTerminatedParent: false }
        : undefined;
    case "idle":
    case "joining":
    case "pausing":
    case "superseded":
    case "standing_by":
    case "ended":
      return undefined;
  }
}

/**
 * Whether the successor has taken the admin endpoint. At that point the serving epoch also terminates its own
 * predecessor.
 */
function hasTakenAdmin(step: ReplaceStep): boolean {
  return step.kind === "initialising" ? step.lastResponse !== undefined : "tookAdmin" in step && step.tookAdmin;
}

/**
 * Whether a peer has started a successor of `epoch`: the next epoch's hot restart socket exists and is not one of ours.
 */
export function hasPeerSuccessor(state: State, epoch: Epoch, seen: PeerObservation): boolean {
  const socketIndex = (epoch.number + 1) % 3;
  const isOwnSocket = state.envoys.thirdGenerations.some(({ epoch: { number } }) => number % 3 === socketIndex);
  // A successor that was just spawned has not bound its socket yet.
  const isStarting = seen.launches?.unfinished !== undefined && seen.launches.unfinished.epoch % 3 === socketIndex;
  return !isOwnSocket && (seen.socketIndexes.includes(socketIndex) || isStarting);
}
