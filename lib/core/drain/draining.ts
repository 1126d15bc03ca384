/**
 * Tracks draining Envoys from their successor's LIVE until they are reaped. A "third generation" is a draining epoch
 * whose successor has a successor of its own; Envoy's protocol terminates it immediately.
 *
 * @module
 */

import { KILL_AFTER_MS, PREDECESSOR_MARGIN_MS, predecessorDrainTimeoutMs } from "../model/timing.ts";
import type { Exit, Plan } from "../model/epoch.ts";
import type { Predecessor } from "../model/envoys.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { schedulePredecessorConnectionCheck } from "./emptying.ts";
import { buildEpochExitedFact, terminateEnvoy } from "../envoys/termination.ts";

/** Records an epoch as the draining predecessor, with a deadline based on its successor's parent shutdown time. */
export function trackDrainingPredecessor(
  b: StepBuilder,
  { epoch, handoff, drainsSinceMs, revivals }: Omit<Predecessor, "overdueAfterMs" | "emptying">,
  successor: Plan,
): void {
  const timeoutMs = predecessorDrainTimeoutMs(b.settings, successor);
  b.setEnvoys({ predecessor: { epoch, handoff, drainsSinceMs, revivals, overdueAfterMs: timeoutMs } });
  b.setTimer("predecessor", timeoutMs);
  schedulePredecessorConnectionCheck(b);
}

/**
 * Moves the draining predecessor to the list of older epochs that are about to exit (`thirdGenerations`), because its
 * successor has been replaced or has exited.
 */
export function demotePredecessorToThirdGeneration(b: StepBuilder): void {
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor === undefined) return;
  b.setEnvoys({ predecessor: undefined, thirdGenerations: [...thirdGenerations, predecessor] });
  b.setTimer("third_generation", Math.max(0, drainDeadlineMs(predecessor) - b.nowMs));
}

/** Removes the predecessor from the state and returns it, for when a peer's Envoy has become its successor. */
export function untrackPredecessor(b: StepBuilder): Predecessor | undefined {
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined) return undefined;
  b.setEnvoys({ predecessor: undefined });
  return predecessor;
}

/**
 * Removes a draining Envoy that has exited and reports its handoff as done. Returns undefined if the Envoy with this
 * attempt id was not draining.
 */
export function reapDrainingEnvoy(
  b: StepBuilder,
  attempt: number,
  exit: Exit,
): "predecessor" | "third_generation" | undefined {
  const { predecessor, thirdGenerations } = b.state.envoys;
  if (predecessor?.epoch.attempt === attempt) {
    b.setEnvoys({ predecessor: undefined });
    reportHandoffDone(b, predecessor, exit);
    return "predecessor";
  }
  const exited = thirdGenerations.find(({ epoch }) => epoch.attempt === attempt);
  if (exited === undefined) return undefined;
  const others = thirdGenerations.filter((one) => one !== exited);
  b.setEnvoys({ thirdGenerations: others });
  reportHandoffDone(b, exited, exit);
  return "third_generation";
}

/** Reports a predecessor's exit and the completion of the handoff that replaced it. */
export function reportHandoffDone(b: StepBuilder, { epoch, handoff, drainsSinceMs }: Predecessor, exit: Exit): void {
  b.report(buildEpochExitedFact(b, epoch, exit, "predecessor"), {
    kind: "handoff_done",
    handoff: handoff.id,
    from: epoch.number,
    to: epoch.number + 1,
    requests: handoff.requests,
    drainedMs: b.nowMs - drainsSinceMs,
  });
}

/**
 * Kills a predecessor that is still running well after the parent shutdown time.
 *
 * Its successor has already sent Terminate, so it is stopped or deadlocked and would block every later handoff
 * (docs/adr/0003).
 */
export function killPredecessorAtDrainDeadline(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined) return;
  killOverduePredecessor(b, predecessor);
  b.setTimer("predecessor", PREDECESSOR_MARGIN_MS);
}

/** Kills the third generations (draining epochs older than the predecessor) that have passed their deadline. */
export function onThirdGenerationOverdue(b: StepBuilder): void {
  const { thirdGenerations } = b.state.envoys;
  for (const one of thirdGenerations) if (drainDeadlineMs(one) <= b.nowMs) killOverduePredecessor(b, one);
  if (thirdGenerations.length > 0) b.setTimer("third_generation", PREDECESSOR_MARGIN_MS);
}

function killOverduePredecessor(
  b: StepBuilder,
  { epoch: { number, attempt }, overdueAfterMs: timeoutMs }: Predecessor,
): void {
  b.report({ kind: "predecessor_overdue", epoch: number, timeoutMs });
  b.addEffects({ kind: "signal", attempt, signal: "SIGKILL" });
}

function drainDeadlineMs({ drainsSinceMs, overdueAfterMs: timeoutMs }: Predecessor): number {
  return drainsSinceMs + timeoutMs;
}

/**
 * Kills all third generations (draining epochs older than the predecessor). Call it only when no other Envoy is
 * running, so that none is attached to them.
 */
export function killThirdGenerations(b: StepBuilder): void {
  for (const { epoch } of b.state.envoys.thirdGenerations) {
    terminateEnvoy(b, epoch, "predecessor", "SIGKILL", KILL_AFTER_MS);
  }
}

/**
 * Sends SIGCONT to the predecessor. A stopped predecessor blocks its successor, which waits for the parent's
 * statistics; otherwise the signal is harmless.
 */
export function sendSigcontToPredecessor(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (predecessor !== undefined) {
    b.addEffects({ kind: "signal", attempt: predecessor.epoch.attempt, signal: "SIGCONT" });
  }
}
