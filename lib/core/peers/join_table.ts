/**
 * The decision table for a cross-pod start: whether a peer's Envoy is running on this base id, and which epoch to
 * succeed.
 *
 * @module
 */

import type { PeerObservation } from "../model/peer_observation.ts";

/** The age at which a heartbeat is stale. Ten missed heartbeats mean that the supervisor is dead or hung. */
export const HEARTBEAT_STALE_MS = 10_000;
/** How far in the future a heartbeat may be. A later one was written before the clock was set back. */
export const HEARTBEAT_MAX_SKEW_MS = 2_000;

/**
 * The state of a peer's heartbeat file. `fresh`: its supervisor is alive. `unfit`: stale, from the future or from an
 * earlier boot, so its epoch is only a hint.
 */
export type HeartbeatState = "none" | "fresh" | "unfit";
/** The number of hot restart parent sockets. Each proves a running Envoy, whatever the files say. */
export type SocketCount = "none" | "one" | "several";
/**
 * The admin response. `fits`: from a serving epoch that has a parent socket. `odd`: from another epoch, or one still
 * starting.
 */
export type AdminState = "silent" | "fits" | "odd";

/**
 * `fresh_start` starts epoch 0. `join_by_*` starts a successor now, trusting that source for the epoch number.
 * `wait_then_by_*` keeps polling, and trusts that source at the timeout.
 */
export type JoinDecision =
  | "fresh_start"
  | "join_by_admin"
  | "join_by_beat"
  | "wait_then_by_beat"
  | "wait_then_by_sockets"
  | "wait_then_by_admin";

/**
 * The sockets decide whether an Envoy is running, the admin endpoint decides its epoch, and the heartbeat is the
 * fallback.
 *
 * Epoch 0 is never started while a parent socket exists. Both chains would serve the same ports, and Envoy does not
 * prevent it.
 */
export const JOIN_TABLE: Readonly<
  Record<SocketCount, Readonly<Record<AdminState, Readonly<Record<HeartbeatState, JoinDecision>>>>>
> = {
  none: {
    silent: { none: "fresh_start", fresh: "fresh_start", unfit: "fresh_start" },
    fits: { none: "fresh_start", fresh: "fresh_start", unfit: "fresh_start" },
    odd: { none: "fresh_start", fresh: "fresh_start", unfit: "fresh_start" },
  },
  one: {
    // A failed successor may have taken the admin endpoint. A fresh heartbeat shows that the supervisor knows the
    // epoch.
    silent: { none: "wait_then_by_sockets", fresh: "join_by_beat", unfit: "wait_then_by_beat" },
    fits: { none: "join_by_admin", fresh: "join_by_admin", unfit: "join_by_admin" },
    odd: { none: "wait_then_by_sockets", fresh: "wait_then_by_beat", unfit: "wait_then_by_sockets" },
  },
  several: {
    // A peer's handoff is in progress or draining. A third Envoy would terminate the oldest and close its connections.
    silent: { none: "wait_then_by_sockets", fresh: "wait_then_by_beat", unfit: "wait_then_by_beat" },
    fits: { none: "wait_then_by_admin", fresh: "wait_then_by_admin", unfit: "wait_then_by_admin" },
    odd: { none: "wait_then_by_sockets", fresh: "wait_then_by_beat", unfit: "wait_then_by_sockets" },
  },
};

/**
 * Returns the socket index (epoch modulo 3) of the newest Envoy: the one that follows another and is followed by none.
 */
export function newestSocketIndex(socketIndexes: readonly number[]): number | undefined {
  if (socketIndexes.length <= 1) return socketIndexes[0];
  return socketIndexes.find((socketIndex) =>
    socketIndexes.includes((socketIndex + 2) % 3) && !socketIndexes.includes((socketIndex + 1) % 3)
  ) ?? socketIndexes.at(-1);
}

/** Reduces an observation to the three inputs of the decision table. */
export function classifyObservation(
  seen: PeerObservation,
): { readonly sockets: SocketCount; readonly admin: AdminState; readonly heartbeat: HeartbeatState } {
  const { heartbeat, identity, socketIndexes, sameBoot } = seen;
  // A DRAINING Envoy can still be joined, since its listeners are open.
  const serves = identity?.state === "LIVE" || identity?.state === "DRAINING";
  const fits = serves && socketIndexes.includes(identity.epoch % 3);
  return {
    sockets: socketIndexes.length === 0 ? "none" : socketIndexes.length === 1 ? "one" : "several",
    admin: identity === undefined ? "silent" : fits ? "fits" : "odd",
    heartbeat: heartbeat.kind === "none"
      ? "none"
      : heartbeat.ageMs <= HEARTBEAT_STALE_MS && heartbeat.ageMs >= -HEARTBEAT_MAX_SKEW_MS && sameBoot !== false
      ? "fresh"
      : "unfit",
  };
}

/** Looks up an observation in the decision table. */
export function decideJoin(seen: PeerObservation): JoinDecision {
  const { sockets, admin, heartbeat } = classifyObservation(seen);
  return JOIN_TABLE[sockets][admin][heartbeat];
}

/** Returns the number of the epoch to succeed under this decision, or undefined for a fresh start. */
export function epochToJoin(seen: PeerObservation, decision: JoinDecision): number | undefined {
  const socketIndex = newestSocketIndex(seen.socketIndexes);
  if (decision === "fresh_start" || socketIndex === undefined) return undefined;
  const byAdmin = decision === "join_by_admin" || decision === "wait_then_by_admin" ? seen.identity?.epoch : undefined;
  const named = byAdmin ?? (seen.heartbeat.kind === "beat" ? seen.heartbeat.epoch : seen.owner?.epoch);
  return named === undefined ? socketIndex : nearestEpochWithIndex(named, socketIndex);
}

/**
 * Returns the epoch number closest to `reportedEpoch` that has this socket index. The reported epoch may be one off
 * from the newest, and Envoy finds its parent by the socket index alone.
 */
function nearestEpochWithIndex(reportedEpoch: number, socketIndex: number): number {
  const ahead = (socketIndex - reportedEpoch % 3 + 3) % 3;
  return ahead === 2 && reportedEpoch > 0 ? reportedEpoch - 1 : reportedEpoch + ahead;
}
