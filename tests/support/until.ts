/**
 * Helpers that wait for a condition or a promise, with a timeout.
 *
 * @module
 */

/** The default timeout is deliberately long. It only ends a broken test, and must not expire on a busy machine. */
const DEADLINE_MS = 120_000;

export interface UntilOptions {
  /** How long to keep polling. Default: two minutes. */
  readonly timeoutMs?: number;
  readonly everyMs?: number;
}

const PENDING = Symbol("pending");

/**
 * Polls `fn` until it returns a truthy value, and returns that value. Exceptions count as "not yet". The timeout also
 * applies to a call of `fn` that never returns.
 */
export async function until<T>(
  what: string,
  fn: () => T | Promise<T>,
  { timeoutMs = DEADLINE_MS, everyMs = 20 }: UntilOptions = {},
): Promise<Exclude<T, false | null | undefined | 0 | "">> {
  const startMs = performance.now();
  let deadlineTimer: ReturnType<typeof setTimeout> | undefined;
  const deadline = new Promise<typeof PENDING>((resolve) => {
    deadlineTimer = setTimeout(() => resolve(PENDING), timeoutMs);
  });
  let last = "nothing (the first poll has not returned)";
  try {
    while (true) {
      let seen: T | typeof PENDING;
      try {
        seen = await Promise.race([Promise.resolve(fn()), deadline]);
        if (seen !== PENDING) last = describeValue(seen);
      } catch (error) {
        seen = undefined as T;
        last = String(error);
      }
      if (seen !== PENDING && seen) return seen as Exclude<T, false | null | undefined | 0 | "">;
      if (seen === PENDING || performance.now() - startMs >= timeoutMs) {
        throw new Error(`timed out after ${timeoutMs} ms waiting until ${what}; last seen: ${last}`);
      }
      await pause(everyMs);
    }
  } finally {
    clearTimeout(deadlineTimer);
  }
}

/** Waits for a promise with a timeout. `what` describes the awaited event in the timeout error. */
export async function within<T>(what: string, promise: Promise<T>, timeoutMs = DEADLINE_MS): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`timed out after ${timeoutMs} ms waiting for ${what}`)), timeoutMs);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function describeValue(value: unknown): string {
  let text: string | undefined;
  try {
    text = typeof value === "string" ? value : JSON.stringify(value);
  } catch {
    text = undefined;
  }
  text ??= String(value);
  return text.length > 2000 ? `${text.slice(0, 2000)}... (${text.length} characters)` : text;
}
