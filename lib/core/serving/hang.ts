/**
 * Applies `on_hang`.
 *
 * @module
 */

import { getHealth, isAdminSilent, isHung, updateHealth } from "../envoys/health.ts";
import { watchedEpoch } from "../envoys/running.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { rollbackPlan } from "../desired/plans.ts";

/** Kills a hung epoch with `on_hang: kill`, unless a rollback can replace it, which keeps the waiting connections. */
export function killHungEpoch(b: StepBuilder): void {
  const { state, settings } = b;
  const epoch = watchedEpoch(state);
  if (settings.onHang !== "kill" || epoch === undefined || !isHung(state, epoch)) return;
  if (getHealth(state, epoch).isKilled || (isRollingBack(state) && !isAdminSilent(state, epoch))) return;
  updateHealth(b, epoch, { isKilled: true });
  // A stopped process would ignore SIGTERM.
  b.addEffects({ kind: "signal", attempt: epoch.attempt, signal: "SIGKILL" });
}

function isRollingBack(state: State): boolean {
  // After a failed attempt, the waiting connections cannot count on the next one.
  return state.handBack !== undefined || (rollbackPlan(state) !== undefined && state.failure === undefined);
}
