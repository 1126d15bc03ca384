/**
 * A random id for this process. A pid would not do: two supervisors in different PID namespaces may share a directory.
 */
const PROCESS_TOKEN = crypto.randomUUID().slice(0, 8);

/** Returns a temporary path next to `path` that is unique to this process, for writing a file and then renaming it. */
export function getTemporaryPath(path: string): string {
  return `${path}.${PROCESS_TOKEN}.tmp`;
}
