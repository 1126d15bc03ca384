import type { Fact } from "../core/model/fact.ts";
import type { StreamedFact } from "./log/supervisor_fact.ts";

/**
 * A fact (an event that epochd reports) with its sequence number, service and time. Logs, metrics, handoff history and
 * the event stream are all derived from these records.
 */
export interface RecordedFact {
  /** Increases by one for each fact, across all services of this supervisor. */
  readonly seq: number;
  /** Empty for a fact about the supervisor itself. */
  readonly service: string;
  /** Unix milliseconds. */
  readonly wallMs: number;
  readonly fact: Fact | StreamedFact;
}

export type Observer = (record: RecordedFact) => void;

/** A ring buffer of the most recent facts, for subscribers that connect late or reconnect. */
export class FactBuffer {
  readonly #records: RecordedFact[] = [];
  #next = 0;

  constructor(readonly capacity: number) {
    if (!Number.isInteger(capacity) || capacity < 1) {
      throw new Error(`ring buffer capacity must be a positive integer, got ${capacity}`);
    }
  }

  push(record: RecordedFact): void {
    this.#records[this.#next] = record;
    this.#next = (this.#next + 1) % this.capacity;
  }

  /** Returns all buffered records, oldest first. */
  all(): readonly RecordedFact[] {
    const full = this.#records.length === this.capacity;
    return full ? [...this.#records.slice(this.#next), ...this.#records.slice(0, this.#next)] : [...this.#records];
  }

  after(seq: number): readonly RecordedFact[] {
    return this.all().filter((record) => record.seq > seq);
  }
}
