/**
 * Applies changed settings to the timers that are already running.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { watchdogTickMs } from "../envoys/health.ts";
import { updateQueuedChange } from "../desired/queue.ts";

/**
 * Restarts running timers with the new values in `b.settings`. A running epoch keeps its own drain and parent shutdown
 * times.
 */
export function onSettingsChanged(b: StepBuilder): void {
  const { phase, debouncing } = b.state;
  // `debounce_max` keeps running: it limits the delay of a change that has already been seen.
  if (debouncing !== undefined) b.setTimer("debounce", b.settings.debounceMs);
  if (phase.kind === "serving" || phase.kind === "replacing") {
    b.setTimer("watchdog", watchdogTickMs(b.settings.watchdogMs));
    scheduleTrafficSampleNow(b);
  }
  if (phase.kind === "starting" || phase.kind === "replacing") {
    const { step } = phase;
    if (step.kind === "initialising" && step.deadlineAtMs === undefined) {
      b.setTimer("deadline", Math.max(0, step.child.spawnedAtMs + b.settings.liveTimeoutMs - b.nowMs));
    }
  }
  updateQueuedChange(b, { waitReason: undefined });
}
