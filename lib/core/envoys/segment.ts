import type { RepairOutcome } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Reports the result of a shared memory repair. A failed repair is remembered and repeated before the next spawn. */
export function reportSegmentRepair(b: StepBuilder, outcome: RepairOutcome): void {
  b.set({ needsSegmentRepair: outcome.kind === "failed" });
  if (outcome.kind === "failed") b.report({ kind: "segment_repair_failed", detail: outcome.detail });
  else b.report({ kind: "segment_repaired", cleared: outcome.kind === "cleared" });
}
