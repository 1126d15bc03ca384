// Owns: how one Envoy of this supervisor is ended, and how its exit is told. Must not: decide which one is ended, or when.

import type { Child, Epoch, Exit } from "../model/epoch.ts";
import type { Fact, Role } from "../model/fact.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { KILL_AFTER_MS } from "../model/timing.ts";

/** The fact of an exit; each attempt has exactly one. */
export function exited(b: StepBuilder, child: Child, exit: Exit, role: Role): Fact {
  return {
    kind: "epoch_exited",
    epoch: child.number,
    attempt: child.attempt,
    ...(child.pid === undefined ? {} : { pid: child.pid }),
    exit,
    role,
    livedMs: b.nowMs - child.spawnedAtMs,
  };
}

/** Asks a child to end, and says so; `kill` is armed for one that does not. */
export function endChild(
  b: StepBuilder,
  child: Child,
  role: Role,
  signal: "SIGTERM" | "SIGKILL",
  killAfterMs: number,
): void {
  b.say({
    kind: "epoch_ending",
    epoch: child.number,
    ...(child.pid === undefined ? {} : { pid: child.pid }),
    signal,
    role,
  });
  b.do({ kind: "signal", attempt: child.attempt, signal });
  b.timer("kill", killAfterMs);
}

/**
 * A child that is not LIVE has nothing to drain and gets no SIGTERM: it would end its parent, which serves, together with itself
 * (1.38.3 to 1.40.0, once it has attached).
 */
export function killChild(b: StepBuilder, child: Child): void {
  endChild(b, child, "child", "SIGKILL", KILL_AFTER_MS);
}

/** Envoy takes the time that its own flags say, whatever was set since. */
export function drainBoundMs(b: StepBuilder, { plan }: Epoch): number {
  return Math.max(b.settings.drainTimeMs, plan.drainTimeMs ?? 0);
}
