/**
 * Records the approval file, without which a changed bootstrap is not accepted (ADR 23).
 *
 * @module
 */

import { type Approval, type Approvals, isApprovalOf } from "../model/gate.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { watchedEpoch } from "../envoys/running.ts";
import { repeatUndecidedProbation } from "../probation/probation.ts";

/** How many marks are remembered in addition to as many as the file has entries. */
const MAX_REMOVED_MARKS = 100;

/** Records the approval file's content. A new mark for the serving bootstrap repeats a probation without a result. */
export function onApprovalsRead(b: StepBuilder, approvals: Approvals): void {
  const before = b.state.gate?.seenMarks ?? [];
  const isNew = ({ digestPrefix, mark }: Approval) =>
    mark !== undefined && !before.some((seen) => seen.mark === mark && seen.digestPrefix === digestPrefix);
  const added = approvals.entries.filter(isNew);
  const seenMarks = [...before, ...added].slice(-(approvals.entries.length + MAX_REMOVED_MARKS));
  b.set({ gate: { ...approvals, seenMarks } });
  const epoch = watchedEpoch(b.state);
  if (epoch && added.some((one) => isApprovalOf(one, epoch.plan.bootstrap))) repeatUndecidedProbation(b, epoch);
}
