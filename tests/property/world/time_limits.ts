/**
 * Worst-case durations that the properties assert, computed from the settings. Keep them as tight as possible.
 *
 * @module
 */

import { watchdogTickMs } from "../../../lib/core/envoys/health.ts";
import { BACKOFF_MAX_MS, KILL_AFTER_MS } from "../../../lib/core/model/timing.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";

/** Worst-case latency of a query response, an exit notification or a segment repair. */
const MAX_LATENCY_MS = 2_000;

/** Timeout of one request to Envoy's admin interface. */
export const ADMIN_TIMEOUT_MS = 1_000;

/** The longest time that the check of a successor takes. */
export const MAX_CHECK_MS = 2_000;

/** How long a poll of the draining epochs waits for one that is frozen. */
export const RELAY_TIMEOUT_MS = 2_000;

/** Worst-case time to terminate an Envoy: SIGTERM, then SIGKILL, then reaping it. */
export const MAX_TERMINATION_MS = KILL_AFTER_MS + MAX_LATENCY_MS;

/** Returns the longest time from a stop request to exit: ending the child, draining, and terminating all epochs. */
export function maxStopMs({ preDrainDelayMs, drainTimeMs }: Settings): number {
  return MAX_TERMINATION_MS + preDrainDelayMs + drainTimeMs + MAX_TERMINATION_MS;
}

/** Returns the longest time from an abort until the successor is reaped. */
export function maxAbortMs({ drainTimeMs }: Settings): number {
  return drainTimeMs + MAX_TERMINATION_MS + MAX_LATENCY_MS;
}

/**
 * Returns the longest time from the start of a handoff until it is committed or has failed, apart from the time in
 * which it frees memory.
 */
export function maxHandoffMs(settings: Settings): number {
  const { liveTimeoutMs, controlPlaneWaitMs } = settings;
  return controlPlaneWaitMs + liveTimeoutMs + MAX_CHECK_MS + MAX_TERMINATION_MS + 2 * MAX_LATENCY_MS;
}

/** Returns the longest time from a commit until the predecessor is reaped. */
export function maxDrainMs({ parentShutdownTimeMs, udpParentShutdownTimeMs }: Settings): number {
  return Math.max(parentShutdownTimeMs, udpParentShutdownTimeMs + KILL_AFTER_MS) + MAX_TERMINATION_MS + MAX_LATENCY_MS;
}

/**
 * Returns the longest time after the last disturbance until all debounces, retries, recoveries, restarts and drains
 * have finished.
 */
export function maxTimeToSteadyStateMs(settings: Settings): number {
  const waitsMs = settings.debounceMaxMs + settings.jitterMs + settings.watchdogMs;
  const retriesMs = settings.retryBackoffMs * 2 ** settings.retryLimit;
  const handoffsMs = (settings.retryLimit + 3) * (settings.drainTimeMs + maxHandoffMs(settings));
  return waitsMs + retriesMs + BACKOFF_MAX_MS + handoffsMs + maxDrainMs(settings);
}

/** Returns the longest time to detect a frozen serving epoch: `watchdog`, and a poll interval before and after it. */
export function maxHangDetectionMs({ watchdogMs }: Settings): number {
  return watchdogMs + 2 * watchdogTickMs(watchdogMs) + 100;
}
