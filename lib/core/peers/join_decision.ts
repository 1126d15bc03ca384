/**
 * Decides, for a cross-pod start, whether the newest Envoy on this base id can be succeeded now.
 *
 * @module
 */

import type { PeerObservation } from "../model/peer_observation.ts";
import { acceptingEpochs } from "../envoys/running.ts";

/** The age at which a heartbeat is stale. Ten missed heartbeats mean that the supervisor is dead or hung. */
const HEARTBEAT_STALE_MS = 10_000;
/** How far in the future a heartbeat may be. A later one was written before the clock was set back. */
const HEARTBEAT_MAX_SKEW_MS = 2_000;

/** `by` is the evidence that the epoch has finished starting. With `mustWait`, more is awaited until a timeout. */
export interface JoinDecision {
  readonly epoch: number;
  readonly by: "admin" | "beat" | "sockets";
  readonly mustWait: boolean;
}

/**
 * Returns the epoch to succeed, or undefined if no Envoy is running. The sockets alone decide that: epoch 0 must never
 * start next to a running Envoy, because both chains would serve the same ports, and Envoy does not prevent it.
 */
export function decideJoin(seen: PeerObservation): JoinDecision | undefined {
  const [newest] = seen.epochs;
  if (newest === undefined) return undefined;
  const { identity } = seen;
  const epoch = newest.number;
  const accepting = acceptingEpochs(seen).length;
  if (accepting === 0) return { epoch, by: "sockets", mustWait: false };
  // A DRAINING Envoy has only failed its health check, and its listeners are open.
  const serves = identity?.epoch === epoch && (identity.state === "LIVE" || identity.state === "DRAINING");
  const by = serves ? "admin" : hasFreshHeartbeat(seen) ? "beat" : "sockets";
  // If its admin does not respond, a fresh heartbeat shows that the epoch has finished starting.
  const isServing = serves || (identity === undefined && by === "beat");
  // With two Envoys, a handoff is in progress, or an Envoy that epochd did not start still has its parent.
  return { epoch, by, mustWait: accepting > 1 || !isServing };
}

/** Whether the supervisor that wrote the heartbeat file is still running. */
export function hasFreshHeartbeat({ heartbeat, sameBoot }: PeerObservation, maxAgeMs = HEARTBEAT_STALE_MS): boolean {
  return heartbeat.kind === "beat" && heartbeat.ageMs <= maxAgeMs &&
    heartbeat.ageMs >= -HEARTBEAT_MAX_SKEW_MS && sameBoot !== false;
}
