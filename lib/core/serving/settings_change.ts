// Owns: what new settings mean for what is already under way: timers that run by an old one. Must not: start or end anything.

import type { StepBuilder } from "../model/step_builder.ts";
import type { Subject } from "../model/event.ts";
import { beginEmptying } from "../drain/emptying.ts";
import { beginSampling } from "../probation/sampling.ts";
import { watchdogTickMs } from "../envoys/health.ts";
import { waited } from "../handoff/scheduling.ts";
import { planRecovery } from "../handoff/failure.ts";

/** The step builder carries the new settings already. What belongs to an epoch that runs (its drain, its end) keeps its own. */
export function retune(b: StepBuilder): void {
  const { phase, debouncing } = b.state;
  // `debounce_max` goes on: it bounds the wait of a change that was seen by then.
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

/** The file is not watched any more, so its last content says nothing about now. */
export function unwatched(b: StepBuilder, subject: Subject): void {
  const { [subject]: _seen, ...seen } = b.state.seen;
  const { [subject]: _watch, ...watch } = b.state.watch;
  b.set({ seen, watch });
}
