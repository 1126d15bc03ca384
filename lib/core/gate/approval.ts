/**
 * Holds back a changed bootstrap until the approval file lists it, and retries one that gets a new mark (ADR 23).
 *
 * @module
 */

import { type Approval, type Approvals, findLatestMark, isApprovalOf } from "../model/gate.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { currentServingEpoch, watchedEpoch } from "../envoys/running.ts";
import { liftRollback } from "../probation/last_good.ts";
import { repeatUndecidedProbation } from "../probation/probation.ts";
import { rollbackPlan } from "../probation/rollback.ts";
import { recheckWatchedFiles } from "../triggers/triggers.ts";

/** How many marks are remembered in addition to as many as the file has entries. */
const MAX_REMOVED_MARKS = 100;
const MAX_ENTRIES_SHOWN = 5;

/** Records the approval file's content. A new mark for the serving bootstrap repeats a probation without a result. */
export function onApprovalsRead(b: StepBuilder, approvals: Approvals): void {
  const before = b.state.gate?.seenMarks ?? [];
  const isNew = ({ digestPrefix, mark }: Approval) =>
    mark !== undefined && !before.some((seen) => seen.mark === mark && seen.digestPrefix === digestPrefix);
  const added = approvals.entries.filter(isNew);
  const seenMarks = [...before, ...added].slice(-(approvals.entries.length + MAX_REMOVED_MARKS));
  b.set({ gate: { ...approvals, seenMarks } });
  const epoch = watchedEpoch(b.state);
  if (epoch && added.some((one) => isApprovalOf(one, epoch.plan.bootstrapDigest))) repeatUndecidedProbation(b, epoch);
}

/** Applies a rolled-back bootstrap again once it has a newer mark than at its rollback. */
export function retryIfApprovedAgain(b: StepBuilder): void {
  const { gate, phase, handBack, rolledBack: { bootstrap } } = b.state;
  // The rollback must finish first.
  if (bootstrap === undefined || phase.kind !== "serving" || handBack || rollbackPlan(b.state)) return;
  const mark = findLatestMark(gate, bootstrap.digest);
  if (mark === undefined || mark === bootstrap.mark) return;
  if (!gate?.entries.some((entry) => entry.mark === mark && isApprovalOf(entry, bootstrap.digest))) return;
  liftRollback(b, (subject) => subject === "bootstrap");
  recheckWatchedFiles(b);
}

/** Returns why the bootstrap with this digest may not be applied, or undefined if it may. The serving one always may. */
export function explainMissingApproval({ state, settings }: StepBuilder, digest: string): string | undefined {
  const { gate } = state;
  if (gate === undefined || digest === currentServingEpoch(state)?.plan.bootstrapDigest) return undefined;
  if (gate.entries.some((entry) => isApprovalOf(entry, digest))) return undefined;
  const others = gate.entries.slice(0, MAX_ENTRIES_SHOWN).map(({ digestPrefix }) => digestPrefix.slice(0, 12));
  const detail = gate.problem ?? `${settings.gateApproved} lists ${others.join(", ") || "none"}`;
  return `bootstrap ${digest.slice(0, 12)} is not approved yet; ${detail}`;
}
