/**
 * Decides when a trigger needs approval from the fleet's gate, and when this node releases or keeps the fleet lock.
 *
 * @module
 */

import type { Epoch, Plan } from "../model/epoch.ts";
import type { AtGate, Gate, GateAnswer, GateRecord, Place } from "../model/gate.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Refusal, RefusalName } from "../model/refusal.ts";
import type { Pending, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { GATE_REST_FIRST_MS, GATE_REST_MAX_MS, PROVING_MS } from "../model/timing.ts";
import { newestEpoch } from "../envoys/running.ts";
import { forgetRefused, takenBack } from "./taken_back.ts";

/** What came of the work of others, or of no work at all: this node has not failed. */
const NO_FAILURE: readonly RefusalName[] = [
  "control_plane_away",
  "gate_closed",
  "handoff_elsewhere",
  "stopping",
  "superseded",
  "unchanged",
];

function change(b: StepBuilder, gate: Gate, patch: Partial<Gate>): void {
  b.set({ gate: { ...gate, ...patch } });
}

/** Enables the gate before the first start, and inherits any lock that the previous supervisor held. */
export function gateFound(b: StepBuilder, { place, admitted, isByDigest }: GateRecord): void {
  const held: Place | undefined = place &&
    { ...place, sinceMs: b.nowMs, isCertain: true, isInherited: true, leaves: 0 };
  b.set({
    gate: { trigger: undefined, place: held, talk: "none", digest: undefined, isProving: false, admitted, isByDigest },
    first: admitted ?? b.state.first,
  });
}

/** Returns whether the queued triggers may start as far as the gate is concerned. If not, requests approval. */
export function mayPass(b: StepBuilder, pending: Pending): boolean {
  const { gate } = b.state;
  if (gate === undefined || !pending.isGated) return true;
  if (gate.trigger?.isOpen) {
    change(b, gate, { trigger: undefined });
    return true;
  }
  const trigger: AtGate = gate.trigger ??
    { sinceMs: b.nowMs, tries: 0, why: undefined, awaySinceMs: undefined, isOpen: false };
  if (gate.talk !== "none") {
    change(b, gate, { trigger });
    return false;
  }
  const place: Place = gate.place ?? { sinceMs: b.nowMs, isCertain: false, leaves: 0 };
  change(b, gate, { trigger, place, talk: "asking" });
  const serving = newestEpoch(b.state)?.plan.bootstrapDigest;
  const refused = gate.isByDigest && pending.when === "changed" ? takenBack(b.state) : [];
  b.do({
    kind: "ask_gate",
    ...(serving === undefined ? {} : { serving }),
    ...(refused.length === 0 ? {} : { refused }),
  });
  return false;
}

/** Whether these triggers must acquire the fleet lock before their handoff. */
export function needsLock({ gate }: State, { isGated }: Pending): boolean {
  return isGated === true && gate !== undefined && !gate.isByDigest;
}

/** Whether the preflight found a different bootstrap from the one that the gate approved. */
export function passedOther({ gate }: State, { isGated }: Handoff, { bootstrapDigest }: Plan): boolean {
  return isGated === true && gate?.digest !== undefined && gate.digest !== bootstrapDigest;
}

/** Handles the gate's response to an approval request. */
export function gateAnswered(b: StepBuilder, answer: GateAnswer): void {
  const { gate } = b.state;
  if (gate === undefined || gate.talk !== "asking") return;
  const { trigger, place } = gate;
  switch (answer.kind) {
    case "open": {
      // A gate that approves by digest has no locks.
      const held = answer.digest === undefined && place ? { ...place, isCertain: true, isInherited: false } : undefined;
      change(b, gate, { talk: "none", place: held, digest: answer.digest, mark: answer.mark });
      if (answer.isAgain && answer.digest !== undefined) forgetRefused(b, answer.digest);
      return open(b, false);
    }
    case "closed": {
      // A refusal does not release a lock from an earlier request: it may be a 401, a 429 or a server error.
      change(b, gate, { talk: "none", place: place?.isCertain || place?.mayBeHeld ? place : undefined });
      if (trigger === undefined) return;
      const { why } = answer;
      if (trigger.why !== why) b.say({ kind: "gate_closed", why });
      const { sinceMs, tries } = trigger;
      return rest(b, { sinceMs, tries, why, awaySinceMs: undefined, isOpen: false });
    }
    case "away":
      change(b, gate, { talk: "none", place: place && { ...place, mayBeHeld: true } });
      if (trigger !== undefined) away(b, trigger, answer.problem);
      return;
  }
}

function open(b: StepBuilder, isAway: boolean): void {
  const { gate } = b.state;
  if (gate?.trigger === undefined) return;
  change(b, gate, { trigger: { ...gate.trigger, isOpen: true } });
  b.say({ kind: "gate_passed", waitedMs: b.nowMs - gate.trigger.sinceMs, isAway });
}

/**
 * Retries an unreachable gate. After `gate_wait` it reports the outage again, or proceeds without approval if so
 * configured.
 */
function away(b: StepBuilder, trigger: AtGate, problem: string): void {
  const { gateWaitMs, gateWhenUnreachable: policy } = b.settings;
  const awaySinceMs = trigger.awaySinceMs ?? b.nowMs;
  const awayMs = b.nowMs - awaySinceMs;
  const isOver = awayMs >= gateWaitMs;
  const isNews = trigger.awaySinceMs === undefined || (isOver && trigger.isOverdue !== true);
  if (isNews) b.say({ kind: "gate_away", problem, awayMs, policy });
  const now: AtGate = {
    ...trigger,
    why: problem,
    awaySinceMs,
    ...(isOver ? { isOverdue: true } : {}),
    ...(policy === "go" ? { goesAtMs: awaySinceMs + gateWaitMs } : {}),
  };
  if (!isOver || policy === "wait") return rest(b, now, isOver ? undefined : gateWaitMs - awayMs);
  const { gate } = b.state;
  if (gate !== undefined) change(b, gate, { trigger: now, digest: undefined });
  open(b, true);
}

function rest(b: StepBuilder, trigger: AtGate, atMostMs = Infinity): void {
  const { gate } = b.state;
  if (gate === undefined) return;
  change(b, gate, { talk: "resting", trigger: { ...trigger, tries: trigger.tries + 1 } });
  b.timer("gate", Math.min(restMs(trigger.tries), atMostMs));
}

function restMs(tries: number): number {
  return Math.min(GATE_REST_MAX_MS, GATE_REST_FIRST_MS * 2 ** Math.min(tries, 10));
}

/** Ends the backoff, so that the next step repeats any request that is still needed. */
export function gateRested(b: StepBuilder): void {
  const { gate } = b.state;
  if (gate?.talk === "resting") change(b, gate, { talk: "none" });
}

/**
 * Cancels the approval request of a trigger that no longer waits, and releases the fleet lock once nothing needs it.
 */
export function keepGate(b: StepBuilder): void {
  const { gate, pending } = b.state;
  if (gate === undefined) return;
  if (gate.trigger !== undefined && pending?.told !== "gate") change(b, gate, { trigger: undefined });
  // An approval is valid only in the step in which it arrives.
  else if (gate.trigger?.isOpen) change(b, gate, { trigger: { ...gate.trigger, isOpen: false } });
  const now = b.state.gate ?? gate;
  const { place, talk } = now;
  if (place === undefined || !mayGo(b.state, place)) return;
  // The first release attempt skips the backoff, because a shutdown has no time for it.
  if (talk !== "none" && !(talk === "resting" && place.leaves === 0)) return;
  // Cancel the retry, or it would reacquire the lock that was just released.
  if (place.isReleased && b.state.retry?.isGated) b.set({ retry: undefined });
  change(b, now, { talk: "leaving" });
  b.do({ kind: "leave_gate" });
}

function mayGo(state: State, { keptFor, isReleased, isInherited }: Place): boolean {
  const { gate, phase, retry } = state;
  if (isReleased && phase.kind !== "replacing") return true;
  if (keptFor !== undefined) return false;
  // A start that is refused, for example because the base id is in use, must not release the running supervisor's lock.
  if (isInherited && (phase.kind === "stopping" || phase.kind === "ended")) return false;
  switch (phase.kind) {
    case "serving":
      return !gate?.trigger && !gate?.isProving && !isOnTrial(state) && !retry?.isGated;
    case "stopping":
      return phase.after === undefined;
    case "handing_over":
    case "superseded":
    case "standing_by":
    case "ended":
      return true;
    case "idle":
    case "joining":
    case "starting":
    case "pausing":
    case "replacing":
      return false;
  }
}

/** Whether the serving epoch still awaits a verdict on its traffic, or its binary is on probation. */
function isOnTrial({ trial, verdict }: State): boolean {
  return trial !== undefined || (verdict !== undefined && verdict.step.kind !== "over");
}

/** Handles the result of releasing the fleet lock. A failed release is retried with backoff. */
export function gateLeft(b: StepBuilder, problem: string | undefined): void {
  const { gate } = b.state;
  if (gate?.talk !== "leaving") return;
  const { place } = gate;
  if (problem === undefined || place === undefined) {
    change(b, gate, { talk: "none", place: undefined });
    if (place?.isCertain) b.say({ kind: "gate_left", heldMs: b.nowMs - place.sinceMs });
    return;
  }
  if (place.leaves === 0) b.say({ kind: "gate_away", problem, awayMs: 0, policy: "wait" });
  change(b, gate, { talk: "resting", place: { ...place, leaves: place.leaves + 1 } });
  b.timer("gate", restMs(place.leaves));
}

/** Releases the fleet lock at an operator's request, even if this supervisor has no record of holding it. */
export function releasePlace(b: StepBuilder): void {
  const { gate } = b.state;
  if (gate === undefined) return;
  const { sinceMs, leaves } = gate.place ?? { sinceMs: b.nowMs, leaves: 0 };
  change(b, gate, { place: { sinceMs, leaves, isCertain: true, isReleased: true } });
}

/** Keeps the fleet lock after a failed handoff or an early crash, so that no other node applies the change. */
export function keepPlace(b: StepBuilder, { name, detail }: Refusal): void {
  const { gate } = b.state;
  if (!gate?.place?.isCertain || gate.place.isReleased || NO_FAILURE.includes(name)) return;
  change(b, gate, { place: { ...gate.place, keptFor: detail, isInherited: false } });
  if (gate.place.keptFor === detail) return;
  b.do({ kind: "keep_place", why: detail });
  b.say({ kind: "gate_kept", why: detail });
}

/** Allows the fleet lock to be released again, because the failed change has been reverted or replaced. */
export function putBack(b: StepBuilder): void {
  const { gate } = b.state;
  if (gate?.place?.keptFor === undefined) return;
  change(b, gate, { place: { ...gate.place, keptFor: undefined } });
}

/** Starts the probation of a LIVE epoch. Until it ends, other nodes wait and a restart uses the previous bootstrap. */
export function beginProving(b: StepBuilder, { plan }: Epoch, isWished: boolean): void {
  if (isWished) putBack(b);
  const { gate } = b.state;
  if (gate === undefined) return;
  change(b, gate, { isProving: true });
  b.timer("proving", Math.max(PROVING_MS, b.settings.rollbackWithinMs));
  // The approved bootstrap has started successfully, so reset its count of failed starts.
  if (snapshotOf(plan) === gate.admitted) b.do({ kind: "keep_admitted", bootstrap: gate.admitted });
}

/**
 * Ends the probation, and saves the serving bootstrap as the one for the next start.
 *
 * @param runsWatchedFiles Whether the serving epoch runs the current content of the watched files.
 */
export function proved(b: StepBuilder, runsWatchedFiles: boolean): void {
  const { gate } = b.state;
  const newest = newestEpoch(b.state);
  if (gate === undefined) return;
  if (isOnTrial(b.state)) return b.timer("proving", PROVING_MS);
  const admitted = newest === undefined ? gate.admitted : snapshotOf(newest.plan);
  change(b, gate, { isProving: false, admitted });
  // The failed change was reverted before this supervisor started, so it will never see an edit.
  if (runsWatchedFiles && gate.place?.isInherited) putBack(b);
  if (admitted !== undefined && admitted !== gate.admitted) b.do({ kind: "keep_admitted", bootstrap: admitted });
}

/** Extends the probation to `gate_wait` when the epoch's traffic was inconclusive. */
export function notJudged(b: StepBuilder): void {
  if (b.state.gate?.isProving) b.timer("proving", b.settings.gateWaitMs);
}

function snapshotOf({ bootstrapPath }: Plan): string {
  return bootstrapPath.slice(bootstrapPath.lastIndexOf("/") + 1);
}

/** Returns the digest of the approved bootstrap that the next start may use, as a list of zero or one. */
export function admittedDigest({ gate }: State): readonly string[] {
  return gate?.admitted === undefined ? [] : [gate.admitted.split(".", 1)[0]!];
}
