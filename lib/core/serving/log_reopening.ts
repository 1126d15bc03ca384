// Owns: SIGUSR1, forwarded so that Envoy reopens its access logs. Must not: reach an epoch whose successor may be attached.

import type { StepBuilder } from "../model/step_builder.ts";

/** Kept until no child is attached to the newest epoch; a child that opened its logs before the rotation gets it as well. */
export function reopenLogs(b: StepBuilder): void {
  const { phase, reopenWanted } = b.state;
  if (!reopenWanted || phase.kind !== "serving") return;
  b.set({ reopenWanted: false });
  b.do({ kind: "signal", attempt: phase.epoch.attempt, signal: "SIGUSR1" });
  b.say({ kind: "logs_reopened", epochs: [phase.epoch.number] });
}
