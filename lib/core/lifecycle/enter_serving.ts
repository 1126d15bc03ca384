/**
 * The two entry points into the `serving` phase, shared by starts, handoffs and recoveries.
 *
 * @module
 */

import type { Epoch } from "../model/epoch.ts";
import type { Inventory } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Health } from "../model/envoys.ts";
import { watchdogTickMs } from "../envoys/health.ts";
import { delayReadinessUntilListeners } from "../envoys/listener_health.ts";
import { startPollingLoadedResources } from "../envoys/inventory.ts";
import { approvedDigests, beginCrashWatchBeforeNextNode } from "../gate/gate.ts";
import { recheckWatchedFiles } from "../triggers/triggers.ts";
import { rollbackCandidate } from "../probation/judgement.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { isRefusalFor, saveRolledBackBootstraps } from "../probation/refused_plans.ts";
import { hasOwnDrainingEpoch } from "../envoys/running.ts";

/** The epoch that enters the `serving` phase, and what is already known about it. */
export interface ServingEntry {
  readonly epoch: Epoch;
  readonly revivals?: number;
  readonly health?: Health;
  readonly compare?: Inventory;
  /** True if a trigger requested this epoch. False for a recovery or rollback, which only restores an earlier plan. */
  readonly isRequested?: boolean;
}

/** Enters the `serving` phase and starts its timers. Every path into that phase must call this. */
export function enterServing(b: StepBuilder, entry: ServingEntry): void {
  b.setPhase({
    kind: "serving",
    epoch: entry.epoch,
    health: entry.health ?? { kind: "answering" },
    compare: entry.compare,
  });
  b.setTimer("watchdog", watchdogTickMs(b.settings.watchdogMs));
  startPollingLoadedResources(b, entry.epoch);
  scheduleTrafficSampleNow(b);
}

/**
 * Enters the `serving` phase with an epoch that just became LIVE, records its binary and bootstrap as known good and
 * prunes old bootstrap snapshots.
 */
export function enterServingAtLive(b: StepBuilder, entry: ServingEntry): void {
  const { plan } = entry.epoch;
  const proven = [plan, ...b.state.proven.filter((p) => p.key !== plan.key)].slice(0, 2);
  const { refused } = b.state;
  b.set({
    proven,
    revivals: entry.revivals ?? 0,
    firstSnapshot: undefined,
    stopDrainsAtMs: undefined,
    refused: refused.filter((one) => !isRefusalFor(one, plan)),
    ...(entry.isRequested ? { requestedLiveAtMs: b.nowMs } : {}),
  });
  // With a predecessor the service stays Ready until the new epoch is known to lack listeners.
  if (!hasOwnDrainingEpoch(b.state)) delayReadinessUntilListeners(b, entry.epoch);
  enterServing(b, entry);
  b.addEffects({ kind: "query_udp_listeners" });
  // These plans may be started again by a rollback, so their files must be kept.
  const kept = [...proven, ...[b.state.trial?.before, rollbackCandidate(b.state)].filter((plan) => plan !== undefined)];
  const digests = [...kept.map((p) => p.bootstrapDigest), ...approvedDigests(b.state)];
  b.addEffects({ kind: "prune_snapshots", keepDigests: [...new Set(digests)] });
  if (refused.some(({ hasServed }) => hasServed)) saveRolledBackBootstraps(b, plan);
  if (b.settings.rollbackWithinMs > 0 || b.settings.binaryTrialMs > 0 || b.settings.verdict !== undefined) {
    const { attempt, plan: { binaryDigest: digest, binaryPath: path } } = entry.epoch;
    const keepDigests = [...new Set(kept.map((p) => p.binaryDigest))];
    b.addEffects({ kind: "keep_binary", attempt, digest, path, keepDigests });
  }
  beginCrashWatchBeforeNextNode(b, entry.epoch, entry.isRequested === true);
  recheckWatchedFiles(b);
}
