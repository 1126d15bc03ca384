import type { Fact } from "../core/model/fact.ts";
import type { StreamedFact } from "./log/supervisor_fact.ts";

/**
 * A fact with its sequence number, service and time. Logs, metrics, handoff history and the event stream are all
 * derived from these records.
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
export class Ring {
  readonly #slots: RecordedFact[] = [];
  #next = 0;

  constructor(readonly capacity: number) {
    if (!Number.isInteger(capacity) || capacity < 1) {
      throw new Error(`ring buffer capacity must be a positive integer, got ${capacity}`);
    }
  }

  push(record: RecordedFact): void {
    this.#slots[this.#next] = record;
    this.#next = (this.#next + 1) % this.capacity;
  }

  /** Returns all buffered records, oldest first. */
  all(): readonly RecordedFact[] {
    const full = this.#slots.length === this.capacity;
    return full ? [...this.#slots.slice(this.#next), ...this.#slots.slice(0, this.#next)] : [...this.#slots];
  }

  after(seq: number): readonly RecordedFact[] {
    return this.all().filter((record) => record.seq > seq);
  }
}
