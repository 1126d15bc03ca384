export interface Remembered {
  /** The serialised request parameters. Reusing a key with different parameters is an error. */
  readonly asked: string;
  readonly request: string;
  /** Sequence number of the last fact before the request was made. */
  readonly afterSeq: number;
}

const MOST_KEYS = 1_000;
const LONGEST_KEY = 255;

/**
 * Maps the most recent Idempotency-Key values to their restart requests. Responses are not stored, but rebuilt from the
 * buffered facts.
 */
export class IdempotencyKeys {
  readonly #keys = new Map<string, Remembered>();

  /** Returns the request made earlier with this key, if any. */
  find(key: string | null): Remembered | undefined {
    return key === null ? undefined : this.#keys.get(key);
  }

  remember(key: string | null, remembered: Remembered): void {
    if (key === null) return;
    this.#keys.set(key, remembered);
    if (this.#keys.size > MOST_KEYS) this.#keys.delete(this.#keys.keys().next().value!);
  }

  /** Returns an error message if the key is invalid. */
  static check(key: string | null): string | undefined {
    if (key === null || (key.length > 0 && key.length <= LONGEST_KEY)) return undefined;
    return `Idempotency-Key: expected 1 to ${LONGEST_KEY} characters`;
  }
}
