/**
 * Terminates a predecessor before the parent shutdown time: when it has no connections (`drain: until_empty`), or on
 * `epochd drain --finish`. A helper process (the stand-in) must first be ready to answer hot restart RPCs in its place,
 * or the successor would abort.
 *
 * @module
 */

import { EMPTY_FOR_MS, EMPTY_POLL_FIRST_MS, EMPTY_POLL_MAX_MS, KILL_AFTER_MS } from "../model/timing.ts";
import type { Emptying, StandIn } from "../model/envoys.ts";
import type { Epoch } from "../model/epoch.ts";
import type { Event, RemainingConnections, StandInEnd } from "../model/event.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver } from "../model/peer_phases.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { peerEpochWithStandIn, startStandIn, stopStandIn } from "./stand_in.ts";
import { hasPeerSuccessor } from "../envoys/running.ts";

/** Schedules the next check of the predecessor's connections. The interval grows the longer it drains. */
export function schedulePredecessorConnectionCheck(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (b.settings.drain !== "until_empty" || predecessor === undefined) return;
  const paceMs = Math.round((b.nowMs - predecessor.drainsSinceMs) / 4);
  b.setTimer("held", Math.min(EMPTY_POLL_MAX_MS, Math.max(EMPTY_POLL_FIRST_MS, paceMs)));
}

/** Queries the draining predecessor's remaining connections. */
export function queryRemainingConnections(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined || predecessor.emptying?.isEnding) return;
  schedulePredecessorConnectionCheck(b);
  const successor = healthySuccessor(b.state, b.settings);
  if (b.settings.drain !== "until_empty" || successor === undefined) return;
  const { epoch: { attempt, plan: { admin } }, emptying } = predecessor;
  const by = { successor: successor.attempt, successorAdmin: successor.plan.admin };
  b.addEffects({
    kind: "query_remaining_connections",
    attempt,
    admin,
    ...by,
    hasClosedListeners: emptying?.closedAtFlush !== undefined,
  });
}

/**
 * Queries the remaining connections of our epoch while a peer's Envoy succeeds it, once the peer has a helper process
 * (the stand-in) ready to answer hot restart RPCs in its place. Terminates the epoch immediately if the peer received
 * `epochd drain --finish`.
 */
export function queryRemainingDuringHandover(
  b: StepBuilder,
  phase: HandingOver,
  seen: PeerObservation,
): Emptying | undefined {
  const { epoch: { number, attempt, plan: { admin } }, emptying } = phase;
  if (emptying?.isEnding) return emptying;
  const { handoffUnderWay, isOwnRecord, owner, sameBoot } = seen;
  // A peer holds the lock until it has published its new successor. Until then owner.json may describe a dead one.
  const isPresent = !isOwnRecord && sameBoot === true && handoffUnderWay !== true &&
    hasPeerSuccessor(b.state, phase.epoch, seen);
  if (!isPresent || owner?.epoch !== number + 1 || owner.standsInFor !== number) return emptying;
  if (owner.endsNow) {
    return terminateOwnEpochAfterPeerTookOver(
      b,
      phase,
      emptying ?? { heldBy: "unseen" },
      "drain_finished",
    );
  }
  const mayEndAtMs = (emptying?.quietSinceMs ?? -Infinity) + EMPTY_FOR_MS;
  if (b.settings.drain !== "until_empty" || b.nowMs < mayEndAtMs) return emptying;
  const hasClosedListeners = emptying?.closedAtFlush !== undefined;
  b.addEffects({
    kind: "query_remaining_connections",
    attempt,
    admin,
    successorAdmin: owner.admin,
    hasClosedListeners,
  });
  return emptying;
}

/**
 * Records the predecessor's remaining connections. If there are none, starts the helper process (the stand-in) that
 * will answer hot restart RPCs in its place.
 */
export function onRemainingConnections(b: StepBuilder, { attempt, held }: Extract<Event, { kind: "held" }>): void {
  const { phase } = b.state;
  if (phase.kind === "handing_over" && phase.epoch.attempt === attempt) {
    return onRemainingDuringHandover(b, phase, held);
  }
  const { predecessor, standIn: now } = b.state.envoys;
  if (
    predecessor?.epoch.attempt !== attempt || predecessor.emptying?.isEnding || predecessor.emptying?.isFinishRequested
  ) return;
  const emptying = assessPredecessorConnections(b.nowMs, predecessor.emptying, held);
  b.setEnvoys({ predecessor: { ...predecessor, emptying } });
  // Poll again only when the predecessor may be terminated, because each poll scans all sockets of the machine.
  if (emptying.quietSinceMs === b.nowMs) b.setTimer("held", EMPTY_FOR_MS);
  const successor = b.settings.drain === "until_empty" ? healthySuccessor(b.state, b.settings) : undefined;
  if (emptying.heldBy !== "nothing" || successor === undefined || now?.early === "preparing") return;
  startStandIn(b, predecessor.epoch.number, successor, "preparing");
}

/**
 * Like `onRemainingConnections`, for our epoch whose successor belongs to a peer supervisor. The `drain` setting may
 * have changed since the query.
 */
function onRemainingDuringHandover(b: StepBuilder, phase: HandingOver, held: RemainingConnections | undefined): void {
  if (b.settings.drain !== "until_empty" || phase.emptying?.isEnding || phase.vanishedSinceMs !== undefined) return;
  const emptying = assessPredecessorConnections(b.nowMs, phase.emptying, held);
  const isEmpty = emptying.heldBy === "nothing";
  b.setPhase({
    ...phase,
    emptying: isEmpty ? terminateOwnEpochAfterPeerTookOver(b, phase, emptying, "predecessor_empty") : emptying,
  });
}

function terminateOwnEpochAfterPeerTookOver(
  b: StepBuilder,
  { epoch: { attempt, number }, sinceMs }: HandingOver,
  emptying: Emptying,
  kind: "predecessor_empty" | "drain_finished",
): Emptying {
  b.report({ kind, epoch: number, drainedMs: b.nowMs - sinceMs });
  b.addEffects({ kind: "signal", attempt, signal: "SIGTERM" });
  return { ...emptying, isEnding: true };
}

/**
 * Decides whether a predecessor is empty. It must have stopped listening, and both the kernel and Envoy must report no
 * connections.
 *
 * The kernel sees sockets that Envoy does not count yet (a client that has sent nothing). Envoy counts connections that
 * look like upstream sockets to the kernel (transparent listeners). Envoy's count must come from a stats flush after
 * the last listener closed, which also transfers the final counters, unless the predecessor was idle throughout. If
 * Envoy's count is hidden, the kernel's decides alone.
 */
function assessPredecessorConnections(
  nowMs: number,
  before: Emptying | undefined,
  held: RemainingConnections | undefined,
): Emptying {
  const problem = before?.problem;
  if (held === undefined) return { heldBy: "unseen", problem };
  const connections = Math.max(held.sockets, held.connections ?? 0);
  if (held.listens) return { heldBy: "listener", connections, problem };
  const closedAtFlush = before?.closedAtFlush ?? held.flush ?? 0;
  if (connections > 0) return { heldBy: "connections", connections, closedAtFlush, problem };
  const quietSinceMs = before?.quietSinceMs ?? nowMs;
  const isCountFinal = held.isIdle || held.flush === undefined || held.flush > closedAtFlush;
  const isEmpty = isCountFinal && nowMs - quietSinceMs >= EMPTY_FOR_MS;
  return { heldBy: isEmpty ? "nothing" : "connections", connections, closedAtFlush, quietSinceMs, problem };
}

/** Returns why `epochd drain --finish` cannot terminate the draining epoch now, or undefined if it can. */
export function explainWhyDrainCannotBeForcedToEnd(state: State, settings: Settings): Refusal | undefined {
  const { phase, envoys: { predecessor, peerEpoch } } = state;
  const number = drainingEpochNumber(state);
  const no = (why: string) => refusal("drain_not_finished", why);
  if (settings.onSupervisorDeath === "serve") {
    return no("a drain cannot be finished early with on_supervisor_death: serve");
  }
  if (phase.kind === "handing_over") {
    const where = settings.slot === undefined ? "in the new pod" : `in slot ${settings.slot.name === "a" ? "b" : "a"}`;
    const { epoch } = phase;
    return no(
      `epoch ${epoch.number} has its successor from another supervisor: run \`epochd drain --finish\` there, ${where}`,
    );
  }
  if (number === undefined) return no("no epoch drains");
  if (peerEpoch?.orphanPid !== undefined) return no(`epoch ${number} has no supervisor that could end it`);
  if (predecessor?.emptying?.isEnding) return no(`epoch ${number} ends already`);
  if (healthySuccessor(state, settings) !== undefined) return undefined;
  return no(`epoch ${number} can't be ended while a handoff is under way or the serving epoch is silent`);
}

/** Returns the number of the draining epoch, whether it belongs to this supervisor or a peer. */
export function drainingEpochNumber({ envoys: { peerEpoch, predecessor } }: State): number | undefined {
  return predecessor?.epoch.number ?? peerEpoch?.epoch;
}

/** Starts terminating the draining epoch, which closes its remaining connections. */
export function beginForcedEndOfDrain(b: StepBuilder): void {
  const { peerEpoch, predecessor, standIn: now } = b.state.envoys;
  const number = drainingEpochNumber(b.state);
  const successor = healthySuccessor(b.state, b.settings);
  if (
    number === undefined || successor === undefined ||
    explainWhyDrainCannotBeForcedToEnd(b.state, b.settings) !== undefined
  ) return;
  if (predecessor !== undefined) {
    const emptying = predecessor.emptying ?? { heldBy: "unseen" };
    b.setEnvoys({ predecessor: { ...predecessor, emptying: { ...emptying, isFinishRequested: true } } });
  } else if (peerEpoch !== undefined) b.setEnvoys({ peerEpoch: { ...peerEpoch, isFinishRequested: true } });
  if (now?.early !== "preparing" && peerEpochWithStandIn(b.state) !== number) {
    startStandIn(b, number, successor, "preparing");
  }
}

/**
 * Terminates the predecessor, if that is still wanted, now that a helper process (the stand-in) is ready to answer hot
 * restart RPCs in its place. A peer's epoch is terminated by the peer, which learns of the helper from owner.json.
 */
export function terminatePredecessorOnceStandInIsReady(b: StepBuilder): void {
  const { peerEpoch, predecessor, standIn: now } = b.state.envoys;
  if (now?.early !== "preparing" || now.step.kind !== "starting") return;
  const isUntilEmpty = b.settings.drain === "until_empty";
  if (peerEpoch?.epoch === now.epoch) {
    return isUntilEmpty || peerEpoch.isFinishRequested
      ? b.setEnvoys({ standIn: { ...now, early: "needed" } })
      : stopStandIn(b);
  }
  const emptying = predecessor?.epoch.number === now.epoch ? predecessor.emptying : undefined;
  const isMeant = (isUntilEmpty && emptying?.heldBy === "nothing") || emptying?.isFinishRequested === true;
  if (predecessor === undefined || !isMeant || healthySuccessor(b.state, b.settings) === undefined) {
    return stopStandIn(b);
  }
  const { epoch, drainsSinceMs } = predecessor;
  const drainedMs = b.nowMs - drainsSinceMs;
  b.setEnvoys({
    standIn: { ...now, early: "needed" },
    predecessor: {
      ...predecessor,
      overdueAfterMs: drainedMs + KILL_AFTER_MS,
      emptying: { ...emptying, isEnding: true },
    },
  });
  b.report({
    kind: emptying.isFinishRequested ? "drain_finished" : "predecessor_empty",
    epoch: epoch.number,
    drainedMs,
  });
  b.addEffects({ kind: "signal", attempt: epoch.attempt, signal: "SIGTERM" });
  b.setTimer("predecessor", KILL_AFTER_MS);
}

/**
 * Lets the predecessor keep draining, because the helper process (the stand-in) that would answer hot restart RPCs in
 * its place failed to start. Reports the problem once.
 */
export function onStandInFailed(b: StepBuilder, failed: StandIn | undefined, end: StandInEnd): void {
  const { peerEpoch, predecessor } = b.state.envoys;
  if (failed?.early !== "preparing" || failed.step.kind === "ending" || !("problem" in end)) return;
  if (peerEpoch?.epoch === failed.epoch) {
    const { isFinishRequested: _, ...rest } = peerEpoch;
    b.setEnvoys({ peerEpoch: rest });
    return b.report({ kind: "predecessor_kept", epoch: failed.epoch, problem: end.problem });
  }
  if (predecessor?.emptying === undefined || predecessor.epoch.number !== failed.epoch) return;
  const { problem } = end;
  const { emptying: { quietSinceMs: _, isFinishRequested: __, ...emptying }, epoch } = predecessor;
  b.setEnvoys({ predecessor: { ...predecessor, emptying: { ...emptying, problem } } });
  if (emptying.problem === undefined) b.report({ kind: "predecessor_kept", epoch: epoch.number, problem });
}

/**
 * Returns the healthy successor of the draining epoch, or undefined if there is none or an even older epoch is still
 * running.
 */
function healthySuccessor(state: State, { onSupervisorDeath }: Settings): Epoch | undefined {
  const { phase, envoys: { predecessor, thirdGenerations } } = state;
  const number = drainingEpochNumber(state);
  if (onSupervisorDeath === "serve" || number === undefined || thirdGenerations.length > 0) return undefined;
  // Only a serving epoch is published to peers, so during a shutdown only our own predecessor qualifies.
  const isWaiting = predecessor !== undefined && phase.kind === "stopping" &&
    phase.step.kind === "awaiting_predecessor";
  const isWell = phase.kind === "serving" && phase.health.kind === "answering";
  const newest = isWaiting ? phase.newest : isWell ? phase.epoch : undefined;
  return newest?.number === number + 1 ? newest : undefined;
}
