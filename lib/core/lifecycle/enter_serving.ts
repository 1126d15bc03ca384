/**
 * The two entry points into the `serving` phase, shared by starts, handoffs and recoveries.
 *
 * @module
 */

import { digestInPlan, digestOfSnapshot, type Epoch } from "../model/epoch.ts";
import type { Inventory, WatchedFile } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { isRecoveryHandoff } from "../model/envoys.ts";
import { queryVitals, watchdogTickMs } from "../envoys/health.ts";
import { delayReadinessUntilListeners } from "../envoys/listener_health.ts";
import { startPollingLoadedResources } from "../envoys/inventory.ts";
import { isRefusalFor, recheckWatchedFiles } from "../triggers/triggers.ts";
import { markBinarySwitchCommitted } from "../probation/binary_symlinks.ts";
import { liftRollback, restartablePlans } from "../probation/last_good.ts";
import { type Change, probationMsAfter, updateProbationAtCommit } from "../probation/probation.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { hasOwnPredecessor } from "../envoys/running.ts";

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
    firstStart: undefined,
    fallbackSnapshot: undefined,
    resumedEpoch: undefined,
    stopDrainsAtMs: undefined,
    refused: b.state.refused.filter((one) => !isRefusalFor(one, epoch.plan)),
  });
  liftRollbackOfAppliedFiles(b, entry);
  if (change !== undefined && !isRecoveryHandoff(change.handoff)) {
    b.set({ requestedLiveAtMs: b.nowMs });
    markBinarySwitchCommitted(b, change.handoff);
  }
  updateProbationAtCommit(b, epoch, change);
  // With a predecessor the service stays Ready until the new epoch is known to lack listeners.
  if (!hasOwnPredecessor(b.state)) delayReadinessUntilListeners(b, epoch);
  enterServing(b, entry);
  queryVitals(b, epoch);
  b.addEffects({ kind: "query_udp_listeners" });
  keepFilesOfRestartablePlans(b, epoch);
  recheckWatchedFiles(b);
}

/** Forgets the rollback of each file that this epoch has read again. Unwatched files change without an event. */
function liftRollbackOfAppliedFiles(b: StepBuilder, { epoch: { plan }, change }: ServingEntry): void {
  const { lastGood = plan, probation } = b.state;
  const hasReadFiles = change !== undefined && probationMsAfter(change.handoff, b.settings) !== undefined;
  liftRollback(b, (subject, { digest }) => {
    const running = digestInPlan(plan, subject);
    // A failed plan that is only restarted, for example after a crash, stays rolled back.
    if (running === digest) return hasReadFiles || plan.key !== probation?.plan.key;
    return hasReadFiles && running !== digestInPlan(lastGood, subject);
  });
}

function keepFilesOfRestartablePlans(b: StepBuilder, { attempt, plan }: Epoch): void {
  const plans = [plan, ...restartablePlans(b.state)];
  const digestsOf = (subject: WatchedFile) => [...new Set(plans.map((one) => digestInPlan(one, subject)))];
  const handBackTo = b.state.probation?.handBackTo;
  const ofOtherSlot = handBackTo === undefined ? [] : [digestOfSnapshot(handBackTo)];
  b.addEffects(
    { kind: "prune_snapshots", keepDigests: [...new Set([...digestsOf("bootstrap"), ...ofOtherSlot])] },
    {
      kind: "keep_binary",
      attempt,
      digest: plan.binaryDigest,
      path: plan.binaryPath,
      keepDigests: digestsOf("binary"),
    },
  );
}
