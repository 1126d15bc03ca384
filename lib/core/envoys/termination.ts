/**
 * Helpers for terminating one Envoy and for reporting its exit and the cleanup after it.
 *
 * @module
 */

import type { Child, Exit } from "../model/epoch.ts";
import type { Fact, Role } from "../model/fact.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { KILL_AFTER_MS } from "../model/timing.ts";
import type { RepairOutcome } from "../model/event.ts";

/** Builds the `epoch_exited` fact (the record for logs and metrics). Exactly one is reported for each spawned Envoy. */
export function buildEpochExitedFact(b: StepBuilder, child: Child, exit: Exit, role: Role): Fact {
  return {
    kind: "epoch_exited",
    epoch: child.number,
    attempt: child.attempt,
    pid: child.pid,
    exit,
    role,
    livedMs: b.nowMs - child.spawnedAtMs,
  };
}

/** Sends a terminating signal to an Envoy, reports it, and sets the `kill` timer in case the Envoy does not exit. */
export function terminateEnvoy(
  b: StepBuilder,
  child: Child,
  role: Role,
  signal: "SIGTERM" | "SIGKILL",
  killAfterMs: number,
): void {
  b.report({
    kind: "epoch_ending",
    epoch: child.number,
    pid: child.pid,
    signal,
    role,
  });
  b.addEffects({ kind: "signal", attempt: child.attempt, signal });
  b.setTimer("kill", killAfterMs);
}

/** Kills a child that is not LIVE yet. It has nothing to drain, and may be too busy or blocked to handle SIGTERM. */
export function killChild(b: StepBuilder, child: Child): void {
  terminateEnvoy(b, child, "child", "SIGKILL", KILL_AFTER_MS);
}

/**
 * Returns the drain timeout of an epoch: the current setting, or the --drain-time-s it was started with if that is
 * longer.
 */
export function drainTimeoutMs(b: StepBuilder, { plan }: Child): number {
  return Math.max(b.settings.drainTimeMs, plan.drainTimeMs ?? 0);
}

/** Reports the result of a shared memory repair. A failed repair is remembered and repeated before the next spawn. */
export function reportSegmentRepair(b: StepBuilder, outcome: RepairOutcome): void {
  b.set({ needsSegmentRepair: outcome.kind === "failed" });
  if (outcome.kind === "failed") b.report({ kind: "segment_repair_failed", detail: outcome.detail });
  else b.report({ kind: "segment_repaired", cleared: outcome.kind === "cleared" });
}
