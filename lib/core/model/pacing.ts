/**
 * Paces the periodic queries by what they last cost, so that watching a large Envoy stays cheap for both processes.
 *
 * @module
 */

import type { Event } from "./event.ts";

/** The queries whose cost grows with the configuration or the connections, by the event that has their result. */
export const PACED_QUERIES = ["traffic", "inventory", "draining_observed", "vitals"] as const;

/** The durations of the last runs of each query, in milliseconds. */
export type QueryCosts = Readonly<Partial<Record<typeof PACED_QUERIES[number], readonly number[]>>>;

/** A query costs as much as the fastest of this many runs, because one can be slow for reasons of its own. */
const RUNS = 3;
/** The cost up to which a query is not paced. With a small bootstrap each takes a few milliseconds. */
const FREE_MS = 40;
/** The pause for each further millisecond. An expensive query then runs for about 4 % of the time. */
const PAUSE_FACTOR = 30;
const MAX_PAUSE_MS = 10_000;

/** Adds the duration of a query, if `event` is the result of a paced one. */
export function recordQueryCost(costs: QueryCosts, event: Event): QueryCosts {
  const query = PACED_QUERIES.find((kind) => kind === event.kind);
  if (query === undefined || !("sentAtMs" in event)) return costs;
  return { ...costs, [query]: addRun(costs[query], event.atMs - event.sentAtMs) };
}

/** Adds a duration to those of a query's last runs. The first runs are not paced. */
export function addRun(runsMs: readonly number[] | undefined, tookMs: number): readonly number[] {
  return [...runsMs ?? [0], tookMs].slice(-RUNS);
}

/** Returns the delay before the next run of a query. It is at least `intervalMs`. */
export function pacedDelayMs(runsMs: readonly number[] | undefined, intervalMs: number): number {
  const pauseMs = PAUSE_FACTOR * (Math.min(...runsMs ?? [0]) - FREE_MS);
  return Math.round(Math.max(intervalMs, Math.min(pauseMs, MAX_PAUSE_MS)));
}
