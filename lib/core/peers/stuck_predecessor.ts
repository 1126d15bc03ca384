/**
 * Handles our epoch hanging while a peer's successor serves. The peer cannot signal it from another PID namespace. It
 * is killed only after it has been told to terminate, or the successor would abort (docs/adr/0003).
 *
 * @module
 */

import { KILL_AFTER_MS, PREDECESSOR_MARGIN_MS } from "../model/timing.ts";
import type { PeerObservation } from "../model/peer_observation.ts";
import type { HandingOver } from "../model/peer_phases.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/**
 * Sends SIGCONT to our epoch if its successor is unresponsive, and SIGKILL if it is overdue. Returns the next
 * `killAtMs`.
 */
export function wakeOrKill(b: StepBuilder, phase: HandingOver, seen: PeerObservation): number | undefined {
  const { epoch: { attempt, number }, emptying, sinceMs, successorLive } = phase;
  // At each stats flush the successor's main thread waits for its parent without a timeout (Envoy 1.38.3 to 1.40.0).
  if (successorLive && seen.identity === undefined) b.perform({ kind: "signal", attempt, signal: "SIGCONT" });
  const killAtMs = phase.killAtMs ??
    (isOverdue(number, seen) ? b.nowMs : emptying?.isEnding ? b.nowMs + KILL_AFTER_MS : undefined);
  if (killAtMs === undefined || b.nowMs < killAtMs) return killAtMs;
  b.report({ kind: "predecessor_overdue", epoch: number, boundMs: Math.round(killAtMs - sinceMs) });
  b.perform({ kind: "signal", attempt, signal: "SIGKILL" });
  return b.nowMs + PREDECESSOR_MARGIN_MS;
}

/**
 * Whether the peer reports that its epoch has already sent Terminate to ours.
 *
 * Only the peer knows when its epoch became LIVE, since it may have restarted it between two polls. While a supervisor
 * holds handoff.lock, owner.json may describe a dead successor.
 */
function isOverdue(epoch: number, { handoffUnderWay, identity, owner, sameBoot }: PeerObservation): boolean {
  return owner?.isPredecessorOverdue === true && owner.epoch > epoch && sameBoot === true &&
    handoffUnderWay !== true && identity?.epoch === owner.epoch && identity.state === "LIVE";
}
