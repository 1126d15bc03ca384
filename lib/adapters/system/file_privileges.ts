import { libc, toCString } from "./libc.ts";

const SET_USER_ID = 0o4000;
const [X_OK, W_OK] = [1, 2];
const CAPABILITIES = "security.capability";
/** As a bit of a capability set. */
export const CAP_NET_BIND_SERVICE = 1 << 10;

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

/**
 * Returns whether an executable is setuid root, or has the effective file capability to bind ports below 1024.
 *
 * @throws If the file does not exist.
 */
export function grantsLowPorts(path: string): boolean {
  const { mode, uid } = Deno.statSync(path);
  // `struct vfs_ns_cap_data` starts with its flags and the permitted set.
  const data = new Uint32Array(6);
  libc().getxattr(toCString(path), toCString(CAPABILITIES), data, BigInt(data.byteLength));
  const [flags = 0, permitted = 0] = data;
  return (uid === 0 && (mode! & SET_USER_ID) !== 0) || ((flags & 1) !== 0 && (permitted & CAP_NET_BIND_SERVICE) !== 0);
}

/** Returns whether this user may write to a file or directory. */
export function canWrite(path: string): boolean {
  return libc().access(toCString(path), W_OK) === 0;
}

/** Returns whether this user may execute a file. `access` of node:fs ignores a noexec mount (Deno 2.9.8). */
export function canExecute(path: string): boolean {
  return libc().access(toCString(path), X_OK) === 0;
}
