// Owns: which answers still have an asker. Must not: say what an answer means.

import { checkAttempt } from "../model/peer_phases.ts";
import type { Event } from "../model/event.ts";
import type { Phase, State } from "../model/state.ts";
import { livingEnvoys } from "./running.ts";

/** Attempts that the state still speaks of: of living Envoys, and of questions under way. */
export function awaitedAttempts(state: State): readonly number[] {
  const living = livingEnvoys(state).map(([{ attempt }]) => attempt);
  return [...living, ...asked(state.phase), ...some(state.envoys.standIn?.attempt)];
}

/** Preflights, locks and repairs, which have no process. */
function asked(phase: Phase): readonly number[] {
  switch (phase.kind) {
    case "joining":
      return [phase.attempt];
    case "starting":
    case "replacing":
      return "attempt" in phase.step ? [phase.step.attempt] : [];
    case "stopping":
      return phase.step.kind === "ending_orphans" ? some(phase.step.attempt) : [];
    case "standing_by":
      return some(checkAttempt(phase.check));
    case "idle":
    case "serving":
    case "pausing":
    case "handing_over":
    case "superseded":
    case "ended":
      return [];
  }
}

function some(attempt: number | undefined): readonly number[] {
  return attempt === undefined ? [] : [attempt];
}

/** False for an answer about an epoch or attempt that is over: it is counted and ignored. */
export function isAwaited(state: State, event: Event): boolean {
  if (!("attempt" in event)) return true;
  // A repair outlives the attempt it follows: asked for when the child is reaped, answered after the stop went on.
  if (event.kind === "segment_repaired" && state.phase.kind === "stopping") return true;
  // A lock that was granted is this supervisor's whatever became of the wish: the next step lets it go.
  if (event.kind === "handoff_lock") return true;
  return awaitedAttempts(state).includes(event.attempt);
}
