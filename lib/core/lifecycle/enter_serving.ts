/**
 * The two entry points into the `serving` phase, shared by starts, handoffs and recoveries.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { Inventory } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { queryVitals, watchdogTickMs } from "../envoys/health.ts";
import { delayReadinessUntilListeners } from "../envoys/listener_health.ts";
import { startPollingLoadedResources } from "../envoys/inventory.ts";
import { type Change, updateProbationAtCommit } from "../probation/probation.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { hasOwnPredecessor } from "../envoys/running.ts";
import { onPlanCommitted } from "../desired/reconcile.ts";

/** The epoch that enters the `serving` phase, and what is already known about it. */
export interface ServingEntry {
  readonly epoch: Epoch;
  readonly revivals?: number;
  readonly compare?: Inventory;
  /** Absent if no handoff of this supervisor has started the epoch. */
  readonly change?: Change;
}

/** Enters the `serving` phase and starts its timers. Every path into that phase must call this. */
export function enterServing(b: StepBuilder, entry: ServingEntry): void {
  b.setPhase({ kind: "serving", epoch: entry.epoch, compare: entry.compare });
  b.setTimer("watchdog", watchdogTickMs(b.settings.watchdogMs));
  startPollingLoadedResources(b, entry.epoch);
  scheduleTrafficSampleNow(b);
}

/** Enters the `serving` phase with an epoch that was just committed, and begins its probation if it needs one. */
export function enterServingAtLive(b: StepBuilder, entry: ServingEntry): void {
  const { epoch, change } = entry;
  b.set({
    revivals: entry.revivals ?? 0,
    resumedEpoch: undefined,
    stopDrainsAtMs: undefined,
    desiredSlot: { ...b.state.desiredSlot, failure: undefined },
  });
  updateProbationAtCommit(b, epoch, change);
  onPlanCommitted(b, epoch, change?.handoff);
  // With a predecessor the service stays Ready until the new epoch is known to lack listeners.
  if (!hasOwnPredecessor(b.state)) delayReadinessUntilListeners(b, epoch);
  enterServing(b, entry);
  queryVitals(b, epoch);
  const { attempt, plan, version } = epoch;
  b.addEffects({ kind: "query_udp_listeners" }, { kind: "keep_content", attempt, plan, version });
}
