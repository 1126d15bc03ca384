/**
 * The probation of a change: for `probation` after the commit, a crash, a hang or more errors for clients make it fail.
 * `rollback_on` decides whether a failure is rolled back to the last good plan (ADR 29).
 *
 * @module
 */

import type { Handoff } from "../model/envoys.ts";
import { type Epoch, type Exit, formatExit } from "../model/epoch.ts";
import type { Baseline, ErrorCheck, Traffic } from "../model/traffic.ts";
import { explainFailure, type Probation, type ProbationResult } from "../model/probation.ts";
import { refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { FINAL_SAMPLE_AGE_MS, PROBATION_EXTENSION_MS } from "../model/timing.ts";
import { getHealth, isAdminSilent, isHung, mayBeHung } from "../envoys/health.ts";
import { currentServingEpoch, watchedEpoch } from "../envoys/running.ts";
import { addSample, beginErrorCheck, concludeErrorCheck, findFailure, isFailureLikely } from "./error_check.ts";
import { failHandBack } from "./hand_back.ts";
import { beginRollback, findHandBackBootstrap, finishRollback, isRollbackPossible, setLastGood } from "./rollback.ts";
import { scheduleTrafficSampleNow } from "./sampling.ts";
import { ROLLED_BACK_ON_REQUEST } from "../desired/requests.ts";
import { findRollbackRequest, restartablePlans } from "../desired/plans.ts";
import { desiredPlan, isSamePlan } from "../model/inputs.ts";
import { listOverrides } from "../desired/selection.ts";

/** The change that has started an epoch. */
export interface Change {
  readonly handoff: Handoff;
  /** The predecessor's recent traffic, if it is known. */
  readonly baseline: Baseline | undefined;
  /** See `Probation.handBackTo`. */
  readonly handBackTo?: string;
}

const FAILED_ON_REQUEST: ProbationResult = { outcome: "failed", why: ROLLED_BACK_ON_REQUEST.detail };

/** Returns the length of the probation that follows a handoff. Recoveries and rollbacks have none. */
export function probationMsAfter({ source }: Handoff, { probationMs }: Settings): number | undefined {
  return source === "recovery" || source === "probation" || source === "rollback" ? undefined : probationMs;
}

/** Begins, continues or ends the probation when an epoch starts to serve. `change` is absent without a handoff. */
export function updateProbationAtCommit(b: StepBuilder, epoch: Epoch, change: Change | undefined): void {
  failHandBack(b, refusal("no_other_slot", "the other slot did not start its Envoy, so this one serves again"));
  const { lastGood, probation, gate } = b.state;
  const { plan } = epoch;
  // A crash can start the plan of a waiting rollback without a handoff.
  const isRequested = change === undefined && findRollbackRequest(b.state) && isSamePlan(plan, desiredPlan(b.state));
  if (change?.handoff.source === "rollback" || isRequested) {
    if (probation?.step.kind === "running") endProbation(b, probation, FAILED_ON_REQUEST);
    b.set({ probation: undefined });
    return setLastGood(b, plan);
  }
  // The saved plan has had no preflight in this process.
  if (isSamePlan(plan, lastGood)) b.set({ lastGood: plan });
  if (lastGood === undefined) {
    // The probation of this container's earlier time as the serving one says nothing about this epoch.
    b.set({ probation: undefined });
    const isHandBack = change !== undefined && probationMsAfter(change.handoff, b.settings) === undefined;
    // With a gate, the next supervisor starts the saved plan instead of the configured one, so it must pass first.
    if (isHandBack || (change === undefined && gate === undefined)) return setLastGood(b, plan);
    b.set({ lastGood: plan });
    return beginProbation(b, epoch, change);
  }
  if (change !== undefined && probationMsAfter(change.handoff, b.settings) !== undefined) {
    return beginProbation(b, epoch, change);
  }
  if (isSamePlan(plan, lastGood) && probation?.step.kind === "rolling_back") return finishRollback(b, epoch.number);
  // A successor whose predecessor has died, or a takeover from a peer, can bring a new plan without a handoff.
  if (!isSamePlan(plan, lastGood) && !isSamePlan(plan, probation?.plan)) return beginProbation(b, epoch, undefined);
  if (probation?.step.kind !== "running") return;
  // The same plan continues in a new process, whose counters start at zero.
  const errors = probation.step.errors && beginErrorCheck(probation.step.errors.baseline, b.nowMs);
  b.set({ probation: { ...probation, epoch: epoch.number, step: { ...probation.step, errors } } });
}

function beginProbation(b: StepBuilder, { number, plan }: Epoch, change: Change | undefined): void {
  const { probation: last } = b.state;
  const { probationMs } = b.settings;
  const unfinished = last?.step.kind === "ended" ? undefined : last?.step;
  if (last?.step.kind === "running") {
    endProbation(b, last, {
      outcome: "unknown",
      why: `epoch ${number} replaced it during its probation`,
      isCutShort: true,
    });
  }
  // A plan that has not become the last good one is no standard for its own restart. One that has failed, or still may,
  // is none for the next change either, which would pass with the same errors.
  const isUnproven = restartablePlans(b.state).length > 1;
  const hasFailed = last !== undefined && explainFailure(last) !== undefined;
  const isNoStandard = unfinished !== undefined || (isUnproven && (hasFailed || isSamePlan(last?.plan, plan)));
  const baseline = (isNoStandard ? last?.baseline : undefined) ?? change?.baseline;
  const { id, requests = [], force = false, cold = false } = change?.handoff ?? {};
  const errors = force ? undefined : beginErrorCheck(baseline, b.nowMs);
  const needsColdRestart = cold || ((unfinished !== undefined || isUnproven) && last?.needsColdRestart) || undefined;
  const handBackTo = change?.handBackTo ?? (unfinished && last?.handBackTo);
  const step = { kind: "running", endsAtMs: b.nowMs + probationMs, errors } as const;
  const probation = { epoch: number, plan, handoff: id, requests, needsColdRestart, handBackTo, baseline, step };
  const failedCheck = !force && isSamePlan(last?.plan, plan) ? last?.failedCheck : undefined;
  b.set({ probation: { ...probation, failedCheck } });
  b.setTimer("probation", probationMs);
}

/** Puts the serving epoch on probation again if it has had none, or one whose outcome is unknown. */
export function repeatUndecidedProbation(b: StepBuilder, { number: epoch, plan, attempt }: Epoch): void {
  const { state: { probation: last, traffic }, settings: { probationMs }, nowMs } = b;
  if (last !== undefined && (last.step.kind !== "ended" || last.step.outcome !== "unknown")) return;
  // Only the traffic since the latest sample counts.
  const latest = traffic?.attempt === attempt ? { atMs: nowMs, traffic: traffic.last } : undefined;
  const errors = { ...beginErrorCheck(last?.baseline, nowMs), last: latest };
  const step = { kind: "running", endsAtMs: nowMs + probationMs, errors } as const;
  b.set({ probation: { ...last, epoch, plan, requests: [], step } });
  b.report({ kind: "probation_repeated", epoch, probationMs });
  b.setTimer("probation", probationMs);
  scheduleTrafficSampleNow(b);
}

/** Adds a sample of the serving epoch's traffic to the error check, and fails the probation once that is clear. */
export function checkErrors(b: StepBuilder, attempt: number, traffic: Traffic | undefined): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "running" || probation.step.errors === undefined) return;
  if (traffic === undefined || currentServingEpoch(b.state)?.attempt !== attempt) return;
  const errors = addSample(probation.step.errors, traffic, b.nowMs, b.settings.maxErrorIncrease);
  const why = findFailure(errors);
  if (why === undefined) return b.set({ probation: { ...probation, step: { ...probation.step, errors } } });
  const isRolledBack = b.settings.rollbackOn === "errors" && canRollBack(b);
  failProbation(b, { ...probation, failedCheck: isRolledBack ? undefined : why }, why, isRolledBack);
}

/**
 * Fails the running probation, if any, because the serving epoch has died.
 *
 * @param mayRollBack False if the caller has already chosen which plan serves next.
 */
export function failProbationAfterCrash(b: StepBuilder, { number }: Epoch, exit: Exit, mayRollBack: boolean): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "running") return;
  const why = `epoch ${number} died: ${formatExit(exit)}`;
  failProbation(b, probation, why, mayRollBack && wouldRollBackCrash(b));
}

/** Fails the running probation, if any, of a hung epoch. With `on_hang: kill` that counts as a crash. */
export function failProbationIfHung(b: StepBuilder): void {
  const { state, settings: { rollbackOn, onHang } } = b;
  const epoch = watchedEpoch(state);
  if (state.probation?.step.kind !== "running" || epoch === undefined || !isHung(state, epoch)) return;
  const isWanted = rollbackOn === "errors" || (onHang === "kill" && isCrashRolledBack(b));
  const why = `epoch ${epoch.number} is hung: ${getHealth(state, epoch).stall?.detail}`;
  failProbation(b, state.probation, why, isWanted && canRollBack(b));
}

/** Whether a crash of the serving epoch now would be rolled back. */
export function wouldRollBackCrash(b: StepBuilder): boolean {
  return b.state.probation?.step.kind === "running" && isCrashRolledBack(b) && canRollBack(b);
}

function isCrashRolledBack({ state, settings }: StepBuilder): boolean {
  return settings.rollbackOn !== "never" || isPushOnProbation(state);
}

function canRollBack({ state, settings }: StepBuilder): boolean {
  return isRollbackPossible(state) || findHandBackBootstrap(state, settings) !== undefined;
}

/** Whether a pushed binary is on probation. Its crash is rolled back whatever `rollback_on` says. */
function isPushOnProbation({ probation, lastGood, overrides }: State): boolean {
  const binary = probation?.plan.binary;
  return binary !== lastGood?.binary &&
    listOverrides(overrides.binary).some((one) => one.kind === "push" && one.isOnProbation && one.use === binary);
}

function failProbation(b: StepBuilder, probation: Probation, why: string, isRolledBack: boolean): void {
  endProbation(b, probation, { outcome: "failed", why }, isRolledBack);
  if (isRolledBack) beginRollback(b, probation, why);
}

/** Ends a probation that has lasted its full time. If it lacks evidence that may still come, extends it once. */
export function onProbationElapsed(b: StepBuilder): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "running") return;
  const { errors, isExtended } = probation.step;
  if (isExtended || !lacksEvidence(b, errors)) return completeProbation(b, probation, errors);
  const limitMs = b.settings.watchdogMs + PROBATION_EXTENSION_MS;
  b.set({ probation: { ...probation, step: { ...probation.step, endsAtMs: b.nowMs + limitMs, isExtended: true } } });
  b.setTimer("probation", limitMs);
  scheduleTrafficSampleNow(b);
}

/** Ends an extended probation as soon as it has the evidence. */
export function endProbationIfDue(b: StepBuilder): void {
  const { probation } = b.state;
  if (probation?.step.kind !== "running" || !probation.step.isExtended || watchedEpoch(b.state) === undefined) return;
  const { errors } = probation.step;
  // One sample cannot fail the error check, however long the outage that it shows.
  if (!lacksEvidence(b, errors) && !(errors && isFailureLikely(errors))) completeProbation(b, probation, errors);
}

function lacksEvidence({ state, nowMs }: StepBuilder, errors: ErrorCheck | undefined): boolean {
  const needsSample = errors !== undefined && nowMs - (errors.last?.atMs ?? errors.beganAtMs) > FINAL_SAMPLE_AGE_MS;
  return (needsSample && watchedEpoch(state) !== undefined) || findHealthDoubt(state) !== undefined;
}

function findHealthDoubt(state: State): string | undefined {
  const epoch = currentServingEpoch(state);
  if (epoch === undefined) return undefined;
  if (mayBeHung(state, epoch)) return getHealth(state, epoch).stall?.detail;
  return isAdminSilent(state, epoch) ? "Envoy's admin does not respond" : undefined;
}

/** Ends a probation that has not failed, and makes its plan the last good one unless Envoy may not be serving. */
function completeProbation(b: StepBuilder, probation: Probation, errors: ErrorCheck | undefined): void {
  const doubt = findHealthDoubt(b.state);
  const result: ProbationResult = doubt === undefined
    ? concludeProbation(b, probation, errors)
    : { outcome: "unknown", why: doubt };
  const failedCheck = result.outcome === "passed" ? undefined : probation.failedCheck;
  endProbation(b, { ...probation, failedCheck }, result);
  if (doubt === undefined && failedCheck === undefined && !result.areClientsWaiting) setLastGood(b, probation.plan);
}

function concludeProbation(b: StepBuilder, probation: Probation, errors: ErrorCheck | undefined): ProbationResult {
  if (errors === undefined) return { outcome: "passed", why: "it did not crash; errors were not checked" };
  const result = concludeErrorCheck(errors, b.nowMs);
  // A load balancer stops sending traffic to a failing node, so the absence of errors proves nothing.
  if (probation.failedCheck !== undefined) return result;
  // Only a user who has asked for the error check wants a fleet to stop for lack of evidence.
  if (result.outcome === "passed" || result.areClientsWaiting || b.settings.rollbackOn === "errors") return result;
  return { outcome: "passed", why: `it did not crash; the error check is undecided: ${result.why}` };
}

/** Ends the probation once this supervisor no longer serves. */
export function endProbationIfNotServing(b: StepBuilder): void {
  const { phase, probation, handBack } = b.state;
  const isReplaced = phase.kind === "standing_by" || (phase.kind === "superseded" && phase.verified);
  if (!isReplaced && phase.kind !== "ended") return;
  // When this container serves again, other changes may have happened in between.
  if (phase.kind === "standing_by") b.set({ lastGood: undefined });
  if (probation?.step.kind === "running") {
    const unknown = { outcome: "unknown", why: `epoch ${probation.epoch} no longer serves`, isCutShort: true } as const;
    endProbation(b, probation, handBack === undefined ? unknown : FAILED_ON_REQUEST);
  } else if (handBack === undefined) finishRollback(b, undefined);
  if (phase.kind === "ended") failHandBack(b, refusal("stopping", `supervisor is exiting: ${phase.reason}`));
}

function endProbation(b: StepBuilder, probation: Probation, result: ProbationResult, isRolledBack = false): void {
  const { epoch, handoff, requests } = probation;
  const { areClientsWaiting: _, ...reported } = result;
  b.report({ kind: "probation_ended", epoch, handoff, requests, ...reported, isRolledBack: isRolledBack || undefined });
  b.set({ probation: { ...probation, step: { kind: "ended", ...result, endedAtMs: b.nowMs } } });
}
