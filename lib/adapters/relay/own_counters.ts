/**
 * Separates what an Envoy has counted itself from what it has merged from draining epochs.
 *
 * @module
 */

/** The counter deltas that epochd has supplied to one Envoy, which adds them to its own counters. */
export interface MergedCounters {
  /** The number of replies that had any. */
  readonly replies: number;
  /** By the name of the counter. Later replies update this map. */
  readonly sums: ReadonlyMap<string, number>;
}

/** The counters of one Envoy process, as if it had no predecessor and nobody had reset them. */
export class OwnCounters {
  #last: ReadonlyMap<string, number> = new Map();
  #own: ReadonlyMap<string, number> = new Map();

  /**
   * Returns the Envoy's own part of `counters`. If one of them has decreased, the time since the last call is skipped:
   * someone has called /reset_counters, or Envoy did not get a reply that epochd supplied.
   */
  update(counters: ReadonlyMap<string, number>, merged: MergedCounters | undefined): ReadonlyMap<string, number> {
    const now = new Map([...counters].map(([name, value]) => [name, value - (merged?.sums.get(name) ?? 0)]));
    const increases = [...now].map(([name, value]) => [name, value - (this.#last.get(name) ?? 0)] as const);
    const isValid = increases.every(([, increase]) => increase >= 0);
    this.#own = new Map(increases.map(([name, by]) => [name, (this.#own.get(name) ?? 0) + (isValid ? by : 0)]));
    this.#last = now;
    return this.#own;
  }
}
