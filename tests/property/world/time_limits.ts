/**
 * Worst-case durations that the properties assert, computed from the settings. Keep them as tight as possible.
 *
 * @module
 */

import {
  ADMIN_CHECK_MS,
  BACKOFF_MAX_MS,
  KILL_AFTER_MS,
  PREDECESSOR_MARGIN_MS,
} from "../../../lib/core/model/timing.ts";
import type { Settings } from "../../../lib/core/model/settings.ts";

/** Worst-case latency of a query response, an exit notification or a segment repair. */
const MAX_LATENCY_MS = 2_000;

/** Timeout of one request to Envoy's admin interface. */
export const ADMIN_TIMEOUT_MS = 1_000;

/** Worst-case time to terminate an Envoy: SIGTERM, then SIGKILL, then reaping it. */
const MAX_TERMINATION_MS = KILL_AFTER_MS + MAX_LATENCY_MS;

/**
 * Returns the longest time from a stop request to exit: terminating the child, draining, and waiting for both epochs.
 */
export function maxStopMs(settings: Settings): number {
  const { preDrainDelayMs, drainTimeMs, parentShutdownTimeMs } = settings;
  const predecessorMs = parentShutdownTimeMs + 2 * PREDECESSOR_MARGIN_MS;
  return MAX_TERMINATION_MS + preDrainDelayMs + drainTimeMs + predecessorMs + 2 * MAX_TERMINATION_MS + MAX_LATENCY_MS;
}

/** Returns the longest time from the start of a handoff until the predecessor is reaped or the handoff has failed. */
export function maxHandoffMs(settings: Settings): number {
  const { liveTimeoutMs, controlPlaneWaitMs, parentShutdownTimeMs } = settings;
  const madeMs = controlPlaneWaitMs + liveTimeoutMs + MAX_TERMINATION_MS + ADMIN_CHECK_MS + 3 * MAX_LATENCY_MS;
  return madeMs + parentShutdownTimeMs + 2 * PREDECESSOR_MARGIN_MS;
}

/**
 * Returns the longest time after the last disturbance until all debounces, retries, recoveries and restarts have
 * finished.
 */
export function maxTimeToSteadyStateMs(settings: Settings): number {
  const waitsMs = settings.debounceMaxMs + settings.jitterMs + settings.watchdogMs;
  const retriesMs = settings.retryBackoffMs * 2 ** settings.retryLimit;
  return waitsMs + retriesMs + BACKOFF_MAX_MS + (settings.retryLimit + 6) * maxHandoffMs(settings);
}

/**
 * Returns the longest time to detect a frozen serving epoch: the watchdog timeout, or a poll interval plus a request
 * timeout.
 */
export function maxHangDetectionMs(settings: Settings): number {
  return Math.max(settings.watchdogMs, settings.watchdogMs / 3 + ADMIN_TIMEOUT_MS) + 100;
}
