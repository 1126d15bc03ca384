/**
 * Resets signal settings that epochd inherits from its parent process and that would break supervision.
 *
 * @module
 */

import { libc } from "./libc.ts";

/** The SigIgn and SigBlk masks from /proc/self/status. Bit 0 is signal 1. */
export interface InheritedSignals {
  readonly ignored: bigint;
  readonly blocked: bigint;
}

const SIGCHLD = 17;
const SIG_SETMASK = 2;
const SIG_DFL = null;

/**
 * Restores the default action for SIGCHLD and unblocks all signals. Returns an error message if that is needed but libc
 * cannot be called.
 *
 * Some parents leave SIGCHLD ignored (container runtime hooks, `trap '' CHLD`). The kernel then reaps children
 * automatically, and their exit codes are lost ("No child processes"). Other ignored signals are left alone: epochd
 * installs handlers for those it needs, and nohup ignores SIGHUP on purpose.
 */
export function resetInheritedSignals(inherited = readSignalMasks()): string | undefined {
  if (inherited === undefined) return undefined;
  const ignoresChildren = ((inherited.ignored >> BigInt(SIGCHLD - 1)) & 1n) === 1n;
  if (!ignoresChildren && inherited.blocked === 0n) return undefined;
  try {
    const { signal, pthread_sigmask } = libc();
    if (ignoresChildren) signal(SIGCHLD, SIG_DFL);
    // Unblocking on this thread is enough: it spawns all children, and the kernel delivers a signal to any thread that
    // does not block it.
    if (inherited.blocked !== 0n) pthread_sigmask(SIG_SETMASK, new Uint8Array(128), null);
    return undefined;
  } catch (error) {
    return `cannot reset the signal settings inherited from the parent process: cannot call libc: ${String(error)}`;
  }
}

/** Extracts the ignored and blocked signal masks from /proc/self/status. Returns undefined if either is missing. */
function parseSignalMasks(status: string): InheritedSignals | undefined {
  const bits = (name: string) => new RegExp(`^${name}:\\s*([0-9a-f]+)$`, "m").exec(status)?.[1];
  const [ignored, blocked] = [bits("SigIgn"), bits("SigBlk")];
  return ignored === undefined || blocked === undefined
    ? undefined
    : { ignored: BigInt(`0x${ignored}`), blocked: BigInt(`0x${blocked}`) };
}

function readSignalMasks(): InheritedSignals | undefined {
  try {
    return parseSignalMasks(Deno.readTextFileSync("/proc/self/status"));
  } catch {
    return undefined;
  }
}
