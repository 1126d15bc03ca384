/**
 * Types for observing draining epochs: those that have closed their listeners and only finish their connections.
 *
 * @module
 */

import type { AdminAddress } from "./epoch.ts";

/** What a draining epoch still has, from its reply to a hot restart Stats request. */
export interface EpochUsage {
  readonly connections: number;
  /** The connections that are not known to be idle HTTP connections. An upper limit. */
  readonly busyConnections: number;
  /** The heap memory that Envoy has allocated. Absent for an aborted successor. */
  readonly memoryBytes?: number;
  /** The forwarded UDP packets that its relay has dropped so far, because the successor did not take them. */
  readonly droppedUdpPackets: number;
  /** False if its supervisor has died, or if epochd did not start it. */
  readonly hasSupervisor: boolean;
}

/**
 * Why an epoch is terminated although it may have connections.
 *
 * - `deadline`: `parent_shutdown_time` has passed.
 * - `limit`: more than `max_draining_epochs` are draining.
 * - `memory`: the cgroup has no room for another Envoy.
 * - `request`: an operator asked for it.
 * - `stop`: the service stops, or restarts without a parent.
 * - `abort`: it is an aborted successor, and has had its `drain_time`.
 * - `udp`: its successor has started to read the UDP sockets that they share.
 */
export type CutReason = "deadline" | "limit" | "memory" | "request" | "stop" | "abort" | "udp";

/** A running Envoy on this base id, according to its hot restart sockets. */
export interface ObservedEpoch {
  readonly number: number;
  /** Its private admin socket. Absent if epochd did not start it. */
  readonly admin?: AdminAddress;
  /** Absent until the handoff to its successor has been committed. */
  readonly drainingForMs?: number;
  /** True if its successor has inherited a UDP socket from it. */
  readonly sharesUdp?: boolean;
  /** Set if this supervisor started it. */
  readonly isOwn?: boolean;
  /** Set if epochd did not start it. Only its admin endpoint or a heartbeat then makes `number` certain. */
  readonly isForeign?: boolean;
  /** The pid of an aborted successor. Only its own supervisor sees it, and only in a poll of the draining epochs. */
  readonly abortedPid?: number;
  /** Present only in a poll of the draining epochs. */
  readonly usage?: EpochUsage;
}
