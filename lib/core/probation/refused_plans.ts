/**
 * Remembers plans (binary and bootstrap) that served and were rolled back, so that neither this supervisor nor the next
 * starts them again.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { Refusal, RefusedBootstrap } from "../model/refusal.ts";
import { MAX_REFUSED, type RefusedContent } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { rolledBackBootstraps } from "../gate/gate.ts";
import { revertBinarySymlinksAfterRollback } from "./trial.ts";

/**
 * Records a plan (binary and bootstrap) that failed while serving as refused, and makes `rollbackPlan` the last good
 * one. `reason` is reported if a pushed binary is rolled back with it.
 */
export function blockRolledBackPlan(
  b: StepBuilder,
  failedPlan: Plan,
  refusal: Refusal,
  reason: string,
  rollbackPlan: Plan,
): void {
  const { bootstrapDigest, binaryDigest } = failedPlan;
  const { gate } = b.state;
  const mark = gate?.digest === bootstrapDigest && gate.mark !== undefined ? { mark: gate.mark } : {};
  // Blame the bootstrap only if the binary did not change as well.
  const isBootstrapAtFault = bootstrapDigest !== rollbackPlan.bootstrapDigest &&
    binaryDigest === rollbackPlan.binaryDigest;
  const served: Pick<RefusedContent, "hasServed" | "mark"> = isBootstrapAtFault ? { hasServed: true, ...mark } : {};
  // Allow no retries: this plan has already harmed clients.
  const entry = { refusal, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: b.settings.retryLimit, ...served };
  // If the binary is new and still being watched for an early crash, discard every plan that uses it, whatever the
  // bootstrap.
  const isBad = ({ key, binaryDigest }: Plan) => key === failedPlan.key || binaryDigest === b.state.trial?.binaryDigest;
  const proven = [rollbackPlan, ...b.state.proven.filter((p) => !isBad(p) && p.key !== rollbackPlan.key)].slice(0, 2);
  b.set({ refused: [entry, ...b.state.refused].slice(0, MAX_REFUSED), proven });
  if (served.hasServed) saveRolledBackBootstraps(b, rollbackPlan);
  revertBinarySymlinksAfterRollback(b, reason, failedPlan, rollbackPlan);
}

/** Persists the rolled-back bootstraps, with the plan that the next supervisor should start instead of any of them. */
export function saveRolledBackBootstraps(b: StepBuilder, { bootstrapPath }: Plan): void {
  const good = bootstrapPath.slice(bootstrapPath.lastIndexOf("/") + 1);
  b.addEffects({ kind: "save_rolled_back", refused: rolledBackBootstraps(b.state), good });
}

/** Records the bootstraps that the previous supervisor, or the pod's other Envoy container, rolled back. */
export function onRolledBackBootstrapsLoaded(
  b: StepBuilder,
  rolledBack: readonly RefusedBootstrap[],
  snapshotToStart: string | undefined,
): void {
  const others = b.state.refused.filter(({ hasServed }) => !hasServed);
  const tries = b.settings.retryLimit;
  const refused = rolledBack.map(({ digest: bootstrapDigest, ...told }): RefusedContent => {
    return { ...told, bootstrapDigest, binaryDigest: undefined, atMs: b.nowMs, tries, hasServed: true };
  });
  b.set({
    refused: [...refused, ...others].slice(0, MAX_REFUSED),
    firstSnapshot: snapshotToStart ?? b.state.firstSnapshot,
  });
}

/** Whether a refusal applies to this combination of bootstrap and binary. */
export function isRefusalFor(
  refused: RefusedContent,
  { bootstrapDigest, binaryDigest }: Pick<Plan, "bootstrapDigest" | "binaryDigest">,
): boolean {
  return refused.bootstrapDigest === bootstrapDigest && (refused.binaryDigest ?? binaryDigest) === binaryDigest;
}
