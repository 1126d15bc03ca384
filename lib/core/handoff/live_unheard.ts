import type { Exit } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { inferLiveAtMs } from "../lifecycle/recovery.ts";
import { onSuccessorLive } from "./replacing.ts";

/**
 * Infers from the serving epoch's clean exit that its successor is LIVE, and completes the handoff.
 *
 * This happens if epochd itself was paused for longer than the parent shutdown time and missed the LIVE response. The
 * caller then reaps the exited epoch like any predecessor.
 */
export function inferLiveFromParentExit(b: StepBuilder, parent: number, exit: Exit): void {
  const { phase } = b.state;
  if (phase.kind !== "replacing" || phase.from.attempt !== parent || phase.step.kind !== "initialising") return;
  const { child, lastResponse: heard, before } = phase.step;
  const liveAtMs = inferLiveAtMs(b, phase.step, exit);
  if (heard === undefined || liveAtMs === undefined) return;
  const { version, hotRestartVersion } = heard.identity;
  b.report({
    kind: "epoch_live",
    epoch: child.number,
    pid: child.pid ?? 0,
    version,
    tookMs: liveAtMs - child.spawnedAtMs,
  });
  onSuccessorLive(b, phase, { ...child, liveAtMs, version, hotRestartVersion }, before);
}
