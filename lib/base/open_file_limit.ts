/**
 * Returns this process's soft limit on open files, or Infinity if it is unlimited or unknown.
 *
 * @param limits The text of /proc/self/limits.
 */
export function readOpenFileLimit(limits: string = readOwnResourceLimits()): number {
  return Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? Infinity);
}

function readOwnResourceLimits(): string {
  try {
    return Deno.readTextFileSync("/proc/self/limits");
  } catch {
    return "";
  }
}
