/**
 * Keeps the last good plan, and the files whose content was rolled back. Both are saved for the next supervisor.
 *
 * @module
 */

import { type Plan, snapshotName } from "../model/epoch.ts";
import type { RolledBackFile, Substitutes, WatchedFile } from "../model/probation.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Makes `plan` the target of the next automatic rollback, and saves it together with the rolled-back files. */
export function setLastGood(b: StepBuilder, plan: Plan): void {
  b.set({ lastGood: plan });
  const binary = { digest: plan.binaryDigest, path: plan.binaryPath };
  b.addEffects({ kind: "save_last_good", snapshot: snapshotName(plan), binary, rolledBack: b.state.rolledBack });
}

/** Returns the plans that have served and may be started again, newest first. */
export function restartablePlans({ probation, lastGood }: State): readonly Plan[] {
  const step = probation?.step;
  const isRolledBack = step?.kind === "rolling_back" || (step?.kind === "ended" && step.rollbackEpoch !== undefined);
  const isNewer = !isRolledBack && lastGood !== undefined && probation?.plan.key !== lastGood.key;
  return [isNewer ? probation?.plan : undefined, lastGood].filter((plan) => plan !== undefined);
}

/** Allows the rolled-back content of the files for which `isLifted` returns true to be applied again. */
export function liftRollback(b: StepBuilder, isLifted: (subject: WatchedFile, file: RolledBackFile) => boolean): void {
  const { lastGood, rolledBack } = b.state;
  const entries = Object.entries(rolledBack) as [WatchedFile, RolledBackFile][];
  const kept = entries.filter(([subject, file]) => !isLifted(subject, file));
  if (kept.length === entries.length) return;
  b.set({ rolledBack: Object.fromEntries(kept) });
  // Without a last good plan this supervisor has not served yet, and saves the record when it does.
  if (lastGood !== undefined) setLastGood(b, lastGood);
}

/** Returns the path of the bootstrap or the binary in the settings. */
export function configuredPath({ envoyConfig, envoyPath }: Settings, subject: WatchedFile): string {
  return subject === "bootstrap" ? envoyConfig : envoyPath;
}

/**
 * Returns what a preflight must use in place of files that still have their rolled-back content.
 *
 * @param good The bootstrap to use. By default, that of the last good plan.
 */
export function substitutesForRolledBackFiles(
  state: State,
  good: Pick<Substitutes, "snapshot"> | undefined = state.lastGood && { snapshot: snapshotName(state.lastGood) },
): Substitutes {
  const { bootstrap } = state.rolledBack;
  const substitutes = good && bootstrap && { snapshot: good.snapshot, insteadOf: { bootstrap: bootstrap.digest } };
  return withLastGoodBinary(state, substitutes);
}

/** Adds the last good binary to `substitutes` for the case that the configured one has its rolled-back content. */
export function withLastGoodBinary({ rolledBack, lastGood }: State, substitutes: Substitutes = {}): Substitutes {
  if (rolledBack.binary === undefined) return substitutes;
  const binary = lastGood ? { digest: lastGood.binaryDigest, path: lastGood.binaryPath } : rolledBack.binary.lastGood;
  return { ...substitutes, binary, insteadOf: { ...substitutes.insteadOf, binary: rolledBack.binary.digest } };
}
