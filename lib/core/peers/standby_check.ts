/**
 * Runs preflight checks in a pod's standby container, to show whether it could take over with its binary and bootstrap.
 *
 * @module
 */

import { RECHECK_FIRST_MS, RECHECK_MAX_MS } from "../model/timing.ts";
import { type StandbyCheck, standbyPreflightAttempt, type StandingBy } from "../model/peer_phases.ts";
import type { Refusal } from "../model/refusal.ts";
import type { PodSlot } from "../model/pod_slot.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { observedInputs, previewPlan } from "../desired/plans.ts";

/**
 * Whether a preflight is due: the content has changed, or a failed one should be repeated. A full disk or a missing
 * certificate can be fixed without a change of content.
 */
export function isStandbyPreflightDue(b: StepBuilder, check: StandbyCheck): boolean {
  if (standbyPreflightAttempt(check) !== undefined) return false;
  if (check.kind === "due" || check.seenAtMs !== b.state.seenChangedAtMs) return true;
  return check.kind === "unable" && check.recheck !== undefined && b.nowMs >= check.recheck.atMs;
}

/** Whether a passed or running preflight did not compare against this hot restart version of the serving Envoy. */
export function needsPreflightForNewHotRestartVersion(
  { check, hotRestartVersion }: StandingBy,
  version: string | undefined,
): boolean {
  return version !== hotRestartVersion && (hasPassedPreflight(check) || standbyPreflightAttempt(check) !== undefined);
}

const hasPassedPreflight = ({ kind }: StandbyCheck): boolean => kind === "able" || kind === "unknown";

/** Starts a preflight of the standby container's binary and bootstrap, cancelling any that is running. */
export function beginStandbyPreflight(b: StepBuilder, phase: StandingBy): void {
  cancelStandbyPreflight(b, phase);
  const { check: last, hotRestartVersion } = phase;
  const seenAtMs = b.state.seenChangedAtMs;
  const attempt = b.allocateAttemptId();
  const check: StandbyCheck = last.kind === "unable" && last.recheck !== undefined && last.seenAtMs === seenAtMs
    ? { ...last, recheck: { ...last.recheck, attempt } }
    : { kind: "running", attempt, seenAtMs };
  b.setPhase({ ...phase, check });
  b.addEffects({
    kind: "preflight",
    attempt,
    depth: "full",
    plan: previewPlan(b.state, observedInputs(b.state.observed, b.settings)),
    joining: true,
    hotRestartVersion,
  });
}

/** Records the result of the standby container's preflight. A repeated refusal is reported only once. */
export function recordStandbyPreflightResult(
  b: StepBuilder,
  phase: StandingBy,
  slot: PodSlot,
  refusal: Refusal | undefined,
): void {
  if (phase.check.kind === "due") return;
  const { seenAtMs } = phase.check;
  if (refusal === undefined) {
    const result = phase.hotRestartVersion === undefined ? "unknown" : "able";
    b.report({ kind: "standby_checked", slot, result });
    return b.setPhase({ ...phase, check: { kind: result, seenAtMs } });
  }
  const last = phase.check.kind === "unable" ? phase.check : undefined;
  if (last?.refusal.name !== refusal.name) b.report({ kind: "standby_checked", slot, result: "unable", refusal });
  const pauseMs = last?.recheck === undefined ? RECHECK_FIRST_MS : Math.min(2 * last.recheck.pauseMs, RECHECK_MAX_MS);
  b.setPhase({ ...phase, check: { kind: "unable", seenAtMs, refusal, recheck: { pauseMs, atMs: b.nowMs + pauseMs } } });
}

/** Cancels the standby container's preflight, if one is running. */
export function cancelStandbyPreflight(b: StepBuilder, { check }: StandingBy): void {
  const attempt = standbyPreflightAttempt(check);
  if (attempt !== undefined) b.addEffects({ kind: "cancel_preflight", attempt });
}
