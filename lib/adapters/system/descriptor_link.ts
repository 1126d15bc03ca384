/**
 * Reads the file descriptor symlinks in /proc/PID/fd.
 *
 * @module
 */

/**
 * A /proc/PID/fd entry and its last known target. Reading the link again shows whether the process still holds that
 * socket, and is much cheaper than reading the kernel's socket tables.
 */
export interface Descriptor {
  readonly path: string;
  readonly target: string;
}

/**
 * Returns the target of a /proc/PID/fd entry, such as `socket:[4711]`, or "" if the descriptor is closed.
 *
 * @throws {Deno.errors.PermissionDenied} If the link cannot be read. For a process with file capabilities this can
 *   happen even though the directory can be listed.
 */
export function readDescriptorLink(path: string): string {
  try {
    return Deno.readLinkSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.PermissionDenied) throw error;
    return "";
  }
}

/** Returns whether the descriptor still points to its recorded target. */
export function isDescriptorUnchanged({ path, target }: Descriptor): boolean {
  return readDescriptorLink(path) === target;
}
