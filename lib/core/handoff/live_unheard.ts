import type { Exit } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { liveSinceMs } from "../lifecycle/recovery.ts";
import { becomeLive } from "./replacing.ts";

/**
 * Infers from the serving epoch's clean exit that its successor is LIVE, and completes the handoff.
 *
 * This happens if epochd itself was paused for longer than the parent shutdown time and missed the LIVE response. The
 * caller then reaps the exited epoch like any predecessor.
 */
export function hearOfLiveChild(b: StepBuilder, parent: number, exit: Exit): void {
  const { phase } = b.state;
  if (phase.kind !== "replacing" || phase.from.attempt !== parent || phase.step.kind !== "initialising") return;
  const { child, heard, before } = phase.step;
  const liveAtMs = liveSinceMs(b, phase.step, exit);
  if (heard === undefined || liveAtMs === undefined) return;
  const { version, hotRestartVersion } = heard.identity;
  b.say({
    kind: "epoch_live",
    epoch: child.number,
    pid: child.pid ?? 0,
    version,
    tookMs: liveAtMs - child.spawnedAtMs,
  });
  becomeLive(b, phase, { ...child, liveAtMs, version, hotRestartVersion }, before);
}
