import type { StepBuilder } from "../model/step_builder.ts";

/**
 * Forwards a pending SIGUSR1 so that Envoy reopens its access logs. During a handoff the signal is deferred, so that it
 * reaches a successor that opened its logs before the rotation.
 */
export function reopenLogs(b: StepBuilder): void {
  const { phase, reopenWanted } = b.state;
  if (!reopenWanted || phase.kind !== "serving") return;
  b.set({ reopenWanted: false });
  b.perform({ kind: "signal", attempt: phase.epoch.attempt, signal: "SIGUSR1" });
  b.report({ kind: "logs_reopened", epochs: [phase.epoch.number] });
}
