/**
 * Decides what to do when the serving epoch dies. recovery.ts carries out the decision.
 *
 * @module
 */

import { REVIVAL_TRIES } from "../model/timing.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import { remainingPredecessors } from "../drain/draining.ts";
import { findRollbackRequest, rollbackPlan } from "../desired/plans.ts";
import type { Inputs } from "../model/inputs.ts";

/** The action after the serving epoch has died. `lastGood` is the plan to roll back to, if any. */
export type RecoveryDecision =
  /** Start the same epoch number again, so that the draining epochs keep their connections. */
  | { readonly kind: "revive"; readonly lastGood: Inputs | undefined; readonly tries: number }
  | { readonly kind: "roll_back"; readonly lastGood: Inputs }
  /** Do what the `on_crash` setting says; see {@link CrashDecision}. */
  | { readonly kind: "crash" };

/** The result of applying `on_crash`, when no Envoy is serving or can be revived. */
export type CrashDecision =
  | { readonly kind: "restart" | "failover"; readonly crashesAtMs: readonly number[] }
  | { readonly kind: "exit" | "budget_used_up" };

/** Chooses between restarting the dead epoch next to the draining ones, rolling back, and applying `on_crash`. */
export function decideRecovery(state: State, { onCrash }: Settings, nowMs: number): RecoveryDecision {
  const lastGood = rollbackPlan(state);
  const isCold = lastGood !== undefined && (findRollbackRequest(state)?.cold ?? state.probation?.needsColdRestart);
  const predecessors = remainingPredecessors(state);
  // With `on_crash: restart`, giving up would only cut the draining epochs' streams. Their deadline ends a crash loop.
  const isUnlimited = onCrash === "restart" && predecessors.some(({ deadlineMs }) => nowMs < deadlineMs);
  const tries = lastGood === undefined && !isUnlimited ? state.revivals : 0;
  const mayRevive = predecessors.length > 0 && tries < REVIVAL_TRIES && !isCold;
  if (mayRevive) return { kind: "revive", lastGood, tries };
  return lastGood === undefined ? { kind: "crash" } : { kind: "roll_back", lastGood };
}

/**
 * Chooses between restarting, failing over to the pod's standby container, and exiting, within the crash
 * budget.
 */
export function decideActionAfterCrash(state: State, settings: Settings, nowMs: number): CrashDecision {
  const { onCrash, crashWindowMs, crashBudget, slot } = settings;
  if (onCrash === "exit" && slot === undefined) return { kind: "exit" };
  const recent = state.crashesAtMs.filter((atMs) => nowMs - atMs < crashWindowMs);
  if (recent.length >= crashBudget) return { kind: "budget_used_up" };
  return { kind: onCrash === "restart" ? "restart" : "failover", crashesAtMs: [...recent, nowMs] };
}
