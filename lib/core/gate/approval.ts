/**
 * Requests the approval of the fleet's gate for a queued change. The rest of the core asks `mayStartChange`, and reports
 * what became of the change with `StepBuilder.reportResult`, on which fleet_lock.ts acts.
 *
 * @module
 */

import type { Plan } from "../model/epoch.ts";
import type { ApprovalRequest, FleetLockState, GateRecord, GateResponse, GateState } from "../model/gate.ts";
import type { Handoff } from "../model/envoys.ts";
import type { QueuedTriggers, State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { GATE_BACKOFF_FIRST_MS, GATE_BACKOFF_MAX_MS } from "../model/timing.ts";
import { currentServingEpoch, watchedEpoch } from "../envoys/running.ts";
import { liftRollback, setLastGood } from "../probation/last_good.ts";
import { repeatUndecidedProbation } from "../probation/probation.ts";

/** Changes fields of the gate's state, if there is a gate. */
export function updateGate(b: StepBuilder, patch: Partial<GateState>): void {
  b.set({ gate: b.state.gate && { ...b.state.gate, ...patch } });
}

/** Enables the gate before the first start, and inherits any fleet lock that the previous supervisor held. */
export function onGateRecordLoaded(b: StepBuilder, { lock: saved, isByDigest }: GateRecord): void {
  const lock = saved && { ...saved, sinceMs: b.nowMs, isCertain: true, isInherited: true, failedReleases: 0 };
  b.set({ gate: { request: undefined, lock, activity: "none", digest: undefined, isByDigest } });
}

/** Returns whether the queued triggers may start as far as the gate is concerned. If not, requests approval. */
export function mayStartChange(b: StepBuilder, pending: QueuedTriggers): boolean {
  const { gate } = b.state;
  if (gate === undefined || !pending.isGated) return true;
  if (gate.request?.isApproved) {
    updateGate(b, { request: undefined });
    return true;
  }
  const request: ApprovalRequest = gate.request ??
    { sinceMs: b.nowMs, tries: 0, why: undefined, unreachableSinceMs: undefined, isApproved: false };
  if (gate.activity !== "none") {
    updateGate(b, { request });
    return false;
  }
  const lock: FleetLockState = gate.lock ?? { sinceMs: b.nowMs, isCertain: false, failedReleases: 0 };
  updateGate(b, { request, lock, activity: "asking" });
  const serving = currentServingEpoch(b.state)?.plan.bootstrapDigest;
  // Other changes, such as a new certificate, go ahead with the last good bootstrap.
  const isOnlyBootstrap = pending.when === "changed" && pending.sources.every((source) => source === "bootstrap");
  const rolledBack = gate.isByDigest && isOnlyBootstrap ? b.state.rolledBack.bootstrap : undefined;
  b.addEffects({ kind: "request_approval", serving, rolledBack });
  return false;
}

/** Whether these triggers must acquire the fleet lock before their handoff. */
export function needsFleetLock({ gate }: State, { isGated }: QueuedTriggers): boolean {
  return isGated === true && gate !== undefined && !gate.isByDigest;
}

/** Whether the preflight found a different bootstrap from the one that the gate approved. */
export function bootstrapChangedSinceApproval(
  { gate, rolledBack }: State,
  { isGated }: Handoff,
  { bootstrapDigest }: Plan,
): boolean {
  // The gate reads the file, whereas the preflight uses the last good bootstrap in place of a rolled-back one.
  const isSubstitute = gate?.digest === rolledBack.bootstrap?.digest;
  return isGated === true && gate?.digest !== undefined && gate.digest !== bootstrapDigest && !isSubstitute;
}

/** Handles the gate's response to an approval request. */
export function onGateResponse(b: StepBuilder, received: GateResponse): void {
  const response = liftRollbackIfApprovedAgain(b, received);
  if (b.state.gate?.activity !== "asking") return;
  const { request, lock } = b.state.gate;
  switch (response.kind) {
    case "open": {
      // An approval that names a bootstrap digest does not come with a fleet lock.
      const held = response.digest === undefined && lock ? { ...lock, isCertain: true, isInherited: false } : undefined;
      updateGate(b, { activity: "none", lock: held, digest: response.digest, mark: response.mark });
      return markApproved(b, false);
    }
    case "closed": {
      // A denied request does not release a fleet lock granted earlier: the denial may be a 401, a 429 or a server
      // error.
      updateGate(b, { activity: "none", lock: lock?.isCertain || lock?.mayBeHeld ? lock : undefined });
      if (request === undefined) return;
      const { why } = response;
      if (request.why !== why) b.report({ kind: "gate_closed", why });
      const { sinceMs, tries } = request;
      return retryAfterBackoff(b, { sinceMs, tries, why, unreachableSinceMs: undefined, isApproved: false });
    }
    case "away":
      updateGate(b, { activity: "none", lock: lock && { ...lock, mayBeHeld: true } });
      if (request !== undefined) onGateUnreachable(b, request, response.problem);
      return;
  }
}

/** Allows a rolled-back bootstrap again if the gate approves it with a new mark. Returns the response to act on. */
function liftRollbackIfApprovedAgain(b: StepBuilder, response: GateResponse): GateResponse {
  const { gate, lastGood, rolledBack } = b.state;
  const file = rolledBack.bootstrap;
  if (response.kind !== "open" || !response.isAgain || file === undefined) return response;
  if (file.mark !== undefined || gate?.request?.tries !== 0) {
    liftRollback(b, (_, { digest }) => digest === response.digest);
    return response;
  }
  // The bootstrap may have been applied by an earlier supervisor or by `epochd restart`, so its mark was not known. A
  // mark that is already there at the first request is not a new one.
  b.set({ rolledBack: { ...rolledBack, bootstrap: { ...file, mark: response.mark } } });
  if (lastGood !== undefined) setLastGood(b, lastGood);
  return { kind: "closed", why: "the bootstrap was rolled back on this node; to retry it, approve it with a new mark" };
}

/** Repeats a probation without a result if the serving bootstrap gets a new mark, as `epochd fleet resume` gives it. */
export function onApprovedAgain(b: StepBuilder, digestPrefix: string, mark: string): void {
  const epoch = watchedEpoch(b.state);
  if (!epoch?.plan.bootstrapDigest.startsWith(digestPrefix)) return;
  // If the bootstrap is rolled back now, this mark must not count as a request to retry it.
  if (b.state.gate?.digest === epoch.plan.bootstrapDigest) updateGate(b, { mark });
  repeatUndecidedProbation(b, epoch);
}

function markApproved(b: StepBuilder, isUnreachable: boolean): void {
  const request = b.state.gate?.request;
  if (request === undefined) return;
  updateGate(b, { request: { ...request, isApproved: true } });
  b.report({ kind: "gate_passed", waitedMs: b.nowMs - request.sinceMs, isUnreachable });
}

/**
 * Retries an unreachable gate. After `gate_wait` it reports the outage again, or proceeds without approval if so
 * configured.
 */
function onGateUnreachable(b: StepBuilder, request: ApprovalRequest, problem: string): void {
  const { gateWaitMs, gateWhenUnreachable: policy } = b.settings;
  const unreachableSinceMs = request.unreachableSinceMs ?? b.nowMs;
  const unreachableMs = b.nowMs - unreachableSinceMs;
  const isOver = unreachableMs >= gateWaitMs;
  const shouldReport = request.unreachableSinceMs === undefined || (isOver && request.isOverdue !== true);
  if (shouldReport) b.report({ kind: "gate_unreachable", problem, unreachableMs, policy });
  const now: ApprovalRequest = {
    ...request,
    why: problem,
    unreachableSinceMs,
    ...(isOver ? { isOverdue: true } : {}),
    ...(policy === "go" ? { proceedsAtMs: unreachableSinceMs + gateWaitMs } : {}),
  };
  if (!isOver || policy === "wait") return retryAfterBackoff(b, now, isOver ? undefined : gateWaitMs - unreachableMs);
  updateGate(b, { request: now, digest: undefined });
  markApproved(b, true);
}

function retryAfterBackoff(b: StepBuilder, request: ApprovalRequest, atMostMs = Infinity): void {
  updateGate(b, { activity: "backoff", request: { ...request, tries: request.tries + 1 } });
  b.setTimer("gate", Math.min(gateBackoffMs(request.tries), atMostMs));
}

/** Returns the backoff after `tries` requests to the gate. */
export function gateBackoffMs(tries: number): number {
  return Math.min(GATE_BACKOFF_MAX_MS, GATE_BACKOFF_FIRST_MS * 2 ** Math.min(tries, 10));
}

/** Ends the backoff, so that the next step repeats any request that is still needed. */
export function onGateBackoffElapsed(b: StepBuilder): void {
  if (b.state.gate?.activity === "backoff") updateGate(b, { activity: "none" });
}
