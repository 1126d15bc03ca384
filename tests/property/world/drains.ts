// Owns: a model of the connections that draining Envoys hold: they only become fewer, and their successor learns of it late.
// Must not: know supervisor or Envoy.

import type { RemainingConnections } from "../../../lib/core/model/event.ts";

const FLUSH_MS = 1_000;
/** Listeners are closed a moment after LIVE. */
const CLOSING_MS = 100;

interface Drain {
  readonly sinceMs: number;
  held: number;
  flushed: { readonly flush: number; readonly connections: number };
}

export class Drains {
  readonly #all = new Map<number, Drain>();

  /** `connections`: those that clients want to have. */
  look(attempt: number, connections: number, nowMs: number): RemainingConnections {
    const flush = Math.floor(nowMs / FLUSH_MS);
    const drain = this.#all.get(attempt) ??
      { sinceMs: nowMs, held: connections, flushed: { flush, connections: 0 } };
    this.#all.set(attempt, drain);
    const listens = nowMs - drain.sinceMs < CLOSING_MS;
    drain.held = listens ? connections : Math.min(drain.held, connections);
    if (flush > drain.flushed.flush) drain.flushed = { flush, connections: drain.held };
    return { listens, sockets: drain.held, ...drain.flushed };
  }

  isEmpty(attempt: number): boolean {
    return this.#all.get(attempt)?.held === 0;
  }
}
