// Owns: what is remembered of a plan that has served and was bad: it is refused, also by the next supervisor, and what comes in its place is the
// last good one. Must not: start anything.

import type { Plan } from "../model/epoch.ts";
import type { Refusal, RefusedBootstrap } from "../model/refusal.ts";
import { type Refused, REFUSED_KEPT } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { takenBack } from "../gate/taken_back.ts";
import { wentBack } from "./trial.ts";

/** `back`: what comes instead. `why`: for the links of a pushed executable. */
export function refuseServed(b: StepBuilder, bad: Plan, refusal: Refusal, why: string, back: Plan): void {
  const { bootstrapDigest, binaryDigest } = bad;
  const { gate } = b.state;
  const mark = gate?.digest === bootstrapDigest && gate.mark !== undefined ? { mark: gate.mark } : {};
  // Where the executable has changed as well, that may be at fault.
  const isBootstraps = bootstrapDigest !== back.bootstrapDigest && binaryDigest === back.binaryDigest;
  const served: Pick<Refused, "hasServed" | "mark"> = isBootstraps ? { hasServed: true, ...mark } : {};
  // Without a try left: it did run, and its users have paid for it.
  const entry = { refusal, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: b.settings.retryLimit, ...served };
  // With any bootstrap, where it is the executable that was on trial.
  const isBad = ({ key, binaryDigest }: Plan) => key === bad.key || binaryDigest === b.state.trial?.binaryDigest;
  const proven = [back, ...b.state.proven.filter((p) => !isBad(p) && p.key !== back.key)].slice(0, 2);
  b.set({ refused: [entry, ...b.state.refused].slice(0, REFUSED_KEPT), proven });
  if (served.hasServed) keepRefused(b, back);
  wentBack(b, why, bad, back);
}

/** `good`: what the next supervisor starts with where it finds a refused bootstrap. */
export function keepRefused(b: StepBuilder, { bootstrapPath }: Plan): void {
  const good = bootstrapPath.slice(bootstrapPath.lastIndexOf("/") + 1);
  b.do({ kind: "keep_refused", refused: takenBack(b.state), good });
}

/** What the supervisor before this one, or the other slot of the pod, has taken back. */
export function refusedFound(b: StepBuilder, found: readonly RefusedBootstrap[], first: string | undefined): void {
  const others = b.state.refused.filter(({ hasServed }) => !hasServed);
  const tries = b.settings.retryLimit;
  const refused = found.map(({ digest: bootstrapDigest, ...told }): Refused => {
    return { ...told, bootstrapDigest, binaryDigest: undefined, atMs: b.nowMs, tries, hasServed: true };
  });
  b.set({ refused: [...refused, ...others].slice(0, REFUSED_KEPT), first: first ?? b.state.first });
}

/** Whether it was this content that was refused. */
export function isAbout(
  refused: Refused,
  { bootstrapDigest, binaryDigest }: Pick<Plan, "bootstrapDigest" | "binaryDigest">,
): boolean {
  return refused.bootstrapDigest === bootstrapDigest && (refused.binaryDigest ?? binaryDigest) === binaryDigest;
}
