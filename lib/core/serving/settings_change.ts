/**
 * Applies changed settings to the timers that are already running.
 *
 * @module
 */

import type { StepBuilder } from "../model/step_builder.ts";
import type { Subject } from "../model/event.ts";
import { beginEmptying } from "../drain/emptying.ts";
import { beginSampling } from "../probation/sampling.ts";
import { watchdogTickMs } from "../envoys/health.ts";
import { waited } from "../handoff/scheduling.ts";
import { planRecovery } from "../handoff/failure.ts";

/**
 * Restarts running timers with the new values in `b.settings`. A running epoch keeps its own drain and parent shutdown
 * times.
 */
export function retune(b: StepBuilder): void {
  const { phase, debouncing } = b.state;
  // `debounce_max` keeps running: it limits the delay of a change that has already been seen.
  if (debouncing !== undefined) b.timer("debounce", b.settings.debounceMs);
  if (phase.kind === "serving" || phase.kind === "replacing") {
    b.timer("watchdog", watchdogTickMs(b.settings.watchdogMs));
    beginSampling(b);
  }
  if (phase.kind === "serving" && phase.health.kind === "admin_lost") {
    b.stopTimer("recovery");
    planRecovery(b);
  }
  if (phase.kind === "starting" || phase.kind === "replacing") {
    const { step } = phase;
    if (step.kind === "initialising" && step.deadlineAtMs === undefined) {
      b.timer("deadline", Math.max(0, step.child.spawnedAtMs + b.settings.liveTimeoutMs - b.nowMs));
    }
  }
  beginEmptying(b);
  waited(b);
}

/** Forgets the last content of a file that is no longer watched. */
export function unwatched(b: StepBuilder, subject: Subject): void {
  const { [subject]: _seen, ...seen } = b.state.seen;
  const { [subject]: _watch, ...watch } = b.state.watch;
  b.set({ seen, watch });
}
