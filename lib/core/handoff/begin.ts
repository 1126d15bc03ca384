/**
 * Starts a handoff: assigns its id, requests the preflight and spawns the successor. replacing.ts continues it.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { Inventory } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Handoff } from "../model/envoys.ts";
import type { QueuedTriggers, Replacing, Serving } from "../model/state.ts";
import { lastKnownResources } from "../envoys/inventory.ts";
import { spawnChild } from "../envoys/initialising.ts";
import { refusal } from "../model/refusal.ts";
import { mayStartNewBinaryNeedingCrashWatch } from "../probation/trial.ts";
import { countRollbackAttempt, pendingRollback } from "../probation/judgement.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { doWatchedFilesMatchCurrentPlan, dropRequests } from "../triggers/triggers.ts";
import { cutDrainingEpoch, pollDrainingEpochs } from "../drain/draining.ts";

/**
 * Starts a handoff for the queued triggers by requesting a preflight. Drops the triggers if they apply only to changed
 * files and nothing has changed.
 */
export function beginHandoff(b: StepBuilder, phase: Serving, pending: QueuedTriggers): void {
  const source = pending.sources[0] ?? "signal";
  if (pending.when === "changed" && doWatchedFilesMatchCurrentPlan(b.state)) {
    b.set({ retry: undefined });
    return dropRequests(
      b,
      source,
      pending.requests,
      refusal("unchanged", "the serving epoch already runs this content"),
    );
  }
  const tries = source === "retry" ? b.state.retry?.tries ?? 0 : 0;
  const { requests, when, force, drained, isGated } = pending;
  const onTrial = mayStartNewBinaryNeedingCrashWatch(b.settings, pending);
  const handoff = createHandoff(b, { source, requests, when, force, tries, onTrial, drained, isGated });
  const attempt = b.allocateAttemptId();
  enterReplacingPhase(b, phase, handoff, { kind: "preflight", attempt, beganAtMs: b.nowMs });
  b.addEffects({
    kind: "preflight",
    attempt,
    depth: "full",
    // A cold restart does not use the hot restart protocol, so the versions need not match.
    hotRestartVersion: drained ? undefined : phase.epoch.hotRestartVersion,
    provenKeys: b.state.proven.map((plan) => plan.key),
    ...(force ? { force } : {}),
  });
}

/**
 * Starts a handoff without a preflight, to a plan (binary and bootstrap) that has already served: the current plan if
 * nothing reads the UDP sockets, or the previous plan if the current one raised the error rate.
 */
export function beginRecoveryHandoff(b: StepBuilder, phase: Serving): void {
  const back = pendingRollback(b.state);
  countRollbackAttempt(b);
  const handoff = createRecoveryHandoff(b, back === undefined ? "recovery" : "verdict");
  const attempt = b.allocateAttemptId();
  const { plan } = back ?? phase.epoch;
  const isRepairing = b.state.needsSegmentRepair;
  enterReplacingPhase(b, phase, handoff, {
    kind: "awaiting_control_plane",
    attempt,
    plan,
    hasReportedWait: false,
    isRepairing,
  });
  if (isRepairing) b.addEffects({ kind: "repair_segment", attempt });
  else lockAndSpawnSuccessor(b, plan, lastKnownResources(b.state, phase.epoch)?.last);
}

/** Creates the record of a handoff that epochd starts by itself. */
function createRecoveryHandoff(b: StepBuilder, source: "recovery" | "verdict"): Handoff {
  return createHandoff(b, { source, requests: [], when: "always", force: false, tries: 0, onTrial: false });
}

function createHandoff(b: StepBuilder, handoff: Omit<Handoff, "id" | "beganAtMs">): Handoff {
  b.set({ handoffs: b.state.handoffs + 1 });
  return { ...handoff, id: b.state.handoffs, beganAtMs: b.nowMs };
}

function enterReplacingPhase(b: StepBuilder, phase: Serving, handoff: Handoff, step: Replacing["step"]): void {
  const { epoch: from, health } = phase;
  b.report({
    kind: "handoff_began",
    handoff: handoff.id,
    from: from.number,
    to: handoff.drained ? 0 : from.number + 1,
    source: handoff.source,
    requests: handoff.requests,
  });
  b.setPhase({ kind: "replacing", from, health, handoff, step });
  scheduleTrafficSampleNow(b);
}

/**
 * Spawns the successor for a plan that passed preflight. Before that it terminates draining epochs, oldest first, while
 * memory is short, and acquires handoff.lock in cross-pod mode.
 */
export function lockAndSpawnSuccessor(b: StepBuilder, plan: Plan, predecessorResources: Inventory | undefined): void {
  const { phase } = b.state;
  if (phase.kind !== "replacing" || !("attempt" in phase.step)) return;
  const { attempt } = phase.step;
  const oldest = b.state.draining.findLast(({ process }) => process !== undefined);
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
  b.setPhase({ ...phase, step: { ...step, before, predecessor: { admin, isForced: phase.handoff.force } } });
}
