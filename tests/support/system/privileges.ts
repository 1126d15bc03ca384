/**
 * Skip reasons for tests that need privileges. Each is undefined if this process has the privilege.
 *
 * @module
 */

export const rootSkipReason: string | undefined = Deno.uid() === 0 ? undefined : "needs root";

/** Root in a container usually cannot mount or create namespaces. */
export const namespaceSkipReason: string | undefined = rootSkipReason ??
  (canUnshare() ? undefined : "needs the privilege to mount and to create namespaces");

function canUnshare(): boolean {
  try {
    const args = ["--pid", "--fork", "--mount-proc", "true"];
    return new Deno.Command("unshare", { args, stdout: "null", stderr: "null" }).outputSync().success;
  } catch {
    return false;
  }
}
