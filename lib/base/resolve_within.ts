/** Returns the promise's result, or undefined if it has not settled within `timeoutMs`. The work is not cancelled. */
export async function resolveWithin<T>(promise: Promise<T>, timeoutMs: number): Promise<T | undefined> {
  const { promise: timedOut, resolve } = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => resolve(undefined), Math.max(0, timeoutMs));
  try {
    return await Promise.race([promise, timedOut]);
  } finally {
    clearTimeout(timer);
  }
}
