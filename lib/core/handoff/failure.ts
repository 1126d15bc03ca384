/**
 * Returns to `serving` after a failed handoff: kills and reaps the successor, repairs the shared memory, checks the
 * serving epoch's admin endpoint, records the refusal and schedules a retry. Only the failed successor is signalled.
 *
 * @module
 */

import { type Child, type Exit, formatExit, type Plan } from "../model/epoch.ts";
import type { IdentityResult, ProcessCheckResult, RepairOutcome } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { type AdminLost, type Handoff, type Health, isRecoveryHandoff } from "../model/envoys.ts";
import { MAX_REFUSED, type Replacing, type State } from "../model/state.ts";
import { ADMIN_CHECK_MS, ADMIN_CHECK_POLL_MS, backoffMs, DISK_RETRY_MS, RECOVERY_TRIES } from "../model/timing.ts";
import { killChild, reportSegmentRepair } from "../envoys/termination.ts";
import { enterServing } from "../lifecycle/enter_serving.ts";
import { type Refusal, refusal } from "../model/refusal.ts";
import { onSuccessorDiedBeforeSeenLive } from "../lifecycle/recovery.ts";
import { isQuit, stopAfterEnvoyQuit } from "../lifecycle/shutdown.ts";
import { beginRecoveryHandoff } from "./begin.ts";
import { reportHangAndKillIfConfigured } from "../envoys/health.ts";
import { lastKnownResources } from "../envoys/inventory.ts";
import { reportHandoffFailedAndRevertBinary } from "../lifecycle/handoff_outcome.ts";
import { findEarlierRefusal, recheckWatchedFiles } from "../triggers/triggers.ts";
import { refusalPolicy } from "../model/refusal_policy.ts";

/** The handoff step that follows once a failed successor has been reaped and the shared memory repaired. */
export type CheckingAdmin = Extract<Replacing["step"], { kind: "checking_admin" }>;

/** The digests of the bootstrap and the binary that a preflight checked. */
export type CheckedDigests = { readonly bootstrapDigest: string; readonly binaryDigest: string };

/** Fails a handoff whose successor was never spawned. The shared memory and the admin endpoint need no repair. */
export function failBeforeSpawn(
  b: StepBuilder,
  phase: Replacing,
  reason: Refusal,
  checked: CheckedDigests | undefined,
): void {
  const { health, handoff } = phase;
  const lost = lostAdminState(health);
  b.set({ refusals: b.state.refusals + 1 });
  const isRecovery = isRecoveryHandoff(handoff) && lost !== undefined && health.kind !== "hung";
  finishFailedHandoff(b, phase, reason, checked, isRecovery ? { ...lost, recoveries: lost.recoveries + 1 } : health);
  scheduleAdminRecovery(b);
}

/** Kills a successor that failed. The serving epoch is checked after the successor has been reaped. */
export function killSuccessor(
  b: StepBuilder,
  phase: Replacing,
  child: Child,
  reason: Refusal,
  tookAdmin: boolean,
): void {
  b.setPhase({ ...phase, step: { kind: "ending", child, refusal: reason, tookAdmin } });
  killChild(b, child);
}

/**
 * Requests a repair of the shared memory after a failed successor has been reaped.
 *
 * A child that dies while initialising leaves the INITIALIZING flag set, and every later epoch would exit with
 * "previous envoy process is still initializing" (Envoy 1.38.3 to 1.40.0).
 */
export function onSuccessorReaped(
  b: StepBuilder,
  phase: Replacing,
  step: Extract<Replacing["step"], { kind: "initialising" | "ending" }>,
  exit: Exit,
): void {
  const { child } = step;
  const reason = step.kind === "ending"
    ? step.refusal
    : refusal("child_died", `epoch ${child.number} exited before LIVE: ${formatExit(exit)}`);
  const tookAdmin = step.kind === "ending" ? step.tookAdmin : step.lastResponse !== undefined;
  // A successor that has taken the admin endpoint receives /quitquitquit in place of the serving epoch. Exit code 0
  // alone is not enough: a broken binary may exit so at once, and that must leave the serving epoch untouched.
  if (tookAdmin && isQuit(b, exit)) return stopAfterEnvoyQuit(b, { child: undefined, newest: phase.from });
  const { attempt, plan } = child;
  b.setPhase({
    ...phase,
    step: { kind: "repairing", attempt, plan, refusal: reason, tookAdmin, sinceMs: b.nowMs, exit },
  });
  b.addEffects({ kind: "repair_segment", attempt });
}

/** Continues after the shared memory repair, successful or not, by checking the serving epoch's admin endpoint. */
export function onSharedMemoryRepaired(
  b: StepBuilder,
  phase: Replacing,
  step: Extract<Replacing["step"], { kind: "repairing" }>,
  outcome: RepairOutcome,
): void {
  reportSegmentRepair(b, outcome);
  const { plan, refusal, tookAdmin, sinceMs, exit } = step;
  const isClean = outcome.kind === "clean";
  if (tookAdmin && isClean) return onSuccessorDiedBeforeSeenLive(b, phase, step);
  if (tookAdmin && !wasAcceptingConnections(b.state, phase)) return onAdminLost(b, phase, plan, refusal);
  const checking: CheckingAdmin = { kind: "checking_admin", plan, refusal, sinceMs, exit, isClean, tookAdmin };
  b.setPhase({ ...phase, step: checking });
  checkServingEpochAdmin(b, phase, checking);
}

/** Queries whether the serving epoch still has its admin endpoint and, if in doubt, its listeners. */
export function checkServingEpochAdmin(b: StepBuilder, phase: Replacing, step: CheckingAdmin): void {
  const { attempt, number, plan: { admin } } = phase.from;
  if (!step.isClean && wasAcceptingConnections(b.state, phase)) {
    b.addEffects({ kind: "query_vitals", attempt, epoch: number, admin });
  }
  if (!step.tookAdmin) b.addEffects({ kind: "query_identity", attempt, admin });
}

/**
 * Detects a successor that became LIVE although it left INITIALIZING set.
 *
 * Envoy tells its parent to close its listeners first, and clears the flag afterwards (1.38.3 to 1.40.0). If it is
 * killed in between, only the parent's closed sockets show that nothing accepts connections.
 */
export function checkParentListenersAfterSuccessorDied(
  b: StepBuilder,
  phase: Replacing,
  step: CheckingAdmin,
  vitals: ProcessCheckResult,
): void {
  const { alive, listens } = vitals;
  const hasClosedListeners = alive && listens !== undefined && !listens.admin && !listens.traffic;
  if (hasClosedListeners && wasAcceptingConnections(b.state, phase)) {
    if (isQuit(b, step.exit)) return stopAfterEnvoyQuit(b, { child: undefined, newest: phase.from });
    return onSuccessorDiedBeforeSeenLive(b, phase, step);
  }
  if (step.tookAdmin) onAdminLost(b, phase, step.plan, step.refusal);
}

/** Whether the serving epoch had its admin and a listener before the handoff. If not, closed sockets prove nothing. */
function wasAcceptingConnections(state: State, { from, health }: Replacing): boolean {
  const intake = state.listenerHealth?.attempt === from.attempt ? state.listenerHealth : undefined;
  if (lostAdminState(health) !== undefined || (intake?.misses ?? 0) > 0) return false;
  // Envoy's sockets are first checked at the first refresh of the ready marker file after LIVE. Until then only Envoy's
  // listener count is known.
  return intake?.hasListened === true || (lastKnownResources(state, from)?.last.listeners ?? 0) > 0;
}

/**
 * Decides from a /server_info response whether the failed successor took the serving epoch's admin endpoint.
 *
 * Connections refused for `ADMIN_CHECK_MS` mean that it did. A timeout is left to the watchdog.
 */
export function finishFailedHandoffFromAdminResponse(
  b: StepBuilder,
  phase: Replacing,
  step: CheckingAdmin,
  sentAtMs: number,
  response: IdentityResult,
): void {
  const { from, health } = phase;
  // Ignore a watchdog request that was sent before the successor was reaped.
  if (sentAtMs < step.sinceMs) return;
  if (response.kind === "answered" && response.identity.epoch === from.number) {
    if (health.kind === "admin_lost") {
      b.report({ kind: "admin_restored", epoch: from.number, unresponsiveMs: b.nowMs - health.sinceMs });
    }
    return finishFailedHandoff(b, phase, step.refusal, step.plan, { kind: "answering" });
  }
  const lost = lostAdminState(health);
  if (response.kind === "silent" && response.why !== "refused" && (lost === undefined || health.kind === "hung")) {
    const unresponsive = health.kind === "silent" || health.kind === "hung" ? health : undefined;
    return finishFailedHandoff(
      b,
      phase,
      step.refusal,
      step.plan,
      unresponsive ?? { kind: "silent", sinceMs: sentAtMs, lost },
    );
  }
  const isRefused = response.kind === "silent";
  // The successor took the admin endpoint and quit between two polls.
  if (isRefused && lost === undefined && isQuit(b, step.exit)) {
    return stopAfterEnvoyQuit(b, { child: undefined, newest: from });
  }
  if (isRefused && step.isClean && lost === undefined) return onSuccessorDiedBeforeSeenLive(b, phase, step);
  if (b.nowMs - step.sinceMs < ADMIN_CHECK_MS) return b.setTimer("admin_poll", ADMIN_CHECK_POLL_MS);
  onAdminLost(b, phase, step.plan, step.refusal);
}

function onAdminLost(b: StepBuilder, phase: Replacing, plan: Plan, reason: Refusal): void {
  const { from, health, handoff } = phase;
  const before = lostAdminState(health);
  // An unresponsive control plane is not the fault of the binary or bootstrap, so it never uses up the last recovery
  // attempt.
  const isLastLeft = reason.name === "control_plane_silent" && (before?.recoveries ?? 0) + 1 >= RECOVERY_TRIES;
  const more = isRecoveryHandoff(handoff) && !isLastLeft ? 1 : 0;
  const lost: AdminLost = before === undefined
    ? { kind: "admin_lost", sinceMs: b.nowMs, recoveries: 0, unwellSinceMs: undefined }
    : { ...before, recoveries: before.recoveries + more };
  b.report({ kind: "admin_lost", epoch: from.number, policy: lostAdminPolicy(b, lost) });
  finishFailedHandoff(b, phase, reason, plan, health.kind === "hung" ? { ...health, by: "vitals", lost } : lost);
  scheduleAdminRecovery(b);
}

/** Returns the record of a lost admin endpoint, also if the epoch has since become unresponsive in another way. */
export function lostAdminState(health: Health): AdminLost | undefined {
  return health.kind === "answering" ? undefined : health.kind === "admin_lost" ? health : health.lost;
}

function lostAdminPolicy(b: StepBuilder, lost: AdminLost): "handoff" | "keep" {
  return lost.recoveries < RECOVERY_TRIES ? b.settings.onLostAdmin : "keep";
}

/**
 * Schedules a handoff to the same plan if the serving epoch has lost its admin endpoint. The first attempt starts
 * immediately, later ones with backoff.
 */
export function scheduleAdminRecovery(b: StepBuilder): void {
  const { phase } = b.state;
  if (phase.kind !== "serving" || phase.health.kind !== "admin_lost") return;
  const { health } = phase;
  if (lostAdminPolicy(b, health) !== "handoff") return;
  const isFirst = health.recoveries === 0 && health.sinceMs === b.nowMs;
  if (isFirst) beginRecoveryHandoff(b, phase);
  else b.setTimer("recovery", backoffMs(health.recoveries));
}

function finishFailedHandoff(
  b: StepBuilder,
  phase: Replacing,
  reason: Refusal,
  checked: CheckedDigests | Plan | undefined,
  health: Health,
): void {
  const { handoff, from } = phase;
  reportHandoffFailedAndRevertBinary(b, phase, reason);
  applyRefusalPolicy(b, handoff, reason, checked, health);
  const settled = health.kind === "silent" && health.lost !== undefined ? health.lost : health;
  const isToBeKilled = health.kind === "hung" && b.settings.onHang === "kill";
  // `on_hang: kill` was deferred during the handoff, because a successor may have been attached.
  if (isToBeKilled) {
    reportHangAndKillIfConfigured(b, from, health.sinceMs, "still unresponsive after the handoff failed");
  }
  enterServing(b, { epoch: from, health: settled });
  // A watched file was edited during this handoff, which used the older content.
  if (checked !== undefined && b.state.seenChangedAtMs >= handoff.beganAtMs) recheckWatchedFiles(b);
}

/** Records the refused content and schedules a retry, as far as the refusal's policy asks for them. */
function applyRefusalPolicy(
  b: StepBuilder,
  handoff: Handoff,
  reason: Refusal,
  checked: CheckedDigests | undefined,
  health: Health,
): void {
  const earlier = checked && findEarlierRefusal(b.state, checked.bootstrapDigest, checked.binaryDigest);
  if (reason.name === "refused_before" && earlier !== undefined) {
    // A new trigger cancelled the scheduled retry of this content. Resume its remaining attempts.
    return scheduleRetry(b, handoff, earlier.tries, earlier.refusal);
  }
  const { blamesContent, retry } = refusalPolicy(reason);
  if (blamesContent) {
    if (isRecoveryHandoff(handoff)) return;
    recordRefusal(b, handoff, reason, checked);
    // The successor took the admin endpoint, so a recovery handoff follows. Every retry would cause another one, and
    // each handoff leaves an epoch draining.
    if (health.kind === "admin_lost" && lostAdminPolicy(b, health) === "handoff") return;
  }
  // Handoffs with these trigger sources are never retried. A failed push or rollback switches the binary back and
  // reports to its caller. A rollback for a raised error rate has its own backoff, and a retry would start the bad
  // configuration again.
  const { source, when, tries, isGated } = handoff;
  const isSingleAttempt = source === "push" || source === "rollback" || source === "verdict";
  if (retry === "on_xds_update") {
    const isNeeded = !isSingleAttempt && b.state.pending === undefined;
    b.set({ retry: isNeeded ? { when, tries, isGated } : undefined });
  } else if (!isSingleAttempt) scheduleRetry(b, handoff, tries, reason);
}

function recordRefusal(b: StepBuilder, handoff: Handoff, reason: Refusal, checked: CheckedDigests | undefined): void {
  // If a file that the bootstrap references changed during the handoff, that may have fixed the failure. Do not record
  // the bootstrap and binary as refused.
  const blamed = b.state.filesChangedAtMs < handoff.beganAtMs ? checked : undefined;
  const { bootstrapDigest, binaryDigest } = blamed ?? {};
  const entry = { refusal: reason, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries: handoff.tries };
  const others = b.state.refused.filter((r) =>
    r.bootstrapDigest !== bootstrapDigest || r.binaryDigest !== binaryDigest
  );
  b.set({ refused: [entry, ...others].slice(0, MAX_REFUSED) });
}

function scheduleRetry(b: StepBuilder, { when, isGated }: Handoff, tried: number, reason: Refusal): void {
  const { retry } = refusalPolicy(reason);
  if (retry === "never") return;
  const isUnlimited = retry === "forever" || retry === "forever_slowly";
  const tries = isUnlimited ? 0 : tried;
  const isOver = !isUnlimited && tries >= b.settings.retryLimit;
  // A queued trigger makes the retry unnecessary.
  if (isOver || b.state.pending !== undefined) return b.set({ retry: undefined });
  const waitMs = retry === "forever_slowly" ? DISK_RETRY_MS : b.settings.retryBackoffMs * 2 ** tries;
  b.set({ retry: { when, tries: tries + 1, isGated } });
  b.setTimer("retry", waitMs);
  b.report({ kind: "retry_planned", waitMs, tries: isUnlimited ? 0 : tries + 1, limit: b.settings.retryLimit });
}
