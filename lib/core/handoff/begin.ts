/**
 * Starts a handoff: assigns its id, requests the preflight and spawns the successor. replacing.ts continues it.
 *
 * @module
 */

import { isChecked, type Plan } from "../model/epoch.ts";
import type { Inventory } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Replacing, Serving } from "../model/state.ts";
import { lastKnownResources, queryResourcesBeforeHandoff } from "../envoys/inventory.ts";
import { spawnChild } from "../envoys/initialising.ts";
import { queryConnectionCountBeforeColdRestart } from "../lifecycle/cold_restart.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { cutDrainingEpoch, describeCutsOfNextHandoff, pollDrainingEpochs, sortByPriority } from "../drain/draining.ts";
import { beginHandBack } from "../probation/hand_back.ts";
import type { Handoff } from "../model/envoys.ts";
import { buildPreflightRequest } from "../desired/plans.ts";

/** Starts a handoff: by asking the pod's other container, by requesting a preflight, or with a plan that has served. */
export function beginHandoff(b: StepBuilder, { epoch: from }: Serving, handoff: Handoff): void {
  const { source, requests, cold, handBackTo, plan } = handoff;
  if (handBackTo !== undefined) return beginHandBack(b, from, handoff, handBackTo);
  const attempt = b.allocateAttemptId();
  const to = cold ? 0 : from.number + 1;
  const cuts = cold ? undefined : describeCutsOfNextHandoff(b);
  b.report({ kind: "handoff_began", handoff: handoff.id, from: from.number, to, source, requests, cuts });
  const step = { kind: "preflight", attempt, beganAtMs: b.nowMs } as const;
  const phase = { kind: "replacing", from, handoff, step } as const;
  b.setPhase(phase);
  scheduleTrafficSampleNow(b);
  if (isChecked(plan)) continueWithPlan(b, phase, attempt, plan);
  else b.addEffects({ kind: "preflight", attempt, ...buildPreflightRequest(b.state, handoff) });
}

/** Takes the next step once the plan is known. A failed repair of the shared memory is repeated first. */
export function continueWithPlan(
  b: StepBuilder,
  phase: Replacing,
  attempt: number,
  plan: Plan,
  isRepairing = b.state.needsSegmentRepair,
): void {
  if (phase.handoff.cold) return queryConnectionCountBeforeColdRestart(b, phase, attempt, plan);
  b.setPhase({
    ...phase,
    step: { kind: "awaiting_control_plane", attempt, plan, hasReportedWait: false, isRepairing },
  });
  if (isRepairing) b.addEffects({ kind: "repair_segment", attempt });
  // The serving epoch's problems with its control plane may be the very reason for an automatic rollback.
  else if (phase.handoff.source === "probation" || phase.handoff.source === "recovery") {
    lockAndSpawnSuccessor(b, plan, lastKnownResources(b.state, phase.from)?.last);
  } else queryResourcesBeforeHandoff(b, phase.from);
}

/**
 * Spawns the successor for a plan that passed preflight. Before that it terminates draining epochs, oldest first, while
 * memory is short, and acquires handoff.lock in cross-pod mode.
 */
export function lockAndSpawnSuccessor(b: StepBuilder, plan: Plan, predecessorResources: Inventory | undefined): void {
  const { phase } = b.state;
  if (phase.kind !== "replacing" || !("attempt" in phase.step)) return;
  const { attempt } = phase.step;
  const oldest = sortByPriority(b, b.state.draining).findLast(({ process }) => process !== undefined);
  if (b.state.isMemoryShort && oldest !== undefined) {
    if (phase.step.kind === "freeing_memory") {
      if (oldest.cutReason === undefined) cutDrainingEpoch(b, oldest, "memory");
      return;
    }
    // Measure again, because the last poll may have counted the memory of `envoy --mode validate`.
    pollDrainingEpochs(b);
    const step = { kind: "freeing_memory", attempt, plan, before: predecessorResources, sinceMs: b.nowMs } as const;
    return b.setPhase({ ...phase, step });
  }
  const step = {
    kind: "locking",
    attempt,
    plan,
    before: predecessorResources,
    lockedAtMs: undefined,
    isRepairing: false,
  } as const;
  if (!b.settings.crossPod) return spawnSuccessor(b, phase, step);
  b.setPhase({ ...phase, step });
  b.addEffects({ kind: "take_handoff_lock", attempt, waitMs: b.settings.liveTimeoutMs });
}

/** Spawns the successor of the serving epoch and starts polling it for LIVE. */
export function spawnSuccessor(
  b: StepBuilder,
  phase: Replacing,
  { attempt, plan, before }: Extract<Replacing["step"], { kind: "locking" }>,
): void {
  const { number, admin } = phase.from;
  const step = spawnChild(b, { attempt, number: number + 1, plan }, { number, process: phase.from });
  const predecessor = {
    admin,
    isForced: phase.handoff.force === true,
    carriesOver: { adminLayer: phase.from.plan.adminLayer },
  };
  b.setPhase({ ...phase, step: { ...step, before, predecessor } });
}
