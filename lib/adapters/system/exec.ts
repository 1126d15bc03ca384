import { errno, libc, toCString, toCStringArray } from "./libc.ts";

/**
 * Replaces this process with another program through execv(3), keeping the pid, environment and open files. Returns the
 * errno if the exec fails, and does not return otherwise.
 */
export function exec(path: string, args: readonly string[]): number {
  libc().execv(toCString(path), toCStringArray([path, ...args]));
  return errno();
}
