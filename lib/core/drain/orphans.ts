// Owns: Envoys that have outlived their supervisor: one that still initialises when the next supervisor comes, and those that a stop
// must not leave behind. Must not: signal an orphan that a living supervisor's Envoy succeeds: its successor ends it.

import type { StepBuilder } from "../model/step_builder.ts";
import type { Event } from "../model/event.ts";
import type { Orphan, Unfinished } from "../model/orphan.ts";
import type { Joining } from "../model/peer_phases.ts";
import type { Settings } from "../model/settings.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { Stopping, StopStep } from "../model/state.ts";
import { KILL_AFTER_MS, LOOK_FAST_MS } from "../model/timing.ts";
import { standBy } from "./stand_in.ts";

/** The step of a stop in which orphans are ended. */
export type EndingOrphans = Extract<StopStep, { kind: "ending_orphans" }>;

/** How long an orphan may initialise whose parent is gone: as long as a start takes that waits for no parent. */
const ALONE_MS = 3_000;
/** A process that SIGKILL does not end within this is stuck in the kernel. */
const UNENDING_MS = 3 * KILL_AFTER_MS;

/**
 * An Envoy that was started last and is not LIVE: its flag must not be cleared, nor another one be started. It gets what is left of its
 * live_timeout, since its control plane may come back as for any other; then it is killed (docs/adr/0007). Returns whether it is waited
 * for, or why that is over.
 */
export function awaitUnfinished(b: StepBuilder, phase: Joining, seen: PeerObservation): "none" | "waiting" | string {
  const unfinished = seen.launches?.unfinished;
  // If it answers LIVE, the flag belongs to a dead child that no supervisor recorded (without `serve`).
  if (unfinished === undefined || isLive(seen, unfinished.epoch)) return "none";
  const { epoch, pid, ageMs, isOrphan } = unfinished;
  // Without its parent it waits for the parent's answers for ever, and no epoch serves while it is waited for.
  const isAlone = isOrphan && epoch > 0 && !seen.slots.some((slot) => slot !== epoch % 3);
  const leftMs = (isAlone ? Math.min(ALONE_MS, b.settings.liveTimeoutMs) : b.settings.liveTimeoutMs) - ageMs;
  if (leftMs < -UNENDING_MS - (isOrphan ? 0 : b.settings.liveTimeoutMs)) {
    return `epoch ${epoch} (pid ${pid}) of another supervisor initialises for ${
      Math.round(ageMs / 1000)
    } s and can't be ended`;
  }
  // The parent of this one may have lost its own; that is asked once.
  if (isOrphan && epoch > 0 && phase.awaited !== pid && seen.slots.includes((epoch - 1) % 3)) {
    standBy(b, epoch - 1, seen);
  }
  if (isOrphan && leftMs <= 0) endUnfinished(b, unfinished);
  else if (phase.awaited !== pid) b.say({ kind: "orphan_awaited", epoch, pid, boundMs: Math.max(0, leftMs) });
  // What is decided next begins when it is LIVE, or gone.
  b.to({ ...phase, awaited: pid, sinceMs: b.nowMs });
  b.timer("observe_peers", LOOK_FAST_MS);
  return "waiting";
}

function isLive({ identity }: PeerObservation, epoch: number): boolean {
  return identity?.epoch === epoch && identity.state === "LIVE";
}

/** The successor that an epoch hands over to: its supervisor was killed and will not end it. */
export function endStuckSuccessor(b: StepBuilder, seen: PeerObservation): void {
  const unfinished = seen.launches?.unfinished;
  if (unfinished?.isOrphan === true && unfinished.ageMs >= b.settings.liveTimeoutMs) endUnfinished(b, unfinished);
}

function endUnfinished(b: StepBuilder, { epoch, pid }: Unfinished, why: "not_live" | "stop" = "not_live"): void {
  b.say({ kind: "orphan_ending", epoch, pid, signal: "SIGKILL", why });
  b.do({ kind: "signal_orphan", pid, signal: "SIGKILL", unlessLive: true });
}

/** Whether a stop that has ended all that is its own may find Envoys of supervisors that are gone. */
export function mayLeaveOrphans({ onSupervisorDeath }: Settings, { times, exitCode, step }: Stopping): boolean {
  return onSupervisorDeath === "serve" && times > 0 && exitCode === 0 && step.kind !== "ending_orphans";
}

/** Nothing of this supervisor lives any more: on to what others have left. */
export function beginEndingOrphans(b: StepBuilder, phase: Stopping): void {
  b.to({
    ...phase,
    step: { kind: "ending_orphans", sinceMs: b.nowMs, attempt: undefined, newest: undefined, stage: "looking" },
  });
  lookForOrphans(b);
}

function lookForOrphans(b: StepBuilder): void {
  b.do({ kind: "observe_peers", askOwner: true, probeLock: true });
  b.timer("observe_peers", LOOK_FAST_MS);
}

/** Every event while orphans are drained and ended. Returns true when none is left, or another supervisor is in charge. */
export function endingOrphans(b: StepBuilder, phase: Stopping, step: EndingOrphans, event: Event): boolean {
  if (event.kind === "timer" && event.name === "observe_peers") lookForOrphans(b);
  if (event.kind === "timer" && (event.name === "drain" || event.name === "kill")) hurry(b, phase, step);
  if (event.kind !== "peers_observed" || event.askedAtMs < step.sinceMs) return false;
  const { launches, handoffUnderWay } = event.observation;
  const newest = launches?.orphans[0];
  const isOver = step.stage !== "draining" && b.nowMs - step.sinceMs > b.settings.drainTimeMs + UNENDING_MS;
  // A supervisor that starts now takes over from it.
  if (newest === undefined || handoffUnderWay === true || isOver) {
    return true;
  }
  if (step.stage === "looking") drain(b, phase, step, newest, event.observation);
  return false;
}

/** Drains an orphan like an own epoch: its listeners close gracefully, and at the end of the drain time it is told to end. */
function drain(
  b: StepBuilder,
  phase: Stopping,
  step: EndingOrphans,
  newest: Orphan,
  { owner, sameBoot, launches }: PeerObservation,
): void {
  // SIGTERM would also end its parent, which serves and has not drained (docs/adr/0007).
  if (launches?.unfinished !== undefined) return endUnfinished(b, launches.unfinished, "stop");
  const isDrained = phase.times > 1;
  if (isDrained || owner === undefined || sameBoot !== true) return tell(b, phase, step, newest, "SIGTERM");
  const attempt = b.nextAttempt();
  const boundMs = Math.max(b.settings.drainTimeMs, owner.drainTimeMs);
  b.to({ ...phase, step: { ...step, attempt, newest, stage: "draining" } });
  b.do({ kind: "drain", attempt, admin: owner.admin, form: "listeners" });
  b.timer("drain", boundMs);
  b.say({ kind: "drain_began", epoch: newest.epoch, boundMs, form: "listeners" });
}

/** The drain is over, or is cut short: SIGTERM, then SIGKILL for an orphan that is still there. */
export function hurry(b: StepBuilder, phase: Stopping, step: EndingOrphans): void {
  const { newest } = step;
  if (newest !== undefined) tell(b, phase, step, newest, step.stage === "draining" ? "SIGTERM" : "SIGKILL");
}

/** An orphan that gets SIGTERM also ends its own predecessor (1.38.3 to 1.40.0). */
function tell(
  b: StepBuilder,
  phase: Stopping,
  step: EndingOrphans,
  newest: Orphan,
  signal: "SIGTERM" | "SIGKILL",
): void {
  const { epoch, pid } = newest;
  b.to({ ...phase, step: { ...step, newest, stage: signal === "SIGTERM" ? "ending" : "looking" } });
  b.say({ kind: "orphan_ending", epoch, pid, signal, why: "stop" });
  b.do({ kind: "signal_orphan", pid, signal, unlessLive: false });
  b.timer("kill", KILL_AFTER_MS);
}
