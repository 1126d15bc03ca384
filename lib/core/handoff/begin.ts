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
import { queryConnectionCountBeforeColdRestart } from "../lifecycle/cold_restart.ts";
import { restartablePlans, substitutesForRolledBackFiles } from "../probation/last_good.ts";
import { scheduleTrafficSampleNow } from "../probation/sampling.ts";
import { doWatchedFilesMatchCurrentPlan, dropRequests } from "../triggers/triggers.ts";
import { cutDrainingEpoch, pollDrainingEpochs } from "../drain/draining.ts";

/**
 * Starts a handoff for the queued triggers by requesting a preflight. Drops the triggers if they apply only to changed
 * files and nothing has changed.
 */
export function beginHandoff(b: StepBuilder, phase: Serving, pending: QueuedTriggers): void {
  const source = pending.rollbackTo === undefined ? pending.sources[0] ?? "signal" : "rollback";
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
  const { requests, when, force, drained, isGated, rollbackTo } = pending;
  const handoff = createHandoff(b, { source, requests, when, force, tries, drained, isGated, rollbackTo });
  const attempt = b.allocateAttemptId();
  enterReplacingPhase(b, phase, handoff, { kind: "preflight", attempt, beganAtMs: b.nowMs });
  b.addEffects({
    kind: "preflight",
    attempt,
    depth: "full",
    // A cold restart does not use the hot restart protocol, so the versions need not match.
    hotRestartVersion: drained ? undefined : phase.epoch.hotRestartVersion,
    provenKeys: restartablePlans(b.state).map(({ key }) => key),
    ...(rollbackTo === undefined
      ? substitutesForRolledBackFiles(b.state)
      : { snapshot: rollbackTo.snapshot, binary: rollbackTo.binary }),
    ...(force ? { force } : {}),
  });
}

/**
 * Starts a handoff without a preflight, to a plan that has already served: the current one if nothing reads the UDP
 * sockets (`recovery`), or the last good one after a failed `probation`.
 */
export function beginRecoveryHandoff(
  b: StepBuilder,
  phase: Serving,
  source: "recovery" | "probation",
  plan: Plan,
): void {
  const drained = source === "probation" ? b.state.probation?.needsColdRestart : undefined;
  const handoff = createHandoff(b, { source, requests: [], when: "always", force: false, tries: 0, drained });
  const attempt = b.allocateAttemptId();
  if (drained) {
    const replacing = enterReplacingPhase(b, phase, handoff, { kind: "counting", attempt, plan });
    return queryConnectionCountBeforeColdRestart(b, replacing, attempt, plan);
  }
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

function createHandoff(b: StepBuilder, handoff: Omit<Handoff, "id" | "beganAtMs">): Handoff {
  b.set({ handoffs: b.state.handoffs + 1 });
  return { ...handoff, id: b.state.handoffs, beganAtMs: b.nowMs };
}

function enterReplacingPhase(b: StepBuilder, phase: Serving, handoff: Handoff, step: Replacing["step"]): Replacing {
  const { epoch: from, health } = phase;
  b.report({
    kind: "handoff_began",
    handoff: handoff.id,
    from: from.number,
    to: handoff.drained ? 0 : from.number + 1,
    source: handoff.source,
    requests: handoff.requests,
  });
  const replacing = { kind: "replacing", from, health, handoff, step } as const;
  b.setPhase(replacing);
  scheduleTrafficSampleNow(b);
  return replacing;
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
