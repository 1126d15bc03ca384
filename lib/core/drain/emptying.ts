// Owns: the end of a predecessor before its time, the one signal to an Envoy with a successor: of one that is proven empty (`drain:
// until_empty`), or by `epochd drain --finish`. Must not: signal one before what takes its place is ready, here or at the peer whose epoch succeeds it.

import { HELD_POLL_FIRST_MS, HELD_POLL_MS, KILL_AFTER_MS, SETTLED_MS } from "../model/timing.ts";
import type { Emptying, StandIn } from "../model/envoys.ts";
import type { Epoch } from "../model/epoch.ts";
import type { Event, Held, StandInEnd } from "../model/event.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver } from "../model/peer_phases.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { hasPeerSuccessor } from "../coordination/coordination.ts";
import { endStandIn, relievedEpoch, standIn } from "./stand_in.ts";

/** From LIVE of its successor on, or from the setting on; the longer it drains, the less often it is looked at. */
export function beginEmptying(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (b.settings.drain !== "until_empty" || predecessor === undefined) return;
  const paceMs = Math.round((b.nowMs - predecessor.drainsSinceMs) / 4);
  b.timer("held", Math.min(HELD_POLL_MS, Math.max(HELD_POLL_FIRST_MS, paceMs)));
}

/** Asks what the predecessor still holds, as long as it drains. */
export function askHeld(b: StepBuilder): void {
  const { predecessor } = b.state.envoys;
  if (predecessor === undefined || predecessor.emptying?.isEnding) return;
  beginEmptying(b);
  const successor = successorOf(b.state, b.settings);
  if (b.settings.drain !== "until_empty" || successor === undefined) return;
  const { epoch: { attempt, plan: { admin } }, emptying } = predecessor;
  const by = { successor: successor.attempt, successorAdmin: successor.plan.admin };
  b.do({ kind: "ask_held", attempt, admin, ...by, isDeaf: emptying?.closedAtFlush !== undefined });
}

/**
 * The same of an epoch with another supervisor's successor, once that supervisor says that its stand-in is ready. Where an operator has asked that
 * supervisor for its end, it ends now.
 */
export function askHeldByPeers(
  b: StepBuilder,
  phase: HandingOver,
  seen: PeerObservation,
): Emptying | undefined {
  const { epoch: { number, attempt, plan: { admin } }, emptying } = phase;
  if (emptying?.isEnding) return emptying;
  const { handoffUnderWay, mine, owner, sameBoot } = seen;
  // A new successor holds the lock until its own word is there: what is read meanwhile is that of a dead one.
  const isPresent = !mine && sameBoot === true && handoffUnderWay !== true &&
    hasPeerSuccessor(b.state, phase.epoch, seen);
  if (!isPresent || owner?.epoch !== number + 1 || owner.standsInFor !== number) return emptying;
  if (owner.endsNow) return endForPeer(b, phase, emptying ?? { heldBy: "unseen", connections: 0 }, "drain_finished");
  const mayEndAtMs = (emptying?.quietSinceMs ?? -Infinity) + SETTLED_MS;
  if (b.settings.drain !== "until_empty" || b.nowMs < mayEndAtMs) return emptying;
  const isDeaf = emptying?.closedAtFlush !== undefined;
  b.do({ kind: "ask_held", attempt, admin, successorAdmin: owner.admin, isDeaf });
  return emptying;
}

/** What the predecessor holds, or that it can't be known. One that is empty gets a stand-in, and then its end. */
export function heldSeen(b: StepBuilder, { attempt, held }: Extract<Event, { kind: "held" }>): void {
  const { phase } = b.state;
  if (phase.kind === "handing_over" && phase.epoch.attempt === attempt) return heldByPeersSeen(b, phase, held);
  const { predecessor, standIn: now } = b.state.envoys;
  if (predecessor?.epoch.attempt !== attempt || predecessor.emptying?.isEnding || predecessor.emptying?.isAsked) return;
  const emptying = judge(b.nowMs, predecessor.emptying, held);
  b.setEnvoys({ predecessor: { ...predecessor, emptying } });
  // Where it may end then; a look at its sockets goes through those of the whole machine.
  if (emptying.quietSinceMs === b.nowMs) b.timer("held", SETTLED_MS);
  const successor = b.settings.drain === "until_empty" ? successorOf(b.state, b.settings) : undefined;
  if (emptying.heldBy !== "nothing" || successor === undefined || now?.early === "preparing") return;
  standIn(b, predecessor.epoch.number, successor, "preparing");
}

/** Its stand-in waits at the peer. The setting may have changed since the question. */
function heldByPeersSeen(b: StepBuilder, phase: HandingOver, held: Held | undefined): void {
  if (b.settings.drain !== "until_empty" || phase.emptying?.isEnding || phase.vanishedSinceMs !== undefined) return;
  const emptying = judge(b.nowMs, phase.emptying, held);
  const isEmpty = emptying.heldBy === "nothing";
  b.to({ ...phase, emptying: isEmpty ? endForPeer(b, phase, emptying, "predecessor_empty") : emptying });
}

function endForPeer(
  b: StepBuilder,
  { epoch: { attempt, number }, sinceMs }: HandingOver,
  emptying: Emptying,
  kind: "predecessor_empty" | "drain_finished",
): Emptying {
  b.say({ kind, epoch: number, drainedMs: b.nowMs - sinceMs });
  b.do({ kind: "signal", attempt, signal: "SIGTERM" });
  return { ...emptying, isEnding: true };
}

/**
 * It accepts no more once it listens no more, so that connections only become fewer. The kernel shows sockets that Envoy does not count (a
 * client that has said nothing yet), Envoy counts connections that can't be told from upstream ones (transparent listeners): both have to say
 * that there is none, and Envoy by a flush that came after the last listener was closed, which hands over its counters too. One that was idle all
 * the time has none to hand over.
 */
function judge(nowMs: number, before: Emptying | undefined, held: Held | undefined): Emptying {
  const problem = before?.problem === undefined ? {} : { problem: before.problem };
  if (held === undefined) return { heldBy: "unseen", connections: 0, ...problem };
  const connections = Math.max(held.sockets, held.connections);
  if (held.listens) return { heldBy: "listener", connections, ...problem };
  const closedAtFlush = before?.closedAtFlush ?? held.flush;
  if (connections > 0) return { heldBy: "connections", connections, closedAtFlush, ...problem };
  const quietSinceMs = before?.quietSinceMs ?? nowMs;
  const isEmpty = (held.isIdle || held.flush > closedAtFlush) && nowMs - quietSinceMs >= SETTLED_MS;
  return { heldBy: isEmpty ? "nothing" : "connections", connections, closedAtFlush, quietSinceMs, ...problem };
}

/** Why what drains can't be ended now; undefined where it can. */
export function finishingRefusal(state: State, settings: Settings): Refusal | undefined {
  const { phase, envoys: { predecessor, peerEpoch } } = state;
  const number = drainingEpoch(state);
  const no = (why: string) => refusal("drain_not_finished", why);
  if (settings.onSupervisorDeath === "serve") {
    return no("with on_supervisor_death: serve a predecessor keeps its time: it may be another supervisor's");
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
  if (successorOf(state, settings) !== undefined) return undefined;
  return no(`epoch ${number} can't be ended while a handoff is under way or the serving epoch is silent`);
}

/** What drains beside the newest epoch, here or at a peer. */
export function drainingEpoch({ envoys: { peerEpoch, predecessor } }: State): number | undefined {
  return predecessor?.epoch.number ?? peerEpoch?.epoch;
}

/** Ends what drains, with the connections that it still holds. */
export function finishDrain(b: StepBuilder): void {
  const { peerEpoch, predecessor, standIn: now } = b.state.envoys;
  const number = drainingEpoch(b.state);
  const successor = successorOf(b.state, b.settings);
  if (number === undefined || successor === undefined || finishingRefusal(b.state, b.settings) !== undefined) return;
  if (predecessor !== undefined) {
    const emptying = predecessor.emptying ?? { heldBy: "unseen", connections: 0 };
    b.setEnvoys({ predecessor: { ...predecessor, emptying: { ...emptying, isAsked: true } } });
  } else if (peerEpoch !== undefined) b.setEnvoys({ peerEpoch: { ...peerEpoch, isAsked: true } });
  if (now?.early !== "preparing" && relievedEpoch(b.state) !== number) standIn(b, number, successor, "preparing");
}

/**
 * The stand-in is ready: the predecessor is ended, if it is still to end by the setting of now, or was asked to. A peer's is ended by that peer, which
 * reads of this in owner.json.
 */
export function standInReady(b: StepBuilder): void {
  const { peerEpoch, predecessor, standIn: now } = b.state.envoys;
  if (now?.early !== "preparing" || now.step.kind !== "starting") return;
  const isUntilEmpty = b.settings.drain === "until_empty";
  if (peerEpoch?.epoch === now.epoch) {
    return isUntilEmpty || peerEpoch.isAsked ? b.setEnvoys({ standIn: { ...now, early: "needed" } }) : endStandIn(b);
  }
  const emptying = predecessor?.epoch.number === now.epoch ? predecessor.emptying : undefined;
  const isMeant = (isUntilEmpty && emptying?.heldBy === "nothing") || emptying?.isAsked === true;
  if (predecessor === undefined || !isMeant || successorOf(b.state, b.settings) === undefined) return endStandIn(b);
  const { epoch, drainsSinceMs } = predecessor;
  const drainedMs = b.nowMs - drainsSinceMs;
  b.setEnvoys({
    standIn: { ...now, early: "needed" },
    predecessor: { ...predecessor, boundMs: drainedMs + KILL_AFTER_MS, emptying: { ...emptying, isEnding: true } },
  });
  b.say({ kind: emptying.isAsked ? "drain_finished" : "predecessor_empty", epoch: epoch.number, drainedMs });
  b.do({ kind: "signal", attempt: epoch.attempt, signal: "SIGTERM" });
  b.timer("predecessor", KILL_AFTER_MS);
}

/** The stand-in `failed`: the predecessor keeps its full time, unless a later try works. Told once. */
export function keepPredecessor(b: StepBuilder, failed: StandIn | undefined, end: StandInEnd): void {
  const { peerEpoch, predecessor } = b.state.envoys;
  if (failed?.early !== "preparing" || failed.step.kind === "ending" || !("problem" in end)) return;
  if (peerEpoch?.epoch === failed.epoch) {
    const { isAsked: _, ...rest } = peerEpoch;
    b.setEnvoys({ peerEpoch: rest });
    return b.say({ kind: "predecessor_kept", epoch: failed.epoch, problem: end.problem });
  }
  if (predecessor?.emptying === undefined || predecessor.epoch.number !== failed.epoch) return;
  const { problem } = end;
  const { emptying: { quietSinceMs: _, isAsked: __, ...emptying }, epoch } = predecessor;
  b.setEnvoys({ predecessor: { ...predecessor, emptying: { ...emptying, problem } } });
  if (emptying.problem === undefined) b.say({ kind: "predecessor_kept", epoch: epoch.number, problem });
}

/** The epoch that serves well beside what drains, or waits for its predecessor's end at a stop. None while a third generation is left. */
function successorOf(state: State, { onSupervisorDeath }: Settings): Epoch | undefined {
  const { phase, envoys: { predecessor, thirdGenerations } } = state;
  const number = drainingEpoch(state);
  if (onSupervisorDeath === "serve" || number === undefined || thirdGenerations.length > 0) return undefined;
  // A peer hears only of an epoch that serves.
  const isWaiting = predecessor !== undefined && phase.kind === "stopping" &&
    phase.step.kind === "awaiting_predecessor";
  const isWell = phase.kind === "serving" && phase.health.kind === "answering";
  const newest = isWaiting ? phase.newest : isWell ? phase.epoch : undefined;
  return newest?.number === number + 1 ? newest : undefined;
}
