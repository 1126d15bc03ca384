/** Returns whether `path` is a mount point in this process's mount namespace. */
export function isMountPoint(path: string, mountInfo = readMountInfo()): boolean {
  return mountInfo.split("\n").some((line) => unescapeMountPath(line.split(" ")[4] ?? "") === path);
}

/** Decodes the octal escapes that mountinfo uses for spaces, tabs, newlines and backslashes. */
function unescapeMountPath(path: string): string {
  return path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
}

function readMountInfo(): string {
  try {
    return Deno.readTextFileSync("/proc/self/mountinfo");
  } catch {
    return "";
  }
}
