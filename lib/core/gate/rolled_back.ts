import type { RefusedBootstrap } from "../model/refusal.ts";
import type { Refused, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Returns the bootstraps that served on this node and were rolled back, for the gate and the next supervisor. */
export function rolledBackBootstraps({ refused }: State): readonly RefusedBootstrap[] {
  return refused.flatMap(({ hasServed, bootstrapDigest: digest, refusal, mark }) =>
    hasServed && digest !== undefined ? [{ digest, refusal, mark }] : []
  );
}

/** Forgets that a bootstrap was rolled back, so that it may be started again. */
export function forgetRollback(b: StepBuilder, digest: string): void {
  b.set({ refused: b.state.refused.filter((one) => !one.hasServed || one.bootstrapDigest !== digest) });
}

/** Whether the gate may approve this rolled-back bootstrap again, in which case the change stays queued. */
export function canBeApprovedAgain({ gate }: State, { hasServed }: Refused): boolean {
  return hasServed === true && gate?.isByDigest === true;
}
