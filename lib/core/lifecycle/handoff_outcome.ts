import type { Refusal } from "../model/refusal.ts";
import type { Replacing } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { revertBinarySymlinksOfFailedRequest } from "../probation/binary_symlinks.ts";

/**
 * Reports that a handoff failed before LIVE, and undoes a binary switch that requested the
 * handoff.
 */
export function reportHandoffFailedAndRevertBinary(b: StepBuilder, phase: Replacing, reason: Refusal): void {
  const { handoff, from } = phase;
  b.report({
    kind: "handoff_failed",
    handoff: handoff.id,
    from: from.number,
    to: handoff.cold ? 0 : from.number + 1,
    requests: handoff.requests,
    refusal: reason,
    tookMs: b.nowMs - handoff.beganAtMs,
  });
  revertBinarySymlinksOfFailedRequest(b, handoff.requests, reason, from.plan);
}
