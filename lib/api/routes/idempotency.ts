export interface IdempotentRequest {
  /** The serialised request parameters. Reusing a key with different parameters is an error. */
  readonly parameters: string;
  readonly request: string;
  /** Sequence number of the last supervisor event before the request was made. */
  readonly afterSeq: number;
}

const MAX_KEYS = 1_000;
const MAX_KEY_LENGTH = 255;

/**
 * Maps the most recent Idempotency-Key values to their restart requests. Responses are not stored, but rebuilt from the
 * supervisor's buffered events.
 */
export class IdempotencyKeys {
  readonly #keys = new Map<string, IdempotentRequest>();

  /** Returns the request made earlier with this key, if any. */
  find(key: string | null): IdempotentRequest | undefined {
    return key === null ? undefined : this.#keys.get(key);
  }

  remember(key: string | null, remembered: IdempotentRequest): void {
    if (key === null) return;
    this.#keys.set(key, remembered);
    if (this.#keys.size > MAX_KEYS) this.#keys.delete(this.#keys.keys().next().value!);
  }

  /** Returns an error message if the Idempotency-Key header is empty or too long. */
  static validateKeyLength(key: string | null): string | undefined {
    if (key === null || (key.length > 0 && key.length <= MAX_KEY_LENGTH)) return undefined;
    return `Idempotency-Key: expected 1 to ${MAX_KEY_LENGTH} characters`;
  }
}
