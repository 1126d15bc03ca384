import type { Epoch } from "../model/epoch.ts";
import type { FailureStage } from "../model/desired.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Refusal } from "../model/refusal.ts";
import type { Replacing } from "../model/state.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { listIds } from "../desired/queue.ts";
import { onHandoffFailed } from "../desired/reconcile.ts";

/** Reports that the handoff in progress has failed before its commit. */
export function reportHandoffFailed(b: StepBuilder, { handoff, from, step }: Replacing, reason: Refusal): void {
  const hasSuccessor = "child" in step || step.kind === "repairing" || reason.name === "superseded_by_crash";
  const stage = hasSuccessor ? "successor" : step.kind === "preflight" ? "preflight" : "before_spawn";
  reportFailure(b, handoff, from, reason, stage);
}

/** Reports a failed handoff or cold restart to its requests. */
export function reportFailure(
  b: StepBuilder,
  handoff: Handoff,
  from: Epoch,
  reason: Refusal,
  stage: FailureStage,
): void {
  b.report({
    kind: "handoff_failed",
    handoff: handoff.id,
    from: from.number,
    to: handoff.cold ? 0 : from.number + 1,
    requests: listIds(b.state.requests.filter((one) => one.handoff === handoff.id)),
    refusal: reason,
    tookMs: b.nowMs - handoff.beganAtMs,
  });
  onHandoffFailed(b, handoff, reason, stage);
}
