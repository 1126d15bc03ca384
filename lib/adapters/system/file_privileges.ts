import { libc, toCString } from "./libc.ts";

const SET_USER_ID = 0o4000;
const X_OK = 1;
const CAPABILITIES = "security.capability";

/** Returns whether an executable is setuid or has file capabilities, or "unknown" if that cannot be determined. */
export function hasSetuidOrFileCapabilities(path: string): boolean | "unknown" {
  try {
    if (((Deno.statSync(path).mode ?? 0) & SET_USER_ID) !== 0) return true;
    // With a null buffer, getxattr returns only the length of the attribute.
    return libc().getxattr(toCString(path), toCString(CAPABILITIES), null, 0n) > 0;
  } catch {
    return "unknown";
  }
}

/** Returns whether this user may execute a file. `access` of node:fs ignores a noexec mount (Deno 2.9.8). */
export function canExecute(path: string): boolean {
  return libc().access(toCString(path), X_OK) === 0;
}
