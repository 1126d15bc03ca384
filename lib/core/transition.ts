/**
 * The entry point of the core: a pure function from state, event and settings to the next state, effects and facts. It
 * uses no clock, promise or randomness.
 *
 * @module
 */

import type { Event, TimerName } from "./model/event.ts";
import type { Settings } from "./model/settings.ts";
import type { State } from "./model/state.ts";
import type { PhaseChange } from "./model/phase_change.ts";
import { type Step, StepBuilder } from "./model/step_builder.ts";
import { isAwaited } from "./envoys/stale_events.ts";
import { predecessorIsOverdue, reapDraining, thirdGenerationIsOverdue } from "./drain/draining.ts";
import { askHeld, finishDrain, heldSeen, keepPredecessor, standInReady } from "./drain/emptying.ts";
import { successorOf } from "./envoys/running.ts";
import { keepPeerEpoch, peerEpochObserved } from "./drain/peer_epoch.ts";
import { keepPeersInformed, publish } from "./coordination/coordination.ts";
import { beginJoining, joining } from "./peers/joining.ts";
import { enterStandingBy, standingBy } from "./peers/standing_by.ts";
import { judge, settleVerdict } from "./probation/judgement.ts";
import { askTraffic, trafficSeen } from "./probation/sampling.ts";
import { dropTakeover, slotNamed } from "./triggers/desired_slot.ts";
import { enterHandingOver, handingOver, supersede, superseded } from "./peers/handing_over.ts";
import { readiness, refreshMarker } from "./status/readiness.ts";
import { beginFirst, pausing, starting } from "./lifecycle/starting.ts";
import { hearOfLiveChild } from "./handoff/live_unheard.ts";
import { replacing } from "./handoff/replacing.ts";
import { reopenLogs } from "./serving/log_reopening.ts";
import { beginAfresh } from "./lifecycle/recovery.ts";
import { refusedFound } from "./probation/refused_plans.ts";
import { serving } from "./serving/serving.ts";
import { linksWritten, settleSwitch } from "./probation/trial.ts";
import { retune, unwatched } from "./serving/settings_change.ts";
import { takeTurn, waited } from "./handoff/scheduling.ts";
import { gateAnswered, gateFound, gateLeft, gateRested, keepGate, proved, releasePlace } from "./gate/gate.ts";
import { afterPredecessor, keepStandIn, standInHeard, standInWaited } from "./drain/stand_in.ts";
import { enterStopping, lastLeft, predecessorGone, stopAsked, stopping } from "./lifecycle/shutdown.ts";
import { accept, checkedEarly, contentSeen, debounceOver, namedFileChanged, unchanged } from "./triggers/triggers.ts";

/** Handles one event. A service that has ended ignores all events. */
export function transition(state: State, event: Event, settings: Settings): Step {
  const b = new StepBuilder(state, event.atMs, settings);
  if (state.phase.kind === "ended") return b.step();
  if (isAwaited(state, event)) dispatch(b, event);
  else {
    b.set({ lateAnswers: state.lateAnswers + 1 });
    b.say({ kind: "late_answer", of: event.kind, attempt: "attempt" in event ? event.attempt : 0 });
  }
  for (let change = b.takeChange(); change !== undefined; change = b.takeChange()) enter(b, change);
  dropTakeover(b);
  keepPeerEpoch(b);
  keepStandIn(b);
  settleSwitch(b);
  settleVerdict(b);
  takeTurn(b);
  keepGate(b);
  reopenLogs(b);
  readiness(b, state);
  keepPeersInformed(b, state);
  return b.step();
}

function dispatch(b: StepBuilder, event: Event): void {
  switch (event.kind) {
    case "start":
      if (b.state.phase.kind !== "idle") return;
      if (b.settings.slot !== undefined) return enterStandingBy(b);
      return b.settings.crossPod ? beginJoining(b, 0) : beginFirst(b);
    case "trigger":
      return accept(b, event.trigger);
    case "content":
      return contentSeen(b, event.subject, event.content, event.jitter);
    case "named_file_changed":
      return namedFileChanged(b, event.path, event.jitter);
    case "checked_early":
      return checkedEarly(b, event.refusal, event.looked);
    case "watch":
      b.set({ watch: { ...b.state.watch, [event.subject]: event.mode } });
      return b.say({ kind: "watch_changed", subject: event.subject, mode: event.mode, why: event.why });
    case "unwatched":
      return unwatched(b, event.subject);
    case "slot_named":
      return slotNamed(b, event.slot);
    case "refused_found":
      return refusedFound(b, event.refused, event.first);
    case "gate_found":
      return gateFound(b, event.record);
    case "gate_answered":
      return gateAnswered(b, event.answer);
    case "gate_left":
      return gateLeft(b, event.problem);
    case "release_place":
      return releasePlace(b);
    case "settings":
      return retune(b);
    case "stop":
      return stopAsked(b, event.source);
    case "finish_drain":
      return finishDrain(b);
    case "reopen_logs":
      return b.set({ reopenWanted: true });
    case "handoff_lock":
      if (event.taken) b.set({ handoffLock: true });
      return byPhase(b, event);
    case "marker":
      return markerAnswered(b, event.problem);
    case "binary_not_kept":
      return b.say({ kind: "binary_not_kept", problem: event.problem });
    case "links_written":
      return linksWritten(b);
    case "published":
      return publishAnswered(b, event.problem);
    case "peers_observed":
      peerEpochObserved(b, event.askedAtMs, event.observation);
      return byPhase(b, event);
    case "timer":
      return timer(b, event, event.name);
    case "child_exited":
      return childExited(b, event);
    case "held":
      return heldSeen(b, event);
    case "traffic":
      trafficSeen(b, event);
      return judge(b);
    case "stand_in_ready":
      return standInReady(b);
    case "stand_in_began":
    case "stand_in_ended": {
      const { standIn } = b.state.envoys;
      standInHeard(b, event);
      if (event.kind === "stand_in_ended") keepPredecessor(b, standIn, event.end);
      return byPhase(b, event);
    }
    default:
      return byPhase(b, event);
  }
}

/** Handles an Envoy's exit. Draining Envoys are reaped here in any phase; other exits go to the phase's handler. */
function childExited(b: StepBuilder, event: Extract<Event, { kind: "child_exited" }>): void {
  const { attempt, exit } = event;
  hearOfLiveChild(b, attempt, exit);
  const { predecessor } = b.state.envoys;
  const role = reapDraining(b, attempt, exit);
  if (role === undefined) return byPhase(b, event);
  const { phase } = b.state;
  if (role === "third_generation") return lastLeft(b);
  const successor = successorOf(phase);
  if (predecessor !== undefined && successor !== undefined) {
    afterPredecessor(b, predecessor.epoch.number, successor.epoch, exit, successor.isTold);
  }
  if (phase.kind === "stopping") return predecessorGone(b, phase);
}

function timer(b: StepBuilder, event: Event, name: TimerName): void {
  switch (name) {
    case "debounce":
    case "debounce_max":
      return debounceOver(b);
    case "jitter":
    case "min_gap":
      return waited(b);
    case "gate":
      return gateRested(b);
    case "proving":
      return proved(b, unchanged(b.state));
    case "marker":
      return refreshMarker(b);
    case "heartbeat":
      return publish(b);
    case "retry":
      return retry(b);
    case "trial":
      return b.set({ trial: undefined });
    case "predecessor":
      return predecessorIsOverdue(b);
    case "third_generation":
      return thirdGenerationIsOverdue(b);
    case "held":
      return askHeld(b);
    case "traffic":
      return askTraffic(b);
    case "stand_in":
      return standInWaited(b);
    default:
      return byPhase(b, event);
  }
}

function byPhase(b: StepBuilder, event: Event): void {
  const { phase } = b.state;
  switch (phase.kind) {
    case "idle":
    case "ended":
      return;
    case "starting":
      return starting(b, phase, event);
    case "pausing":
      return pausing(b, phase, event);
    case "serving":
      return serving(b, phase, event);
    case "replacing":
      return replacing(b, phase, event);
    case "stopping":
      return stopping(b, phase, event);
    case "joining":
      return joining(b, phase, event);
    case "handing_over":
      return handingOver(b, phase, event);
    case "superseded":
      return superseded(b, phase, event);
    case "standing_by":
      return standingBy(b, phase, event);
  }
}

/** Carries out a phase change that a handler requested with `b.next`. */
function enter(b: StepBuilder, change: PhaseChange): void {
  switch (change.kind) {
    case "join":
      return beginJoining(b, change.tries, { wish: change.wish });
    case "start_afresh":
      return beginAfresh(b, change.goal);
    case "stop":
      return enterStopping(b, change.stopping);
    case "hand_over":
      return enterHandingOver(b, change);
    case "stand_by":
      return enterStandingBy(b, change);
    case "supersede":
      return supersede(b, change.epoch, change.exit, undefined, false);
  }
}

function retry(b: StepBuilder): void {
  const { retry } = b.state;
  if (retry === undefined) return;
  const { when, isGated = false } = retry;
  accept(b, { source: "retry", requests: [], when, force: false, isGated, jitter: 0 });
}

function publishAnswered(b: StepBuilder, problem: string | undefined): void {
  if (problem === b.state.publishProblem) return;
  b.set({ publishProblem: problem });
  if (problem === undefined) b.say({ kind: "publish_back" });
  else b.say({ kind: "publish_failed", problem });
}

function markerAnswered(b: StepBuilder, problem: string | undefined): void {
  if (problem === b.state.markerProblem) return;
  b.set({ markerProblem: problem });
  if (problem === undefined) b.say({ kind: "marker_back" });
  else b.say({ kind: "marker_failed", problem });
}
