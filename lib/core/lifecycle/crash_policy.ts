// Owns: what follows the death of the newest epoch, as an answer: revive, roll back, restart or exit. Pure: it reads, and does nothing.
// Must not: enter a phase or start anything; recovery.ts carries the answer out.

import { REVIVAL_TRIES } from "../model/timing.ts";
import type { Epoch, Plan } from "../model/epoch.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import { untested } from "../probation/judgement.ts";
import { trialOf } from "../probation/trial.ts";

/** `back`: what comes in place of the plan that died. */
export type DeathAnswer =
  /** The same epoch number again, against the predecessor that still drains. */
  | { readonly kind: "revive"; readonly back: Plan | undefined; readonly tries: number }
  | { readonly kind: "roll_back"; readonly back: Plan }
  /** By `on_crash`: see CrashAnswer. */
  | { readonly kind: "crash" };

/** By `on_crash`: no Envoy serves, and there are no sockets to inherit. */
export type CrashAnswer =
  | { readonly kind: "restart" | "failover"; readonly crashesAtMs: readonly number[] }
  | { readonly kind: "exit" | "budget_used_up" };

/** What follows the death of the newest epoch. */
export function afterDeath(state: State, settings: Settings, nowMs: number, epoch: Epoch): DeathAnswer {
  const trial = trialOf(state, epoch);
  const back = trial?.back ?? untested(state, epoch) ?? rollbackPlan(state, settings, nowMs, epoch);
  const { predecessor } = state.envoys;
  const tries = back === undefined ? predecessor?.revivals ?? 0 : 0;
  // An epoch that dies soon after each LIVE would be revived for ever: its predecessor never gets to its end.
  const isThere = predecessor !== undefined && predecessor.emptying?.isEnding !== true;
  const mayRevive = isThere && tries < REVIVAL_TRIES && trial?.afresh !== true;
  if (mayRevive) return { kind: "revive", back, tries };
  return back === undefined ? { kind: "crash" } : { kind: "roll_back", back };
}

/** Whether epoch 0 is started in place, the other slot of the pod comes first, or the supervisor exits. */
export function afterCrash(state: State, settings: Settings, nowMs: number): CrashAnswer {
  const { onCrash, crashWindowMs, crashBudget, slot } = settings;
  const canFailOver = slot?.failover === true;
  if (onCrash === "exit" && !canFailOver) return { kind: "exit" };
  const recent = state.crashesAtMs.filter((atMs) => nowMs - atMs < crashWindowMs);
  if (recent.length >= crashBudget) return { kind: "budget_used_up" };
  return { kind: onCrash === "restart" ? "restart" : "failover", crashesAtMs: [...recent, nowMs] };
}

function rollbackPlan(
  { proven }: State,
  { rollbackWithinMs }: Settings,
  nowMs: number,
  epoch: Epoch,
): Plan | undefined {
  if (rollbackWithinMs === 0 || nowMs - epoch.liveAtMs > rollbackWithinMs) return undefined;
  return proven.find((plan) => plan.key !== epoch.plan.key);
}
