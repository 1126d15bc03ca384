// Owns: how a handoff that did not get to LIVE is told. Must not: decide that it failed.

import type { Refusal } from "../model/refusal.ts";
import type { Replacing } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { keepPlace } from "../gate/gate.ts";
import { switchFailed } from "../probation/trial.ts";

/** The one outcome of a handoff that did not get to LIVE, for every request that waits for it. */
export function handoffFailed(b: StepBuilder, phase: Replacing, why: Refusal): void {
  const { handoff, from } = phase;
  b.say({
    kind: "handoff_failed",
    handoff: handoff.id,
    from: from.number,
    to: handoff.drained ? 0 : from.number + 1,
    requests: handoff.requests,
    refusal: why,
    tookMs: b.nowMs - handoff.beganAtMs,
  });
  keepPlace(b, why);
  switchFailed(b, handoff.requests, why, from.plan);
}
