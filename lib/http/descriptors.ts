/**
 * Derives the API's connection limits from the open file limit, so that clients cannot use up the descriptors that
 * handoffs need.
 *
 * @module
 */

import { readOpenFileLimit } from "../base/open_file_limit.ts";

/**
 * The descriptors reserved for epochd's own work: handoff pipes and files, watches, the handoff history and the ready
 * marker.
 */
const RESERVED_DESCRIPTORS = 128;
/**
 * How many file descriptors to budget for each allowed API connection, in the worst case and rounded up: 4 for the unix
 * socket and the metrics port (each holds up to twice the limit), 6.75 for TLS relays (three descriptors each), and 1.5
 * for closing connections on two TCP ports. See `computePerPortDescriptorLimits`.
 */
const DESCRIPTORS_PER_CONNECTION = 13;
const MIN_CONNECTIONS = 4;

/**
 * Returns the requested connection limit, lowered if the open file limit of this process cannot support it.
 *
 * @param limits The text of /proc/self/limits.
 */
export function capConnectionsToOpenFileLimit(requested: number, limits?: string): number {
  const soft = readOpenFileLimit(limits);
  return Math.min(
    requested,
    Math.max(MIN_CONNECTIONS, Math.floor((soft - RESERVED_DESCRIPTORS) / DESCRIPTORS_PER_CONNECTION)),
  );
}

/** Limits on the descriptors that one TCP port may hold in addition to its open connections. */
export interface PortLimits {
  /** The maximum number of connections that have sent their response and wait for the client to close. */
  readonly lingering: number;
  /**
   * The maximum number of connections that were closed during a write and keep their descriptor because the client does
   * not read.
   */
  readonly stuck: number;
  readonly stuckOfAddress: number;
  /**
   * The maximum number of TLS relays on a port that uses API keys: one per open connection, plus some that are closing.
   */
  readonly relays: number;
}

/** Derives a TCP port's descriptor limits from the connection limit that `capConnectionsToOpenFileLimit` returned. */
export function computePerPortDescriptorLimits(connections: number): PortLimits {
  const part = (divisor: number) => Math.max(1, Math.floor(connections / divisor));
  return { lingering: part(4), stuck: part(2), stuckOfAddress: part(8), relays: 2 * connections + part(4) };
}
