/**
 * Returns to `serving` after a failed handoff: reaps the successor and repairs the shared memory.
 * The serving epoch is not affected, because nothing reaches it before the commit.
 *
 * @module
 */

import type { Child } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Replacing } from "../model/state.ts";
import { killChild } from "../envoys/termination.ts";
import { enterServing } from "../lifecycle/enter_serving.ts";
import type { Refusal } from "../model/refusal.ts";
import { reportHandoffFailed } from "../lifecycle/handoff_outcome.ts";

/** Fails a handoff whose successor was never spawned. The shared memory needs no repair. */
export function failBeforeSpawn(b: StepBuilder, phase: Replacing, reason: Refusal): void {
  b.set({ refusals: b.state.refusals + 1 });
  finishFailedHandoff(b, phase, reason);
}

/** Kills a successor that has failed. */
export function killSuccessor(b: StepBuilder, phase: Replacing, child: Child, reason: Refusal): void {
  b.setPhase({ ...phase, step: { kind: "ending", child, refusal: reason } });
  killChild(b, child);
}

/**
 * Requests a repair of the shared memory after a failed successor has been reaped or aborted.
 *
 * A child that dies while initialising leaves the INITIALIZING flag set, and every later epoch would exit with
 * "previous envoy process is still initializing" (Envoy 1.38.3 to 1.40.0).
 */
export function repairAfterFailedSuccessor(b: StepBuilder, phase: Replacing, child: Child, reason: Refusal): void {
  const { attempt } = child;
  b.setPhase({ ...phase, step: { kind: "repairing", attempt, refusal: reason } });
  b.addEffects({ kind: "repair_segment", attempt });
}

/** Reports a failed handoff and resumes serving. Any successor must have been reaped or aborted. */
export function finishFailedHandoff(b: StepBuilder, phase: Replacing, reason: Refusal): void {
  reportHandoffFailed(b, phase, reason);
  enterServing(b, { epoch: phase.from });
}
