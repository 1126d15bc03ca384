// Owns: how many connections fit beside the descriptors that handoffs and the ready marker need. Must not: open or close anything.

/** For epochd itself: pipes and files of a handoff, watches, the ledger, the marker. */
const RESERVED = 128;
/**
 * The socket and the metrics port each hold twice their connections (4). A TLS relay takes three descriptors (6.75). Two ports hold closed
 * connections (1.5). See `portBounds`.
 */
const PER_CONNECTION = 13;
const LEAST = 4;

/** `most`, or less where this process may have few descriptors. */
export function connectionsWithin(most: number, limits: string = ownLimits()): number {
  const soft = Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? Infinity);
  return Math.min(most, Math.max(LEAST, Math.floor((soft - RESERVED) / PER_CONNECTION)));
}

/** How many of each a TCP port may hold. */
export interface PortBounds {
  /** Closed after an answer, and the client has not left yet. */
  readonly lingering: number;
  /** Closed during a write that the client does not read. */
  readonly stuck: number;
  readonly stuckOfAddress: number;
  /** Of TLS with keys: one for each open connection, and some that linger. */
  readonly relays: number;
}

/** `connections`: from `connectionsWithin`. */
export function portBounds(connections: number): PortBounds {
  const part = (divisor: number) => Math.max(1, Math.floor(connections / divisor));
  return { lingering: part(4), stuck: part(2), stuckOfAddress: part(8), relays: 2 * connections + part(4) };
}

function ownLimits(): string {
  try {
    return Deno.readTextFileSync("/proc/self/limits");
  } catch {
    return "";
  }
}
