/**
 * Recognises late events from an Envoy or a request that is no longer tracked, such as the result of a cancelled
 * preflight.
 *
 * @module
 */

import { standbyPreflightAttempt } from "../model/peer_phases.ts";
import type { Event } from "../model/event.ts";
import type { Phase, State } from "../model/state.ts";
import { runningEnvoys } from "./running.ts";

/** Returns the attempt ids that are still in use, by running Envoys or by pending requests. */
export function activeAttemptIds(state: State): readonly number[] {
  const living = runningEnvoys(state).map(([{ attempt }]) => attempt);
  return [...living, ...pendingRequestAttemptIds(state.phase)];
}

/** Returns the attempt ids of pending preflights, lock requests and repairs, which have no Envoy process. */
function pendingRequestAttemptIds(phase: Phase): readonly number[] {
  switch (phase.kind) {
    case "joining":
      return [phase.attempt];
    case "starting":
    case "replacing":
      return "attempt" in phase.step ? [phase.step.attempt] : [];
    case "standing_by":
      return [standbyPreflightAttempt(phase.check)].filter((attempt) => attempt !== undefined);
    case "idle":
    case "serving":
    case "pausing":
    case "stopping":
    case "handing_over":
    case "superseded":
    case "ended":
      return [];
  }
}

/**
 * Whether an event is still relevant. Late events from an Envoy or a request that is no longer tracked are ignored.
 */
export function isEventStillRelevant(state: State, event: Event): boolean {
  if (!("attempt" in event)) return true;
  // A shutdown requests the shared memory repair when it reaps the child, so the result arrives when the child's
  // attempt id is no longer tracked.
  if (event.kind === "segment_repaired" && state.phase.kind === "stopping") return true;
  // A granted lock must be recorded even if it is no longer needed, so that it gets released.
  if (event.kind === "handoff_lock") return true;
  return activeAttemptIds(state).includes(event.attempt);
}
