/**
 * Decides what newer changes do to the handoff in progress: a rollback cancels it, a restart for the same edit joins it,
 * and a newer edit replaces a successor that is slow to start.
 *
 * @module
 */

import type { InitialisingChild, Replacing } from "../model/state.ts";
import { REPLACE_SUCCESSOR_AFTER_MS } from "../model/timing.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { displacedBy, joinHandoff } from "../desired/requests.ts";
import { failBeforeSpawn, killSuccessor } from "./failure.ts";
import {
  failRequests,
  listQueuedRequests,
  listRequestsInHandoff,
  requeueRequests,
  updateQueuedChange,
} from "../desired/queue.ts";
import { listUnappliedInputs } from "../desired/plans.ts";
import { probationMsAfter } from "../probation/probation.ts";
import { refusal } from "../model/refusal.ts";

/** Cancels, joins or replaces the handoff in progress. Only a rollback affects another rollback or a cold restart. */
export function overtakeHandoff(b: StepBuilder): void {
  const { phase, queued } = b.state;
  if (phase.kind !== "replacing" || "refusal" in phase.step) return;
  const { handoff, step } = phase;
  if (handoff.isCancelled) return endCancelledHandoff(b, phase);
  const hasProbation = probationMsAfter(handoff, b.settings) !== undefined;
  if (queued === undefined || handoff.cold || !hasProbation || step.kind === "preflight") return;
  const plan = "child" in step ? step.child.plan : step.plan;
  // Replacing a replacement would let a stream of edits starve a successor that is only slow.
  if (joinHandoff(b, phase, plan) || step.kind !== "initialising" || !isSlow(b, step) || handoff.isReplacement) return;
  const hasNewerFiles = listQueuedRequests(b.state).some(({ referencedFiles = plan.referencedFiles }) =>
    referencedFiles !== plan.referencedFiles
  );
  if (listUnappliedInputs(b).length === 0 && !hasNewerFiles) return;
  if (queued.sources.includes("push")) failRequests(b, listRequestsInHandoff(b.state), displacedBy("push"));
  // They follow the edit, unless they have options.
  else requeueRequests(b, () => true);
  updateQueuedChange(b, { isReplacement: true });
  const why = `epoch ${step.child.number} was still initialising when a newer edit arrived`;
  killSuccessor(b, b.state.phase as Replacing, step.child, refusal("superseded", why));
}

/** A successor that may become LIVE at any moment is not killed, because it would take connections along. */
function endCancelledHandoff(b: StepBuilder, phase: Replacing): void {
  const { step } = phase;
  const reason = displacedBy("rollback");
  if (step.kind === "initialising" && isSlow(b, step)) return killSuccessor(b, phase, step.child, reason);
  if ("child" in step || ("isRepairing" in step && step.isRepairing)) return;
  if (step.kind === "preflight") b.addEffects({ kind: "cancel_preflight", attempt: step.attempt });
  failBeforeSpawn(b, phase, reason);
}

function isSlow({ nowMs }: StepBuilder, { lastResponse, child }: InitialisingChild): boolean {
  return lastResponse?.state !== "LIVE" && nowMs - child.spawnedAtMs >= REPLACE_SUCCESSOR_AFTER_MS;
}
