/**
 * Compares the desired plan with what runs after every event, and takes the results of handoffs and starts.
 *
 * @module
 */

import {
  ALREADY_SERVING,
  dropQueuedChange,
  enqueue,
  listIds,
  listQueuedRequests,
  removeRequests,
  select,
  undoRequests,
} from "./queue.ts";
import type { Epoch } from "../model/epoch.ts";
import type { FailureStage } from "../model/desired.ts";
import type { Handoff } from "../model/envoys.ts";
import { desiredPlan, type Inputs, isSamePlan, listDifferentInputs } from "../model/inputs.ts";
import type { Phase, State } from "../model/state.ts";
import type { Refusal } from "../model/refusal.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { acceptWatchedContent } from "./files.ts";
import { findLatestMark, isApprovalOf } from "../model/gate.ts";
import { forgetFailure, recordFailure } from "./retry.ts";
import { hasFilesToApply, isAutomaticRollbackDue, isInCharge, listUnappliedInputs, rollbackPlan } from "./plans.ts";
import { provePush, withAccepted, withOverride } from "./selection.ts";
import { rollBackFailedPlan, supersedeLapsedRequests } from "./requests.ts";
import { watchedEpoch } from "../envoys/running.ts";

/** Brings the accepted inputs, the requests and the queued change in line with the state. */
export function reconcile(b: StepBuilder): void {
  endRollbackIfApprovedAgain(b);
  provePushedBinary(b);
  if (isEnding(b.state.phase) && b.state.debouncing !== undefined) b.set({ debouncing: undefined });
  acceptWatchedContent(b);
  supersedeLapsedRequests(b);
  forgetObsoleteFailure(b);
  fulfilRollbackIfServing(b);
  queueUnappliedInputs(b);
}

/** Ends the rollback of a bootstrap that has a newer mark than at the time. The rollback must finish first. */
function endRollbackIfApprovedAgain(b: StepBuilder): void {
  const { gate, phase, handBack, overrides: { bootstrap } } = b.state;
  if (bootstrap?.kind !== "rollback" || phase.kind !== "serving" || handBack || rollbackPlan(b.state)) return;
  const mark = findLatestMark(gate, bootstrap.accepted);
  if (mark === undefined || mark === bootstrap.mark) return;
  if (!gate?.entries.some((entry) => entry.mark === mark && isApprovalOf(entry, bootstrap.accepted))) return;
  select(b, withOverride(b.state, "bootstrap", undefined));
}

/** Keeps a pushed binary once its probation is over, unless the service has failed. */
function provePushedBinary(b: StepBuilder): void {
  const { phase, probation, overrides, requests } = b.state;
  if (probation?.step.kind !== "ended" || (phase.kind === "ended" && phase.exitCode !== 0)) return;
  const { binary } = probation.plan;
  const isPushedAgain = requests.some(({ source, requires }) => source === "push" && requires.binary === binary);
  if (!isPushedAgain) select(b, withOverride(b.state, "binary", provePush(overrides.binary, binary)));
}

function isEnding(phase: Phase): boolean {
  return phase.kind === "ended" || (phase.kind === "stopping" && phase.after === undefined);
}

function forgetObsoleteFailure(b: StepBuilder): void {
  const { failure, phase } = b.state;
  if (failure === undefined) return;
  if (isEnding(phase) || !isInCharge(phase) || !isSamePlan(failure.plan, desiredPlan(b.state))) forgetFailure(b);
}

/** A rollback needs no handoff if it has cancelled a change, or if a crash has already started its plan. */
function fulfilRollbackIfServing(b: StepBuilder): void {
  const epoch = watchedEpoch(b.state);
  if (epoch === undefined || b.state.queued === undefined || !isSamePlan(epoch.plan, desiredPlan(b.state))) return;
  const done = listQueuedRequests(b.state).filter(({ source, handBackTo }) => source === "rollback" && !handBackTo);
  if (done.length === 0) return;
  removeRequests(b, done);
  b.report({ kind: "request_fulfilled", requests: listIds(done), epoch: epoch.number });
}

/** Queues a change if the desired plan does not serve, and drops one that is no longer needed. */
function queueUnappliedInputs(b: StepBuilder): void {
  const { queued, failure, debouncing, handBack } = b.state;
  if (watchedEpoch(b.state) === undefined) return;
  const [input] = listUnappliedInputs(b);
  if (queued !== undefined) {
    const isRetry = failure !== undefined && queued.sources.includes("retry");
    if (input === undefined && !isRetry && listQueuedRequests(b.state).length === 0) {
      dropQueuedChange(b, ALREADY_SERVING);
    }
    return;
  }
  if (input === undefined || failure !== undefined || handBack !== undefined) return;
  if (input !== "files" && isAutomaticRollbackDue(b.state)) enqueue(b, "probation");
  else if (debouncing === undefined) enqueue(b, input === "flags" ? "config" : input);
}

/** Records that an epoch serves. `handoff` is absent if none of this supervisor has started it. */
export function onPlanCommitted(b: StepBuilder, { plan }: Epoch, handoff: Handoff | undefined): void {
  const { requests, failure, overrides } = b.state;
  b.set({
    start: undefined,
    requests: requests.filter((one) => one.handoff === undefined || one.handoff !== handoff?.id),
  });
  if (isSamePlan(plan, failure?.plan)) forgetFailure(b);
  // Overrides may have ended, or come from a peer, while another supervisor was in charge of the journal.
  b.addEffects({ kind: "save_overrides", overrides });
}

/** Undoes the requests of a failed handoff, whose failure the caller has reported, and records the failure. */
export function onHandoffFailed(b: StepBuilder, handoff: Handoff, reason: Refusal, stage: FailureStage): void {
  const own = b.state.requests.filter((one) => one.handoff === handoff.id);
  undoRequests(b, own);
  if (handoff.isCancelled || handoff.source === "recovery" || ["superseded", "stopping"].includes(reason.name)) return;
  const { probation, lastGood } = b.state;
  // Whatever was tried in place of the automatic rollback has failed too.
  if (probation?.step.kind === "rolling_back" && !isSamePlan(handoff.plan, lastGood)) {
    const failed = own.some(({ before }) => before) ? probation.plan : handoff.plan;
    return rollBackFailedPlan(b, failed, probation.step.why);
  }
  // A referenced file that has changed meanwhile may be the fix, so it gets an attempt of its own.
  if (!hasFilesToApply(b, handoff.beganAtMs)) recordFailure(b, handoff.plan, reason, stage);
}

/**
 * Accepts the files that a preflight has used in place of content that is gone, which ends their overrides.
 *
 * @param problem Why the content is unavailable. Undefined if the preflight has used what was requested.
 */
export function acceptFallbackFiles(
  b: StepBuilder,
  requested: Inputs,
  used: Inputs,
  problem: string | undefined,
): void {
  if (problem === undefined) return;
  b.report({ kind: "content_unavailable", problem });
  for (const name of listDifferentInputs(requested, used)) {
    if (desiredPlan(b.state)[name] !== requested[name]) continue;
    select(b, withOverride(withAccepted(b.state, name, used[name]), name, undefined));
  }
}

/** Writes changed overrides to the journal, unless a peer is in charge of it or this supervisor has not served yet. */
export function saveChangedOverrides(b: StepBuilder, before: State): void {
  const { overrides, start, phase } = b.state;
  if (overrides === before.overrides || start !== undefined || !(isInCharge(before.phase) || isInCharge(phase))) return;
  b.addEffects({ kind: "save_overrides", overrides });
}
