/**
 * Simulates the connections of draining Envoys. Their number only decreases, and the successor's stats lag behind it.
 *
 * @module
 */

import type { RemainingConnections } from "../../../lib/core/model/event.ts";

const FLUSH_MS = 1_000;
/** Delay between the successor becoming LIVE and the predecessor closing its listeners. */
const CLOSING_MS = 100;

interface Drain {
  readonly sinceMs: number;
  held: number;
  flushed: { readonly flush: number; readonly connections: number };
}

export class DrainingEnvoys {
  readonly #all = new Map<number, Drain>();

  /** Returns a draining Envoy's remaining connections, given that clients currently want `connections` open. */
  simulateRemainingConnections(attempt: number, connections: number, nowMs: number): RemainingConnections {
    const flush = Math.floor(nowMs / FLUSH_MS);
    const drain = this.#all.get(attempt) ??
      { sinceMs: nowMs, held: connections, flushed: { flush, connections: 0 } };
    this.#all.set(attempt, drain);
    const listens = nowMs - drain.sinceMs < CLOSING_MS;
    drain.held = listens ? connections : Math.min(drain.held, connections);
    if (flush > drain.flushed.flush) drain.flushed = { flush, connections: drain.held };
    return { listens, sockets: drain.held, ...drain.flushed };
  }

  hasNoConnections(attempt: number): boolean {
    return this.#all.get(attempt)?.held === 0;
  }
}
