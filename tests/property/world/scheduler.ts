interface Entry {
  readonly atMs: number;
  readonly task: () => void;
}

/** A virtual clock with a queue of scheduled tasks. */
export class Scheduler {
  nowMs = 1_000;
  /** Scheduled tasks, sorted by due time and then by the order in which they were added. */
  readonly #entries: Entry[] = [];

  schedule(afterMs: number, task: () => void): void {
    const entry = { atMs: this.nowMs + afterMs, task };
    let low = 0;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#entries[middle]!.atMs <= entry.atMs) low = middle + 1;
      else high = middle;
    }
    this.#entries.splice(low, 0, entry);
  }

  /** Runs the next task. If none is due by `untilMs`, advances the clock to that time and returns false. */
  runNextTaskDueBy(untilMs: number): boolean {
    const first = this.#entries[0];
    if (first === undefined || first.atMs > untilMs) {
      this.nowMs = Math.max(this.nowMs, untilMs);
      return false;
    }
    this.#entries.shift();
    this.nowMs = first.atMs;
    first.task();
    return true;
  }
}
