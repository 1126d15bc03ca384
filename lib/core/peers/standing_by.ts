/**
 * The `standing_by` phase of a slot without an Envoy. Decides when to take over or fail over; joining.ts then starts
 * Envoy.
 *
 * @module
 */

import type { Event, TriggerSource } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Settings } from "../model/settings.ts";
import { type Aside, checkAttempt, type StandbyCheck, type StandingBy } from "../model/peer_phases.ts";
import type { RefusalName } from "../model/refusal.ts";
import type { Takeover } from "../model/envoys.ts";
import { backoffMs, SLOT_PRECEDENCE_MS, STANDBY_LOOK_MS } from "../model/timing.ts";
import { firstSlot, isNamed, settle, settleDeath } from "../triggers/desired_slot.ts";
import { awaitEnd, beginDrainedTakeover, drainedTakeoverChecked } from "./drained_takeover.ts";
import { beginJoining } from "./joining.ts";
import { beginCheck, cancelCheck, finishCheck, isCheckDue, lacksVersion } from "./standby_check.ts";

/** The `--slot` settings. */
type Slot = NonNullable<Settings["slot"]>;

/**
 * Failures that only a real start reveals. Repeating the preflight would wrongly report that this slot can take over.
 */
const FOUND_BY_TRYING: readonly RefusalName[] = ["child_died", "live_timeout"];

/** Enters the `standing_by` phase. The second argument is omitted when the supervisor has just started. */
export function enterStandingBy(b: StepBuilder, aside: Partial<Aside> = {}): void {
  const { mayStartAtMs, gapSinceMs, refusal, misses = 0 } = aside;
  if (refusal === undefined) b.set({ slotWish: { ...b.state.slotWish, isOpen: undefined } });
  const isKnown = refusal !== undefined && FOUND_BY_TRYING.includes(refusal.name);
  const check: StandbyCheck = isKnown
    ? { kind: "unable", seenAtMs: b.state.seenChangedAtMs, refusal }
    : { kind: "due" };
  b.to({
    kind: "standing_by",
    sinceMs: b.nowMs,
    // After a failed start, give the other slot a head start: its plan is known to work.
    mayStartAtMs: isKnown && mayStartAtMs !== undefined ? mayStartAtMs + SLOT_PRECEDENCE_MS : mayStartAtMs,
    epoch: undefined,
    hotRestartVersion: undefined,
    isServed: false,
    gapSinceMs,
    check,
    misses,
  });
  look(b, isCheckDue(b, check));
}

function look(b: StepBuilder, askOwner: boolean): void {
  b.do({ kind: "observe_peers", askOwner, probeLock: false, probeTakeover: true });
  b.timer("observe_peers", STANDBY_LOOK_MS);
}

/** Handles an event while this slot has no Envoy. */
export function standingBy(b: StepBuilder, phase: StandingBy, event: Event): void {
  const { check, drained } = phase;
  const { slot } = b.settings;
  if (slot === undefined) return;
  switch (event.kind) {
    case "timer":
      if (event.name !== "observe_peers") return;
      return look(b, isCheckDue(b, check) || (check.kind === "able" && phase.hotRestartVersion === undefined));
    case "peers_observed":
      if (event.askedAtMs < phase.sinceMs) return;
      if (drained !== undefined) {
        return drained.plan && awaitEnd(b, phase, { ...drained, plan: drained.plan }, event.observation);
      }
      return event.observation.slots.length > 0
        ? served(b, phase, slot, event.observation)
        : unserved(b, phase, slot, event.observation);
    case "preflight_passed":
    case "preflight_refused":
      if (checkAttempt(check) !== event.attempt) return;
      if (drained !== undefined) return drainedTakeoverChecked(b, phase, drained, event);
      return finishCheck(b, phase, slot.name, event.kind === "preflight_refused" ? event.refusal : undefined);
    default:
      return;
  }
}

function served(b: StepBuilder, phase: StandingBy, slot: Slot, seen: PeerObservation): void {
  const { owner, identity } = seen;
  // owner.json may describe an epoch that has exited.
  const told = owner !== undefined && seen.slots.includes(owner.epoch % 3) ? owner.epoch : undefined;
  const epoch = identity?.epoch ?? told ?? phase.epoch;
  const hasFailed = phase.check.kind === "unable" && FOUND_BY_TRYING.includes(phase.check.refusal.name);
  const now: StandingBy = {
    ...phase,
    epoch,
    hotRestartVersion: identity?.hotRestartVersion ?? phase.hotRestartVersion,
    isServed: true,
    gapSinceMs: undefined,
    // Until the other slot has published a LIVE epoch, this slot is its fallback even without failover.
    mayStartAtMs: slot.failover || seen.mine ? b.nowMs + (hasFailed ? SLOT_PRECEDENCE_MS : 0) : Infinity,
  };
  b.to(now);
  if (!phase.isServed) b.say({ kind: "stands_by", slot: slot.name, ...(epoch === undefined ? {} : { epoch }) });
  const { asked } = b.state.slotWish;
  const traffic = owner?.slot?.traffic;
  if (asked !== undefined) return takeOver(b, now, { ...asked, source: "api", leaves: false, traffic });
  const byName = { source: "slot", requests: [], force: false, traffic } as const;
  if (isNamed(b, owner)) return takeOver(b, now, { ...byName, leaves: false });
  const leaves = owner?.slot?.leaves === true && owner.slot.name !== slot.name && seen.sameBoot === true;
  // Back off after a failed takeover. An immediate retry would fail again and delay the other slot's shutdown.
  const mayTry = phase.misses === 0 || b.nowMs - phase.sinceMs >= backoffMs(phase.misses);
  if (leaves && mayTry && slot.failover && phase.check.kind !== "unable") {
    return takeOver(b, now, { ...byName, leaves });
  }
  if (isCheckDue(b, now.check) || lacksVersion(phase, now.hotRestartVersion)) beginCheck(b, now);
}

/** Handles a poll that found no Envoy. The preferred slot starts one immediately, and the other after a delay. */
function unserved(b: StepBuilder, phase: StandingBy, slot: Slot, { owner, isToEnd }: PeerObservation): void {
  const { asked } = b.state.slotWish;
  if (asked !== undefined) {
    const { requests, force } = asked;
    return takeOver(b, phase, { requests, force, source: "api", leaves: false });
  }
  if (isNamed(b, owner)) return takeOver(b, phase, { source: "slot", requests: [], force: false, leaves: false });
  const isFirst = firstSlot(b.state.slotWish, owner) === slot.name;
  // This applies even without failover, because kubelet may never start the other container.
  const mayStartAtMs = phase.mayStartAtMs ?? b.nowMs + (isFirst ? 0 : SLOT_PRECEDENCE_MS);
  const gapSinceMs = phase.isServed ? b.nowMs : phase.gapSinceMs;
  b.to({ ...phase, mayStartAtMs, gapSinceMs, isServed: false });
  // Do not start while the other slot's takeover by cold restart is in progress.
  if (isToEnd || b.nowMs < mayStartAtMs) return;
  if (phase.isServed || phase.epoch !== undefined) {
    b.say({ kind: "fails_over", slot: slot.name, ...(phase.epoch === undefined ? {} : { epoch: phase.epoch }) });
  }
  settleDeath(b, owner);
  cancelCheck(b, phase);
  beginJoining(b, 0, { gapSinceMs });
}

type Asked = Pick<Takeover, "leaves" | "traffic"> & {
  readonly source: TriggerSource;
  readonly requests: readonly string[];
  readonly force: boolean;
  readonly drained?: boolean;
};

function takeOver(b: StepBuilder, phase: StandingBy, { leaves, traffic, ...asked }: Asked): void {
  settle(b);
  cancelCheck(b, phase);
  b.set({ handoffs: b.state.handoffs + 1, slotWish: { ...b.state.slotWish, asked: undefined } });
  const { source, requests } = asked;
  const handoff = {
    ...asked,
    id: b.state.handoffs,
    when: "always",
    tries: phase.misses,
    onTrial: false,
    beganAtMs: b.nowMs,
  } as const;
  const from = phase.epoch ?? 0;
  const takeover = { handoff, from, leaves, ...(traffic && { traffic }) };
  const to = asked.drained ? 0 : from + 1;
  const slot = b.settings.slot?.name;
  b.say({ kind: "handoff_began", handoff: handoff.id, from, to, source, requests, ...(slot && { slot }) });
  if (asked.drained) beginDrainedTakeover(b, phase, takeover);
  else beginJoining(b, 0, { takeover });
}
