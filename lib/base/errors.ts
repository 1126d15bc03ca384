/**
 * Helpers that turn caught errors into messages and error numbers.
 *
 * @module
 */

/** Returns the message of a caught error, or the value as a string if it is not an Error. */
export function getErrorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Returns a short description of an error, such as "permission denied". For an OS error, it strips the errno, the
 * system call and the path that Deno adds.
 */
export function describeError(error: unknown): string {
  const text = getErrorMessage(error);
  // Errors from node:fs look like "EACCES: permission denied, open '/path'".
  const ofNode = /^E[A-Z]+: ([^,]+), /.exec(text)?.[1];
  if (ofNode !== undefined) return ofNode;
  const [prefix, number] = text.split(" (os error ", 2);
  if (number === undefined) return text;
  // Avoid a regular expression here: the message may contain a very long path, which would cause heavy backtracking.
  const last = prefix!.slice(prefix!.lastIndexOf(":") + 1);
  return last.slice(Math.max(0, last.search(/[A-Z]/))).toLowerCase();
}

/**
 * Returns the errno of an OS error, or 0 for any other error. Prefer it to matching messages, which vary by locale and
 * runtime.
 */
export function getErrno(error: unknown): number {
  return Number(/os error (\d+)/.exec(getErrorMessage(error))?.[1] ?? 0);
}

/** Whether the error means that a path or one of its parent directories does not exist (ENOENT or ENOTDIR). */
export function isNotFoundError(error: unknown): boolean {
  return error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotADirectory;
}
