/**
 * Decides when this supervisor holds copies of the static listeners' sockets, on which connections queue between a
 * crash and the next Envoy (docs/design/adr/0028-kept-sockets.md).
 *
 * @module
 */

import type { StartGoal } from "../model/envoys.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Requests or releases the copies if the phase has changed since `before`. */
export function updateKeptSockets(b: StepBuilder, before: State): void {
  const isWanted = mayStartNextEnvoy(b.state);
  if (isWanted !== mayStartNextEnvoy(before)) b.addEffects({ kind: "keep_sockets", isWanted });
}

/** Whether this supervisor may start an Envoy as soon as the serving one dies. Otherwise a copy would only do harm. */
function mayStartNextEnvoy({ phase }: State): boolean {
  switch (phase.kind) {
    case "starting":
    case "pausing":
    case "serving":
    case "replacing":
    case "joining":
      return true;
    case "handing_over":
      return !phase.hasClosedListeners;
    case "superseded":
      return phase.stop === undefined;
    case "standing_by":
      return phase.cold?.plan === undefined;
    case "stopping":
      return phase.step.kind === "awaiting_successor";
    case "idle":
    case "ended":
      return false;
  }
}

/** Returns the goal with the next epoch number instead of 0 if sockets are kept, because epoch 0 never asks for any. */
export function inheritKeptSockets({ keptSocketsOf }: State, goal: StartGoal): StartGoal {
  const mayInherit = goal.number === 0 && goal.cause !== "cold" && !goal.mustBeEpochZero;
  return mayInherit && keptSocketsOf !== undefined ? { ...goal, number: keptSocketsOf + 1 } : goal;
}

/**
 * Returns the goal to try after an Envoy that was to inherit the kept sockets has exited before LIVE, or undefined for
 * any other goal. Only epoch 0 can start if the shared memory is missing, or has another hot restart version.
 */
export function fallBackToEpochZero(goal: StartGoal): StartGoal | undefined {
  const hasInherited = goal.number > 0 && (goal.cause === "crash" || goal.cause === "first");
  return hasInherited ? { ...goal, number: 0, mustBeEpochZero: true } : undefined;
}
