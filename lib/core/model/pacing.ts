/**
 * Paces every periodic query by what it last cost, so that watching a large Envoy stays cheap for both processes.
 *
 * @module
 */

/** The duration up to which a query is not paced. With a small bootstrap each takes a few milliseconds. */
const FREE_MS = 25;
/** The pause for each further millisecond. An expensive query then runs for about 5 % of the time. */
const PAUSE_FACTOR = 20;
/** Upper limit of the pause. A query can also be slow because Envoy or the machine has paused once. */
const MAX_PAUSE_MS = 10_000;

/** Returns the delay before the next run of a query that has just taken `tookMs`. It is at least `intervalMs`. */
export function pacedDelayMs(intervalMs: number, tookMs: number): number {
  return Math.round(Math.max(intervalMs, Math.min(PAUSE_FACTOR * (tookMs - FREE_MS), MAX_PAUSE_MS)));
}
