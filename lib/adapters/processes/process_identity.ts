/**
 * Identifies and signals processes that are not children of this one. Their pids may be reused at any time.
 *
 * @module
 */

import { kill } from "node:process";
import type { ChildSignal } from "../../core/model/effect.ts";
import { readProcStatSync } from "../system/proc_stat.ts";

/** Identifies a process by its pid and start time (clock ticks since boot). The pid alone could have been reused. */
export interface ProcessIdentity {
  readonly pid: number;
  readonly startTicks: number;
}

/**
 * Returns `<boot id>/<PID namespace>`, the scope in which this process's pids are valid, or undefined if either part is
 * unknown.
 */
export function readPidScope(bootId: string | undefined, procDir = "/proc"): string | undefined {
  try {
    const namespace = Deno.readLinkSync(`${procDir}/self/ns/pid`).replaceAll(/\D/g, "");
    return bootId === undefined ? undefined : `${bootId}/${namespace}`;
  } catch {
    return undefined;
  }
}

/** Returns whether the process with this pid and start time is still running. A zombie does not count. */
export function isAlive({ pid, startTicks }: ProcessIdentity, procDir = "/proc"): boolean {
  const stat = readProcStatSync(pid, procDir);
  return stat?.startTicks === startTicks && !/[ZXx]/.test(stat.state);
}

/** Whether the process is known to have exited. Its absence from /proc is no evidence, because `hidepid` can hide it. */
export function hasExited(process: ProcessIdentity, procDir = "/proc"): boolean {
  if (readProcStatSync(process.pid, procDir) !== undefined) return !isAlive(process, procDir);
  try {
    kill(process.pid, 0);
    return false;
  } catch (error) {
    return (error as { code?: string }).code === "ESRCH";
  }
}

/**
 * Sends a signal to a process. Returns false if the process has exited; a new process with the same pid is never
 * signalled.
 */
export function signalProcess(process: ProcessIdentity, signal: ChildSignal, procDir = "/proc"): boolean {
  if (!isAlive(process, procDir)) return false;
  try {
    Deno.kill(process.pid, signal);
    return true;
  } catch {
    return false;
  }
}
