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
import { awaitListeners } from "../envoys/listener_health.ts";
import { keepInventory } from "../envoys/inventory.ts";
import { timeStandIn } from "../drain/stand_in.ts";
import { admittedDigest, beginProving } from "../gate/gate.ts";
import { catchUp } from "../triggers/triggers.ts";
import { mayComeBack } from "../probation/judgement.ts";
import { beginSampling } from "../probation/sampling.ts";
import { isAbout, keepRefused } from "../probation/refused_plans.ts";

/** The epoch that enters the `serving` phase, and what is already known about it. */
export interface Arrival {
  readonly epoch: Epoch;
  readonly rejoins?: number;
  readonly health?: Health;
  readonly compare?: Inventory | undefined;
  /** True if a trigger requested this epoch. False for a recovery or rollback, which only restores an earlier plan. */
  readonly isWished?: boolean;
}

/** Enters the `serving` phase and starts its timers. Every path into that phase must call this. */
export function enterServing(b: StepBuilder, arrival: Arrival): void {
  b.to({
    kind: "serving",
    epoch: arrival.epoch,
    health: arrival.health ?? { kind: "answering" },
    compare: arrival.compare,
    ...(arrival.rejoins === undefined ? {} : { rejoins: arrival.rejoins }),
  });
  b.timer("watchdog", watchdogTickMs(b.settings.watchdogMs));
  keepInventory(b, arrival.epoch);
  beginSampling(b);
}

/**
 * Enters the `serving` phase with an epoch that just became LIVE, records its plan as good and prunes old snapshots.
 */
export function enterLive(b: StepBuilder, arrival: Arrival): void {
  const { plan } = arrival.epoch;
  const proven = [plan, ...b.state.proven.filter((p) => p.key !== plan.key)].slice(0, 2);
  const { refused } = b.state;
  b.set({
    proven,
    first: undefined,
    refused: refused.filter((one) => !isAbout(one, plan)),
    ...(arrival.isWished ? { wishedLiveAtMs: b.nowMs } : {}),
  });
  // With a predecessor the service stays Ready until the new epoch is known to lack listeners.
  if (b.state.envoys.predecessor === undefined) awaitListeners(b, arrival.epoch);
  enterServing(b, arrival);
  timeStandIn(b, arrival.epoch);
  // These plans may be started again by a rollback, so their files must be kept.
  const kept = [...proven, ...[b.state.trial?.before, mayComeBack(b.state)].filter((plan) => plan !== undefined)];
  const digests = [...kept.map((p) => p.bootstrapDigest), ...admittedDigest(b.state)];
  b.do({ kind: "prune_snapshots", keepDigests: [...new Set(digests)] });
  if (refused.some(({ hasServed }) => hasServed)) keepRefused(b, plan);
  if (b.settings.rollbackWithinMs > 0 || b.settings.binaryTrialMs > 0 || b.settings.verdict !== undefined) {
    const { attempt, plan: { binaryDigest: digest, binaryPath: path } } = arrival.epoch;
    const keepDigests = [...new Set(kept.map((p) => p.binaryDigest))];
    b.do({ kind: "keep_binary", attempt, digest, path, keepDigests });
  }
  beginProving(b, arrival.epoch, arrival.isWished === true);
  catchUp(b);
}
