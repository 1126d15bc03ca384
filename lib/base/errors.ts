// Owns: the text, the kind and the number of an error that was caught. Must not: decide what is done about it.

/** The message alone, for a sentence that says what was attempted. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** An error of the operating system without the call and the path that Deno puts around it. */
export function reason(error: unknown): string {
  const text = messageOf(error);
  // node:fs: "EACCES: permission denied, open '/path'".
  const ofNode = /^E[A-Z]+: ([^,]+), /.exec(text)?.[1];
  if (ofNode !== undefined) return ofNode;
  const [said, number] = text.split(" (os error ", 2);
  if (number === undefined) return text;
  // By hand: the text may hold a path of any length, and a pattern would try each of its letters.
  const last = said!.slice(said!.lastIndexOf(":") + 1);
  return last.slice(Math.max(0, last.search(/[A-Z]/))).toLowerCase();
}

/** The number of an operating system's error, since texts differ by locale and runtime; 0 where it is none. */
export function errnoOf(error: unknown): number {
  return Number(/os error (\d+)/.exec(messageOf(error))?.[1] ?? 0);
}

/** Whether the path, or a directory on the way to it, does not exist. */
export function isMissing(error: unknown): boolean {
  return error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotADirectory;
}
