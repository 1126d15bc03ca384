/**
 * The `standing_by` phase of a container (slot) without a serving Envoy, in a pod with two Envoy containers. Decides when to
 * take over or fail over; joining.ts then starts Envoy.
 *
 * @module
 */

import type { Event } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Owner, OwnerSlot, PeerObservation } from "../model/peer_observation.ts";
import {
  type StandbyCheck,
  type StandbyEntry,
  standbyPreflightAttempt,
  type StandingBy,
} from "../model/peer_phases.ts";
import type { Takeover } from "../model/envoys.ts";
import { backoffMs, ROLLBACK_TRIES, SLOT_PRECEDENCE_MS, STANDBY_POLL_MS } from "../model/timing.ts";
import {
  beginTakeoverByColdRestart,
  onColdRestartTakeoverPreflightResult,
  startEnvoyOnceOtherContainerHasStopped,
} from "./cold_takeover.ts";
import { beginJoining } from "./joining.ts";
import {
  beginStandbyPreflight,
  cancelStandbyPreflight,
  isStandbyPreflightDue,
  needsPreflightForNewHotRestartVersion,
  recordStandbyPreflightResult,
} from "./standby_check.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";
import { acceptingEpochs, listPredecessors } from "../envoys/running.ts";
import { finishHandBack, learnRolledBackBootstrap } from "../probation/hand_back.ts";
import { reviveOwnDrainingEpoch } from "../lifecycle/recovery.ts";
import type { PodSlot } from "../model/pod_slot.ts";
import {
  containerPreferredToStartEnvoy,
  isRequestedBySlotFile,
  markSlotFileHandled,
  settleSlotRequestAfterOtherEnvoyDied,
} from "../coordination/desired_slot.ts";
import { acceptObservedInputs } from "../desired/requests.ts";
import { choosePlanForStart } from "../desired/start.ts";
import { desiredPlan } from "../model/inputs.ts";
import { digestOfSnapshot } from "../model/epoch.ts";
import type { TakeoverRequest, TriggerSource } from "../model/desired.ts";

/** Enters the `standing_by` phase. The second argument is omitted when the supervisor has just started. */
export function enterStandingBy(b: StepBuilder, entry: Partial<StandbyEntry> = {}): void {
  const { mayStartAtMs, gapSinceMs, refusal, misses = 0 } = entry;
  if (refusal === undefined) b.set({ desiredSlot: { ...b.state.desiredSlot, isPending: undefined } });
  // After a failed start, repeating the preflight would wrongly report that this container can take over.
  const failedAtStart = refusal !== undefined && refusalPolicy(refusal).decidedBy === "start";
  const check: StandbyCheck = failedAtStart
    ? { kind: "unable", seenAtMs: b.state.seenChangedAtMs, refusal }
    : { kind: "due" };
  b.setPhase({
    kind: "standing_by",
    sinceMs: b.nowMs,
    // After a failed start, give the pod's other container a head start: its binary and bootstrap are known to work.
    mayStartAtMs: failedAtStart && mayStartAtMs !== undefined ? mayStartAtMs + SLOT_PRECEDENCE_MS : mayStartAtMs,
    epoch: undefined,
    hotRestartVersion: undefined,
    isServed: false,
    gapSinceMs,
    check,
    misses,
  });
  pollOtherEnvoyContainer(b, isStandbyPreflightDue(b, check));
}

function pollOtherEnvoyContainer(b: StepBuilder, queryAdmin: boolean): void {
  b.addEffects({ kind: "observe_peers", queryOwnerAdmin: queryAdmin, probeLock: false, probeTakeover: true });
  b.setTimer("observe_peers", STANDBY_POLL_MS);
}

/** Handles an event while this container is on standby. */
export function handleStandingBy(b: StepBuilder, phase: StandingBy, event: Event): void {
  const { check, cold } = phase;
  const { slot } = b.settings;
  if (slot === undefined) return;
  switch (event.kind) {
    case "timer":
      if (event.name !== "observe_peers") return;
      return pollOtherEnvoyContainer(
        b,
        isStandbyPreflightDue(b, check) || check.kind === "unknown",
      );
    case "peers_observed":
      if (event.sentAtMs < phase.sinceMs) return;
      learnRolledBackBootstrap(b, event.observation);
      if (cold !== undefined) {
        return cold.plan &&
          startEnvoyOnceOtherContainerHasStopped(b, phase, { ...cold, plan: cold.plan }, event.observation);
      }
      return acceptingEpochs(event.observation).length > 0
        ? takeOverOrKeepStandingBy(b, phase, slot, event.observation)
        : startEnvoyFromStandbyWhenDue(b, phase, slot, event.observation);
    case "preflight_passed":
    case "preflight_refused":
      if (standbyPreflightAttempt(check) !== event.attempt) return;
      if (cold !== undefined) return onColdRestartTakeoverPreflightResult(b, phase, cold, event);
      return recordStandbyPreflightResult(
        b,
        phase,
        slot,
        event.kind === "preflight_refused" ? event.refusal : undefined,
      );
    default:
      return;
  }
}

function takeOverOrKeepStandingBy(b: StepBuilder, phase: StandingBy, slot: PodSlot, seen: PeerObservation): void {
  const { owner, identity } = seen;
  // owner.json may describe an epoch that has exited.
  const published = owner !== undefined && acceptingEpochs(seen).some(({ number }) => number === owner.epoch)
    ? owner.epoch
    : undefined;
  const epoch = identity?.epoch ?? published ?? phase.epoch;
  const hasFailed = phase.check.kind === "unable" && refusalPolicy(phase.check.refusal).decidedBy === "start";
  const other = owner?.slot?.name !== slot && seen.sameBoot === true ? owner?.slot : undefined;
  const now: StandingBy = {
    ...phase,
    misses: (other && owner?.isStopping) || other?.handBack ? phase.misses : 0,
    epoch,
    // An Envoy that starts after a gap may be another binary. An empty version means that the admin did not report one.
    hotRestartVersion: identity?.hotRestartVersion || (phase.isServed ? phase.hotRestartVersion : undefined),
    isServed: true,
    gapSinceMs: undefined,
    mayStartAtMs: b.nowMs + (hasFailed ? SLOT_PRECEDENCE_MS : 0),
  };
  b.setPhase(now);
  if (!phase.isServed) b.report({ kind: "standby_began", slot, epoch });
  if (owner !== undefined && other !== undefined) finishHandBack(b, owner);
  const cause = findTakeoverCause(b, now, owner, other);
  if (cause !== undefined) return beginTakeover(b, now, cause, seen);
  if (isStandbyPreflightDue(b, now.check) || needsPreflightForNewHotRestartVersion(phase, now.hotRestartVersion)) {
    beginStandbyPreflight(b, now);
  }
}

/** Returns why this container must take over now, if it must. `other` is what the serving container has published. */
function findTakeoverCause(
  b: StepBuilder,
  { misses, sinceMs, check }: StandingBy,
  owner: Owner | undefined,
  other: OwnerSlot | undefined,
): TakeoverCause | undefined {
  const { requested } = b.state.desiredSlot;
  const { traffic, lastGood, handBack } = other ?? {};
  const handBackTo = lastGood && digestOfSnapshot(lastGood);
  const isStopping = other !== undefined && owner?.isStopping === true;
  // Back off after a failed takeover. An immediate retry would fail again, and delay a shutdown of the other container.
  const mayTry = misses === 0 || b.nowMs - sinceMs >= backoffMs(misses);
  // Each cold restart closes connections, and a user who has asked for the rollback decides about another attempt.
  const maxTries = handBack?.source === "probation" && !handBack.drained ? ROLLBACK_TRIES : 1;
  if (handBack !== undefined && mayTry && misses < maxTries) {
    const { source, drained: cold, force = false } = handBack;
    return { source, requests: [], force, cold, ...requested, isPeerStopping: false, handBack };
  }
  const change = { source: "slot", requests: [], force: false, isPeerStopping: false, traffic } as const;
  if (requested !== undefined) return { ...change, ...requested, source: "api", handBackTo };
  if (isRequestedBySlotFile(b, owner)) return { ...change, handBackTo };
  return isStopping && mayTry && check.kind !== "unable" ? { ...change, isPeerStopping: true } : undefined;
}

/**
 * Handles a poll that found no accepting Envoy. The pod's preferred container starts one immediately, and the other
 * after a delay.
 */
function startEnvoyFromStandbyWhenDue(
  b: StepBuilder,
  phase: StandingBy,
  slot: PodSlot,
  seen: PeerObservation,
): void {
  const { owner, isStopRequested, epochs } = seen;
  const { requested } = b.state.desiredSlot;
  if (requested !== undefined) {
    const { requests, force } = requested;
    return beginTakeover(b, phase, { requests, force, source: "api", isPeerStopping: false }, seen);
  }
  if (isRequestedBySlotFile(b, owner)) {
    return beginTakeover(b, phase, { source: "slot", requests: [], force: false, isPeerStopping: false }, seen);
  }
  const isFirst = containerPreferredToStartEnvoy(b.state.desiredSlot, owner) === slot;
  const isRollback = owner?.slot?.fallback !== undefined && owner.slot.name !== slot &&
    phase.check.kind !== "unable";
  // Start Envoy after the delay in any case, because kubelet may never start the other container.
  const mayStartAtMs = isRollback ? b.nowMs : phase.mayStartAtMs ?? b.nowMs + (isFirst ? 0 : SLOT_PRECEDENCE_MS);
  const gapSinceMs = phase.isServed ? b.nowMs : phase.gapSinceMs;
  b.setPhase({ ...phase, mayStartAtMs, gapSinceMs, isServed: false });
  // Do not start Envoy while the pod's other container is taking over by cold restart.
  if (isStopRequested || b.nowMs < mayStartAtMs) return;
  if (phase.isServed || phase.epoch !== undefined) {
    b.report({ kind: "failover_began", slot, epoch: phase.epoch });
  }
  settleSlotRequestAfterOtherEnvoyDied(b, owner);
  cancelStandbyPreflight(b, phase);
  // If the other container's epoch has died while ours still drains, return to our own binary and bootstrap.
  const own = listPredecessors(b.state).find(({ number }) => number === epochs[0]?.number)?.process;
  if (own === undefined) beginJoining(b, 0, { gapSinceMs });
  else reviveOwnDrainingEpoch(b, own, gapSinceMs ?? b.nowMs);
}

type TakeoverCause = Omit<Takeover, "handoff" | "from" | "tries"> & TakeoverRequest & {
  readonly source: TriggerSource;
};

function beginTakeover(
  b: StepBuilder,
  phase: StandingBy,
  { isPeerStopping, traffic, handBackTo, handBack, ...asked }: TakeoverCause,
  seen: PeerObservation,
): void {
  markSlotFileHandled(b);
  cancelStandbyPreflight(b, phase);
  b.set({ desiredSlot: { ...b.state.desiredSlot, requested: undefined } });
  const { source, requests } = asked;
  // A requested takeover applies the files. One that only replaces the other container keeps its bootstrap.
  const snapshot = handBack?.snapshot ?? (isPeerStopping ? seen.owner?.slot?.bootstrap : undefined);
  acceptObservedInputs(b);
  const plan = choosePlanForStart(
    b,
    snapshot === undefined ? desiredPlan(b.state).bootstrap : digestOfSnapshot(snapshot),
  );
  const handoff = b.createHandoff({ ...asked, plan });
  const from = phase.epoch ?? 0;
  const takeover = { handoff, from, tries: phase.misses, isPeerStopping, traffic, handBackTo, handBack };
  const to = asked.cold ? 0 : from + 1;
  const slot = b.settings.slot;
  b.report({ kind: "handoff_began", handoff: handoff.id, from, to, source, requests, slot, why: handBack?.why });
  if (asked.cold) beginTakeoverByColdRestart(b, phase, takeover);
  else beginJoining(b, 0, { takeover });
}
