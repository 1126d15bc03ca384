/**
 * Remembers plans (binary and bootstrap) that served and were rolled back, so that neither this supervisor nor the next
 * starts them again.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { Refusal, RefusedBootstrap } from "../model/refusal.ts";
import { MAX_REFUSED, type Refused } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { rolledBackBootstraps } from "../gate/gate.ts";
import { onRolledBack } from "./trial.ts";

/**
 * Records a plan (binary and bootstrap) that failed while serving as refused, and makes `rollbackPlan` the last good
 * one. `reason` is reported if a pushed binary is rolled back with it.
 */
export function refuseServedPlan(b: StepBuilder, bad: Plan, refusal: Refusal, why: string, back: Plan): void {
  const { bootstrapDigest, binaryDigest } = bad;
  const { gate } = b.state;
  const mark = gate?.digest === bootstrapDigest && gate.mark !== undefined ? { mark: gate.mark } : {};
  // Blame the bootstrap only if the binary did not change as well.
  const isBootstrapAtFault = bootstrapDigest !== back.bootstrapDigest && binaryDigest === back.binaryDigest;
  const served: Pick<Refused, "hasServed" | "mark"> = isBootstrapAtFault ? { hasServed: true, ...mark } : {};
  // Allow no retries: this plan has already harmed clients.
  const entry = { refusal, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: b.settings.retryLimit, ...served };
  // If the binary is new and still on probation, discard every plan that uses it, whatever the bootstrap.
  const isBad = ({ key, binaryDigest }: Plan) => key === bad.key || binaryDigest === b.state.trial?.binaryDigest;
  const proven = [back, ...b.state.proven.filter((p) => !isBad(p) && p.key !== back.key)].slice(0, 2);
  b.set({ refused: [entry, ...b.state.refused].slice(0, MAX_REFUSED), proven });
  if (served.hasServed) saveRolledBackBootstraps(b, back);
  onRolledBack(b, why, bad, back);
}

/** Persists the rolled-back bootstraps, with the plan that the next supervisor should start instead of any of them. */
export function saveRolledBackBootstraps(b: StepBuilder, { bootstrapPath }: Plan): void {
  const good = bootstrapPath.slice(bootstrapPath.lastIndexOf("/") + 1);
  b.perform({ kind: "save_rolled_back", refused: rolledBackBootstraps(b.state), good });
}

/** Loads the bootstraps that the previous supervisor, or the pod's other slot, rolled back. */
export function onRolledBackBootstrapsLoaded(
  b: StepBuilder,
  found: readonly RefusedBootstrap[],
  first: string | undefined,
): void {
  const others = b.state.refused.filter(({ hasServed }) => !hasServed);
  const tries = b.settings.retryLimit;
  const refused = found.map(({ digest: bootstrapDigest, ...told }): Refused => {
    return { ...told, bootstrapDigest, binaryDigest: undefined, atMs: b.nowMs, tries, hasServed: true };
  });
  b.set({ refused: [...refused, ...others].slice(0, MAX_REFUSED), firstSnapshot: first ?? b.state.firstSnapshot });
}

/** Whether a refusal applies to this combination of bootstrap and binary. */
export function isRefusalFor(
  refused: Refused,
  { bootstrapDigest, binaryDigest }: Pick<Plan, "bootstrapDigest" | "binaryDigest">,
): boolean {
  return refused.bootstrapDigest === bootstrapDigest && (refused.binaryDigest ?? binaryDigest) === binaryDigest;
}
