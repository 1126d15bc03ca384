// Owns: an own epoch that hangs while a peer's successor serves. The peer can't signal it from another PID namespace.
// Must not: kill an epoch that its successor may still talk to, unless a stand-in waits for that (docs/adr/0003).

import { KILL_AFTER_MS, PREDECESSOR_MARGIN_MS } from "../model/timing.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver } from "../model/peer_phases.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** Wakes the epoch when its successor falls silent, and kills it when it was told to end and has not. Returns the next `killAtMs`. */
export function wakeOrKill(b: StepBuilder, phase: HandingOver, seen: PeerObservation): number | undefined {
  const { epoch: { attempt, number }, emptying, sinceMs, successorLive } = phase;
  // At each flush the successor's main thread waits for its parent's counters, without a timeout (1.38.3 to 1.40.0).
  if (successorLive && seen.identity === undefined) b.do({ kind: "signal", attempt, signal: "SIGCONT" });
  const killAtMs = phase.killAtMs ??
    (isOverdue(number, seen) ? b.nowMs : emptying?.isEnding ? b.nowMs + KILL_AFTER_MS : undefined);
  if (killAtMs === undefined || b.nowMs < killAtMs) return killAtMs;
  b.say({ kind: "predecessor_overdue", epoch: number, boundMs: Math.round(killAtMs - sinceMs) });
  b.do({ kind: "signal", attempt, signal: "SIGKILL" });
  return b.nowMs + PREDECESSOR_MARGIN_MS;
}

/**
 * Only the peer knows since when its epoch is LIVE: it may have revived it between two observations. A successor that answers after its time has sent
 * Terminate. While a supervisor holds the lock, owner.json may be about a dead successor.
 */
function isOverdue(epoch: number, { handoffUnderWay, identity, owner, sameBoot }: PeerObservation): boolean {
  return owner?.isPredecessorOverdue === true && owner.epoch > epoch && sameBoot === true &&
    handoffUnderWay !== true && identity?.epoch === owner.epoch && identity.state === "LIVE";
}
