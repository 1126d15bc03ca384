/**
 * Finds and signals the supervisors that `epochd upgrade` has replaced with this one. Each keeps running until its
 * epochs have drained.
 *
 * @module
 */

import { isAlive, type ProcessIdentity, signalProcess } from "../processes/process_identity.ts";
import { readProcStatSync } from "../system/proc_stat.ts";

/**
 * Environment variable that lists the old supervisors as `PID:START_TICKS`, newest first and separated by commas. The
 * new supervisor's Envoys inherit it. The start time distinguishes a later process with the same pid.
 */
export const PREDECESSORS_VARIABLE = "EPOCHD_SUCCEEDS";
const EXIT_POLL_MS = 50;

function readPredecessors(): readonly ProcessIdentity[] {
  return (Deno.env.get(PREDECESSORS_VARIABLE) ?? "").split(",").flatMap((id) => {
    const [, pid, startTicks] = /^([1-9]\d{0,9}):(\d+)$/.exec(id) ?? [];
    return pid === undefined || Number(pid) === Deno.pid ? [] : [{ pid: Number(pid), startTicks: Number(startTicks) }];
  });
}

function listRunningPredecessors(): readonly ProcessIdentity[] {
  return readPredecessors().filter((id) => isAlive(id));
}

/** Returns the value of `PREDECESSORS_VARIABLE` for a supervisor that replaces this one. */
export function formatPredecessorsOfSuccessor(): string {
  const self = { pid: Deno.pid, startTicks: readProcStatSync(Deno.pid)?.startTicks ?? 0 };
  return [self, ...listRunningPredecessors()].map(({ pid, startTicks }) => `${pid}:${startTicks}`).join(",");
}

/** Returns the pid of the supervisor that started this one in an upgrade, if it is still running. */
export function findRunningPredecessor(): number | undefined {
  const [newest] = readPredecessors();
  return newest !== undefined && isAlive(newest) ? newest.pid : undefined;
}

/** Sends a signal to every old supervisor that is still running. */
export function signalPredecessors(signal: "SIGTERM" | "SIGUSR1"): void {
  for (const predecessor of readPredecessors()) signalProcess(predecessor, signal);
}

/** Resolves when all old supervisors have exited, or after the timeout. */
export async function waitForPredecessorsToExit(timeoutMs: number): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs;
  while (listRunningPredecessors().length > 0 && performance.now() < deadlineMs) {
    await new Promise((resolve) => setTimeout(resolve, EXIT_POLL_MS));
  }
}
