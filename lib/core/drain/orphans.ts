/**
 * Handles orphans, which are Envoys that outlived their supervisor: waits for one that is still starting, and adds the
 * rest to the draining epochs at a shutdown. A successor that was never committed is terminated by its own relay.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { PeerObservation, StartingEnvoy } from "../model/peer_observation.ts";
import type { Joining } from "../model/peer_phases.ts";
import type { Settings } from "../model/settings.ts";
import type { Stopping } from "../model/state.ts";
import { KILL_AFTER_MS, PARENTLESS_LIVE_TIMEOUT_MS, PEER_POLL_FAST_MS } from "../model/timing.ts";
import { listPredecessors } from "../envoys/running.ts";
import { trackDrainingEpoch, updateDrainingEpoch } from "./draining.ts";

/** A process that survives SIGKILL for this long is stuck in the kernel. */
const UNKILLABLE_AFTER_MS = 3 * KILL_AFTER_MS;

/**
 * Waits for another supervisor's Envoy that is still starting, since no other Envoy may start until then. It gets the
 * rest of its `live_timeout`, and an orphan is then killed (docs/design/adr/0007).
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
  if (isOrphan && leftMs <= 0) killStartingOrphan(b, unfinished, "not_live");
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

function killStartingOrphan(b: StepBuilder, { epoch, pid }: StartingEnvoy, why: "not_live" | "stop"): void {
  b.report({ kind: "orphan_killed", epoch, pid, why });
  b.addEffects({ kind: "kill_starting_orphan", pid });
}

/** Whether a requested shutdown has to look for orphans after terminating its own Envoys. */
export function mustFindOrphans({ onSupervisorDeath }: Settings, phase: Stopping): boolean {
  return onSupervisorDeath === "serve" && phase.times > 0 && phase.exitCode === 0 && !phase.hasFoundOrphans;
}

/** Looks for orphans, and schedules the next poll. */
export function pollForOrphans(b: StepBuilder): void {
  b.addEffects({ kind: "observe_peers", probeLock: true });
  b.setTimer("observe_peers", PEER_POLL_FAST_MS);
}

/**
 * Makes the orphans drain, unless a peer is starting and will take over from them.
 *
 * @param sinceMs When the shutdown began to look for them.
 * @returns False if another poll is needed, because an orphan that was still starting had to be killed first.
 */
export function drainOrphans(b: StepBuilder, sinceMs: number, { launches, handoffUnderWay }: PeerObservation): boolean {
  if (launches === undefined || launches.orphans.length === 0 || handoffUnderWay === true) return true;
  if (launches.unfinished !== undefined && b.nowMs - sinceMs < UNKILLABLE_AFTER_MS) {
    killStartingOrphan(b, launches.unfinished, "stop");
    return false;
  }
  for (const { epoch } of launches.orphans) {
    b.addEffects({ kind: "drain_orphan", epoch });
    // An adopted epoch is already tracked, but is known to be an orphan only if it has responded to a poll.
    const tracked = listPredecessors(b.state).find(({ number }) => number === epoch);
    if (tracked === undefined) trackDrainingEpoch(b, { number: epoch, isOrphan: true });
    else updateDrainingEpoch(b, tracked, { isOrphan: true });
  }
  return true;
}
