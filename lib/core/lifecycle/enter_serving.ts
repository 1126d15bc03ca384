// Owns: the moments every path shares: an epoch serves, a child becomes LIVE. Must not: decide whether either of them should happen.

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

/** What is known of an epoch on its way into serving. */
export interface Arrival {
  readonly epoch: Epoch;
  readonly rejoins?: number;
  readonly health?: Health;
  readonly compare?: Inventory | undefined;
  /** A trigger asked for it: no recovery, revival or rollback, which bring back what served. */
  readonly isWished?: boolean;
}

/** Every way into serving goes through here, so that its timers always run. */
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

/** A child became LIVE: it serves, its plan is proven, older snapshots go. */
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
  // Beside a predecessor it is Ready until it is known to have less.
  if (b.state.envoys.predecessor === undefined) awaitListeners(b, arrival.epoch);
  enterServing(b, arrival);
  timeStandIn(b, arrival.epoch);
  // What may still be started again.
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
