/**
 * Checks a new epoch's error rates against its predecessor's (the "verdict"): observes its traffic for one window after
 * LIVE, and prepares a rollback if they are worse.
 *
 * @module
 */

import { backoffMs, ROLLBACK_TRIES } from "../model/timing.ts";
import { type Epoch, type Exit, formatExit, type Plan } from "../model/epoch.ts";
import { type Handoff, isRecoveryHandoff } from "../model/envoys.ts";
import { refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { State } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { extendCrashWatchBeforeNextNode, holdLockAfterFailure, unblockRolledBackBootstrap } from "../gate/gate.ts";
import { blockRolledBackPlan, saveRolledBackBootstraps } from "./refused_plans.ts";
import { currentServingEpoch } from "../envoys/running.ts";
import { judgeErrorRatesAgainstBaseline } from "./comparison.ts";
import {
  baselineTraffic,
  lacksSamplesDueToDrainingParent,
  trafficSince,
  withoutSlowRequestCounts,
} from "./sampling.ts";
import type { ErrorRateCheck, Traffic, Verdict } from "../model/traffic.ts";

/** The fields that identify the epoch whose error rates are being checked. */
export type JudgedEpoch = Pick<Epoch, "number" | "plan">;

/**
 * Returns the time until the new epoch's error rates are judged, as a field for the `handoff_live` fact. Empty if they
 * will not be.
 */
export function timeUntilVerdictField({ verdict }: Settings, handoff: Handoff): { readonly verdictInMs?: number } {
  return verdict === undefined || isRecoveryHandoff(handoff) ? {} : { verdictInMs: verdict.windowMs };
}

/**
 * Starts observing the error rates of the new epoch `to`. `from` is its predecessor, or undefined if that was a peer's
 * epoch, whose `traffic` may be given instead.
 */
export function beginErrorRateCheck(
  b: StepBuilder,
  handoff: Handoff,
  from: Epoch | undefined,
  to: JudgedEpoch,
  traffic?: Traffic,
): void {
  const { settings: { verdict: terms }, state: { verdict: last } } = b;
  if (isRecoveryHandoff(handoff)) return last && updateErrorRateCheckAfterRecovery(b, last, to);
  if (last?.step.kind === "window") {
    reportVerdict(b, last, { outcome: "none", why: `epoch ${to.number} followed within the window` });
  }
  if (terms === undefined) return b.set({ verdict: undefined });
  // An epoch that has not passed its own error rate check is neither a baseline nor a rollback target.
  const isOpen = last !== undefined && last.plan.key === from?.plan.key && !hasFinishedWithoutBadVerdict(last);
  const good = handoff.drained ? undefined : isOpen ? last.back ?? from?.plan : from?.plan;
  b.set({
    verdict: {
      epoch: to.number,
      plan: to.plan,
      handoff: handoff.id,
      requests: handoff.requests,
      before: isOpen ? last.before : from === undefined ? traffic : baselineTraffic(b, from),
      back: good?.key === to.plan.key ? undefined : good,
      step: { kind: "window", untilMs: b.nowMs + terms.windowMs },
    },
  });
}

/** Updates the error rate check when a recovery or rollback epoch becomes LIVE. */
function updateErrorRateCheckAfterRecovery(b: StepBuilder, last: ErrorRateCheck, { number }: JudgedEpoch): void {
  const { step } = last;
  if (step.kind === "window") b.set({ verdict: { ...last, epoch: number } });
  if (step.kind !== "going_back") return;
  const { verdict, atMs } = step;
  const terms = b.settings.verdict;
  const reviewAtMs = terms && b.nowMs + terms.windowMs;
  b.set({ verdict: { ...last, step: { kind: "over", verdict, atMs, back: number, reviewAtMs } } });
}

function hasFinishedWithoutBadVerdict({ step }: ErrorRateCheck): boolean {
  return step.kind === "over" && step.verdict.outcome !== "bad";
}

/**
 * Judges the new epoch's error rates once the observation window is over. The window is extended while a parent's
 * counters hide the epoch's own traffic.
 */
export function issueVerdictIfDue(b: StepBuilder): void {
  const { settings: { verdict: terms }, state: { verdict } } = b;
  if (terms === undefined || verdict?.step.kind !== "window" || b.nowMs < verdict.step.untilMs) return;
  const sinceMs = verdict.step.untilMs - terms.windowMs;
  const result = judgeErrorRatesAgainstBaseline(verdict.before, trafficSince(b.state, sinceMs), terms);
  if (result.outcome === "none" && lacksSamplesDueToDrainingParent(b, sinceMs, terms)) {
    return b.set({ verdict: { ...verdict, before: verdict.before && withoutSlowRequestCounts(verdict.before) } });
  }
  reportVerdict(b, verdict, result);
  const { back, plan, epoch } = verdict;
  if (result.outcome !== "bad" || back === undefined) return;
  const step = { kind: "going_back", verdict: result, atMs: b.nowMs, tries: 0, notBeforeMs: b.nowMs } as const;
  b.set({ verdict: { ...verdict, step } });
  blockRolledBackPlan(b, plan, refusal("verdict_bad", result.why), `verdict on epoch ${epoch}`, back);
}

/**
 * Withdraws a bad verdict if the epoch after the rollback fails just as often, which points to an upstream problem.
 *
 * @returns Whether the verdict was withdrawn, so that the rolled-back bootstrap may be started again.
 */
export function withdrawVerdictIfRollbackDidNotHelp(b: StepBuilder): boolean {
  const { settings: { verdict: terms }, state: { verdict } } = b;
  if (terms === undefined || verdict?.step.kind !== "over") return false;
  const { reviewAtMs, ...over } = verdict.step;
  if (reviewAtMs === undefined || b.nowMs < reviewAtMs) return false;
  const sinceMs = reviewAtMs - terms.windowMs;
  const { outcome, why } = judgeErrorRatesAgainstBaseline(verdict.before, trafficSince(b.state, sinceMs), terms);
  if (outcome === "none" && lacksSamplesDueToDrainingParent(b, sinceMs, terms)) return false;
  b.set({ verdict: { ...verdict, step: over } });
  const { epoch, handoff, plan } = verdict;
  const serving = currentServingEpoch(b.state);
  if (outcome !== "bad" || serving === undefined) return false;
  b.report({ kind: "verdict_withdrawn", epoch, handoff, why });
  unblockRolledBackBootstrap(b, plan.bootstrapDigest);
  saveRolledBackBootstraps(b, serving.plan);
  return true;
}

/**
 * Issues a bad verdict for a new epoch that died while its error rates were being observed. The crash policy decides
 * what follows.
 */
export function failErrorRateCheckOfDeadEpoch(b: StepBuilder, { plan, number }: JudgedEpoch, exit: Exit): void {
  const { verdict } = b.state;
  if (verdict?.plan.key !== plan.key) return;
  if (verdict.step.kind === "window") {
    reportVerdict(b, verdict, { outcome: "bad", why: `epoch ${number} died: ${formatExit(exit)}` });
  } else if (verdict.step.kind === "going_back") {
    markErrorRateCheckFinished(b, verdict, verdict.step.verdict, verdict.step.atMs);
  }
}

/** Ends a running error rate check as inconclusive if its epoch stopped serving or the check was disabled. */
export function closeObsoleteErrorRateCheck(b: StepBuilder): void {
  const { settings, state: { phase, verdict } } = b;
  if (verdict === undefined || verdict.step.kind === "over") return;
  const isServing = phase.kind === "serving" || phase.kind === "replacing";
  if (isServing && settings.verdict !== undefined) return;
  if (verdict.step.kind === "going_back") {
    return markErrorRateCheckFinished(b, verdict, verdict.step.verdict, verdict.step.atMs);
  }
  const why = isServing ? "verdict_window is 0s by now" : `epoch ${verdict.epoch} serves no more`;
  reportVerdict(b, verdict, { outcome: "none", why });
}

/** Reports the verdict on a new epoch's error rates. */
function reportVerdict(b: StepBuilder, verdict: ErrorRateCheck, result: Verdict): void {
  const { epoch, handoff, requests, back } = verdict;
  const willRollBack = result.outcome === "bad" && back !== undefined;
  b.report({
    kind: "epoch_judged",
    epoch,
    handoff,
    requests,
    ...result,
    isRolledBack: willRollBack || undefined,
  });
  markErrorRateCheckFinished(b, verdict, result, b.nowMs);
  if (result.outcome === "bad") holdLockAfterFailure(b, refusal("verdict_bad", result.why));
  if (result.outcome === "none") extendCrashWatchBeforeNextNode(b);
}

function markErrorRateCheckFinished(b: StepBuilder, verdict: ErrorRateCheck, result: Verdict, atMs: number): void {
  b.set({ verdict: { ...verdict, step: { kind: "over", verdict: result, atMs } } });
}

/**
 * Returns the rollback that is due because the new epoch had too many errors, or undefined if there is none or its
 * attempts are used up.
 */
export function pendingRollback({ verdict }: State): { readonly plan: Plan; readonly notBeforeMs: number } | undefined {
  if (verdict?.step.kind !== "going_back" || verdict.back === undefined) return undefined;
  const { tries, notBeforeMs } = verdict.step;
  return tries < ROLLBACK_TRIES ? { plan: verdict.back, notBeforeMs } : undefined;
}

/** Returns the binary and bootstrap that the unfinished error rate check may still roll back to. */
export function rollbackCandidate({ verdict }: State): Plan | undefined {
  return verdict?.step.kind === "over" ? undefined : verdict?.back;
}

/** Returns the binary and bootstrap to roll back to if this epoch dies before passing its error rate check. */
export function verdictRollbackPlan(state: State, { plan }: JudgedEpoch): Plan | undefined {
  return state.verdict?.plan.key === plan.key ? rollbackCandidate(state) : undefined;
}

/** Counts a rollback attempt and sets the backoff for the next one. */
export function countRollbackAttempt(b: StepBuilder): void {
  const { verdict } = b.state;
  if (verdict?.step.kind !== "going_back") return;
  const { tries } = verdict.step;
  b.set({
    verdict: { ...verdict, step: { ...verdict.step, tries: tries + 1, notBeforeMs: b.nowMs + backoffMs(tries) } },
  });
}
