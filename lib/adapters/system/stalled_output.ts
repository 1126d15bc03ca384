/**
 * Detects an Envoy that is blocked writing to stdout or stderr. All threads of all Envoys with the same base id share
 * one log lock, so one blocked write stalls them all (1.38 to 1.40).
 *
 * @module
 */

/** System call numbers of write(2) and writev(2). */
const WRITE_SYSCALLS: Readonly<Record<typeof Deno.build.arch, readonly string[]>> = {
  x86_64: ["1", "20"],
  aarch64: ["64", "66"],
};

/**
 * Maximum fraction of epochd's time spent scanning threads. Envoys also become unresponsive when CPU is scarce, and 40
 * services that scanned every second then kept the machine overloaded.
 */
const MAX_TIME_FRACTION = 0.05;
let nextScanAtMs = 0;

/**
 * Returns a message if a thread of one of these processes is blocked writing to stdout or stderr. Scans are
 * rate-limited; a call that comes too soon returns `previousResult`.
 */
export function detectStalledOutput(
  pids: Iterable<number>,
  previousResult?: string,
  procDir = "/proc",
): string | undefined {
  const beganAtMs = performance.now();
  if (beganAtMs < nextScanAtMs) return previousResult;
  try {
    for (const pid of new Set(pids)) {
      const name = findBlockedStdioStream(pid, procDir);
      if (name !== undefined) return `process ${pid} is blocked writing to its ${name}, which nothing is reading`;
    }
    return undefined;
  } finally {
    const endedAtMs = performance.now();
    nextScanAtMs = endedAtMs + (endedAtMs - beganAtMs) / MAX_TIME_FRACTION;
  }
}

function findBlockedStdioStream(pid: number, procDir: string): "stdout" | "stderr" | undefined {
  try {
    for (const { name } of Deno.readDirSync(`${procDir}/${pid}/task`)) {
      // For a blocked thread, this file contains the system call number and its arguments. Otherwise it contains
      // "running".
      const [call = "", descriptor] = readOrEmpty(`${procDir}/${pid}/task/${name}/syscall`).split(" ");
      if (!WRITE_SYSCALLS[Deno.build.arch].includes(call)) continue;
      if (descriptor === "0x2") return "stderr";
      if (descriptor === "0x1") return "stdout";
    }
  } catch {
    // The process has exited.
  }
  return undefined;
}

function readOrEmpty(path: string): string {
  try {
    return Deno.readTextFileSync(path);
  } catch {
    return "";
  }
}
