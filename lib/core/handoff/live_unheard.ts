// Owns: a successor that became LIVE while epochd was held up, known by the end of its parent. Must not: reap the parent; draining.ts does.

import type { Exit } from "../model/epoch.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { liveSinceMs } from "../lifecycle/recovery.ts";
import { becomeLive } from "./replacing.ts";

/**
 * A parent that its child has ended tells that the child is LIVE, where epochd has not heard that: it was held up itself, for as long as
 * the parent-shutdown-time. The parent drained meanwhile, and is reaped as any predecessor.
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
