/**
 * Simulates the connections that an Envoy holds when it begins to drain. Each ends at a random time, or never.
 *
 * @module
 */

import type { EpochUsage } from "../../../lib/core/model/draining.ts";
import type { Random } from "./random.ts";

export interface Connection {
  /** False for an idle HTTP keep-alive connection. */
  readonly isBusy: boolean;
  readonly endsAtMs: number;
}

/** Returns `count` connections that are open at `nowMs`. */
export function createConnections(random: Random, count: number, nowMs: number): readonly Connection[] {
  return Array.from({ length: count }, () => ({
    isBusy: random.chance(0.7),
    endsAtMs: random.chance(0.4) ? Infinity : nowMs + random.between(0, random.chance(0.5) ? 2_000 : 15_000),
  }));
}

/** Returns what a poll at `atMs` finds in an epoch with these connections. */
export function measureUsage(connections: readonly Connection[], atMs: number, hasSupervisor = true): EpochUsage {
  const open = connections.filter(({ endsAtMs }) => endsAtMs > atMs);
  const busyConnections = open.filter(({ isBusy }) => isBusy).length;
  return { connections: open.length, busyConnections, memoryBytes: 14e6, droppedUdpPackets: 0, hasSupervisor };
}
