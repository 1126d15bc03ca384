/**
 * Handles orphans, which are Envoys that outlived their supervisor: waits for one that is still starting, and
 * terminates the rest at shutdown. While a supervisor serves, it adopts the draining orphans instead. A successor that
 * was never committed is terminated by its own relay.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { Event } from "../model/event.ts";
import type { PeerObservation, StartingEnvoy } from "../model/peer_observation.ts";
import type { Joining } from "../model/peer_phases.ts";
import type { Settings } from "../model/settings.ts";
import type { Stopping, StopStep } from "../model/state.ts";
import { KILL_AFTER_MS, PARENTLESS_LIVE_TIMEOUT_MS, PEER_POLL_FAST_MS } from "../model/timing.ts";

/** The shutdown step that terminates orphans (Envoys whose supervisor has died). */
export type EndingOrphans = Extract<StopStep, { kind: "ending_orphans" }>;

/** A process that survives SIGKILL for this long is stuck in the kernel. */
const UNKILLABLE_AFTER_MS = 3 * KILL_AFTER_MS;

/**
 * Waits for another supervisor's Envoy that is still starting, since no other Envoy may start until then. It gets the
 * rest of its `live_timeout`, and an orphan is then killed (docs/adr/0007).
 *
 * @returns "none" if no Envoy is starting, "waiting", or an error message if the wait has timed out.
 */
export function waitForOrKillPeersStartingEnvoy(
  b: StepBuilder,
  phase: Joining,
  seen: PeerObservation,
): "none" | "waiting" | string {
  const unfinished = seen.launches?.unfinished;
  // If the Envoy that seems to be starting responds LIVE, the INITIALIZING flag was left by a dead child that no
  // supervisor recorded.
  if (unfinished === undefined || isLive(seen, unfinished.epoch)) return "none";
  const { epoch, pid, ageMs, isOrphan } = unfinished;
  // Use a short timeout if the child's parent has exited, because nothing serves meanwhile.
  const isAlone = isOrphan && epoch > 0 && seen.epochs.every(({ number }) => number === epoch);
  const leftMs = (isAlone ? Math.min(PARENTLESS_LIVE_TIMEOUT_MS, b.settings.liveTimeoutMs) : b.settings.liveTimeoutMs) -
    ageMs;
  if (leftMs < -UNKILLABLE_AFTER_MS - (isOrphan ? 0 : b.settings.liveTimeoutMs)) {
    return `epoch ${epoch} (pid ${pid}) of another supervisor has been initialising for ${
      Math.round(ageMs / 1000)
    } s ` + "and cannot be killed";
  }
  if (isOrphan && leftMs <= 0) killStartingOrphan(b, unfinished);
  else if (phase.awaited !== pid) b.report({ kind: "orphan_awaited", epoch, pid, timeoutMs: Math.max(0, leftMs) });
  // Reset `sinceMs`, so that the timeouts of the `joining` phase start only when the awaited Envoy is LIVE or has
  // exited.
  b.setPhase({ ...phase, awaited: pid, sinceMs: b.nowMs });
  b.setTimer("observe_peers", PEER_POLL_FAST_MS);
  return "waiting";
}

function isLive({ identity }: PeerObservation, epoch: number): boolean {
  return identity?.epoch === epoch && identity.state === "LIVE";
}

function killStartingOrphan(
  b: StepBuilder,
  { epoch, pid }: StartingEnvoy,
  reason: "not_live" | "stop" = "not_live",
): void {
  b.report({ kind: "orphan_ending", epoch, pid, signal: "SIGKILL", why: reason });
  b.addEffects({ kind: "signal_orphan", pid, signal: "SIGKILL", unlessLive: true });
}

/** Whether a requested shutdown has to look for orphans after terminating its own Envoys. */
export function mustCheckForOrphansAtShutdown(
  { onSupervisorDeath }: Settings,
  { times, exitCode, step }: Stopping,
): boolean {
  return onSupervisorDeath === "serve" && times > 0 && exitCode === 0 && step.kind !== "ending_orphans";
}

/** Starts looking for orphans, after all of this supervisor's own Envoys have exited. */
export function beginTerminatingOrphans(b: StepBuilder, phase: Stopping): void {
  b.setPhase({
    ...phase,
    step: { kind: "ending_orphans", sinceMs: b.nowMs, attempt: undefined, orphans: [], stage: "looking" },
  });
  pollForOrphans(b);
}

function pollForOrphans(b: StepBuilder): void {
  b.addEffects({ kind: "observe_peers", queryOwnerAdmin: true, probeLock: true });
  b.setTimer("observe_peers", PEER_POLL_FAST_MS);
}

/**
 * Handles an event while orphans are drained and terminated. Returns true when none is left or a peer has taken charge.
 */
export function advanceOrphanShutdownAndCheckIfDone(
  b: StepBuilder,
  phase: Stopping,
  step: EndingOrphans,
  event: Event,
): boolean {
  if (event.kind === "timer" && event.name === "observe_peers") pollForOrphans(b);
  if (event.kind === "timer" && (event.name === "drain" || event.name === "kill")) escalateOrphanStop(b, phase, step);
  if (event.kind !== "peers_observed" || event.sentAtMs < step.sinceMs) return false;
  const { launches, handoffUnderWay } = event.observation;
  const orphans = launches?.orphans ?? [];
  const isOver = step.stage !== "draining" && b.nowMs - step.sinceMs > b.settings.drainTimeMs + UNKILLABLE_AFTER_MS;
  // A peer that is starting now will take over from the orphan.
  if (orphans.length === 0 || handoffUnderWay === true || isOver) {
    return true;
  }
  if (step.stage === "looking") drainOrphans(b, phase, { ...step, orphans }, event.observation);
  return false;
}

/** Drains the newest orphan's listeners gracefully. All orphans get SIGTERM when the drain time is over. */
function drainOrphans(b: StepBuilder, phase: Stopping, step: EndingOrphans, seen: PeerObservation): void {
  const { owner, sameBoot, launches } = seen;
  // Kill a starting orphan first, because it may still start to accept.
  if (launches?.unfinished !== undefined) return killStartingOrphan(b, launches.unfinished, "stop");
  const [newest] = step.orphans;
  const isDrained = phase.times > 1 || newest === undefined;
  if (isDrained || owner === undefined || sameBoot !== true) return signalOrphans(b, phase, step, "SIGTERM");
  const attempt = b.allocateAttemptId();
  const timeoutMs = Math.max(b.settings.drainTimeMs, owner.drainTimeMs);
  b.setPhase({ ...phase, step: { ...step, attempt, stage: "draining" } });
  const admin = seen.epochs.find(({ number }) => number === newest.epoch)?.admin ?? owner.admin;
  b.addEffects({ kind: "drain", attempt, admin, form: "listeners" });
  b.setTimer("drain", timeoutMs);
  b.report({ kind: "drain_began", epoch: newest.epoch, timeoutMs, form: "listeners" });
}

/** Ends the current wait for the orphans: sends SIGTERM if they were draining, SIGKILL if they already had SIGTERM. */
export function escalateOrphanStop(b: StepBuilder, phase: Stopping, step: EndingOrphans): void {
  if (step.orphans.length > 0) signalOrphans(b, phase, step, step.stage === "draining" ? "SIGTERM" : "SIGKILL");
}

function signalOrphans(b: StepBuilder, phase: Stopping, step: EndingOrphans, signal: "SIGTERM" | "SIGKILL"): void {
  b.setPhase({ ...phase, step: { ...step, stage: signal === "SIGTERM" ? "ending" : "looking" } });
  for (const { epoch, pid } of step.orphans) {
    b.report({ kind: "orphan_ending", epoch, pid, signal, why: "stop" });
    b.addEffects({ kind: "signal_orphan", pid, signal, unlessLive: false });
  }
  b.setTimer("kill", KILL_AFTER_MS);
}
