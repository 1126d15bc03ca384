/**
 * Chooses what a supervisor starts while none of its own epochs serves.
 *
 * @module
 */

import { desiredPlan, type Inputs, isSamePlan, toInputs, undoUnprovenPushes } from "../model/inputs.ts";
import type { Refusal } from "../model/refusal.ts";
import type { RolledBackFile } from "../model/probation.ts";
import type { SavedPlans } from "../model/desired.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { isTransient, refusalPolicy } from "../model/refusal_policy.ts";
import { recordFailure } from "./retry.ts";
import { accept, withAccepted, withOverride } from "./selection.ts";
import { select } from "./queue.ts";

/** Takes over what the previous supervisor has saved. A push that was still on probation may be why that one died. */
export function onSavedPlansRead(b: StepBuilder, { overrides, lastGood, approvedBootstrap }: SavedPlans): void {
  const binary = undoUnprovenPushes(overrides.binary);
  if (binary !== overrides.binary) b.report({ kind: "push_undone", binaryDigest: overrides.binary!.use });
  b.set({ overrides: { ...overrides, binary }, start: { lastGood, approvedBootstrap, failed: [] } });
}

/**
 * Returns the plan for a start.
 *
 * @param bootstrap One that has served under a peer, or that the gate has approved. It is then the accepted one too, so
 *   that no handoff to the file follows unless that is watched and approved.
 */
export function choosePlanForStart(b: StepBuilder, bootstrap = b.state.start?.approvedBootstrap): Inputs {
  const { start = { failed: [] } } = b.state;
  b.set({ start: { ...start, failed: [] } });
  if (bootstrap === undefined) return desiredPlan(b.state);
  if (bootstrap !== desiredPlan(b.state).bootstrap) select(b, withAccepted(b.state, "bootstrap", bootstrap));
  return { ...desiredPlan(b.state), bootstrap };
}

/**
 * Returns what to start instead of a plan that has failed, so that a typo does not become an outage: the last good plan,
 * and then the files without their overrides. Returns undefined if nothing is left. It writes no override.
 */
export function chooseFallback(b: StepBuilder, plan: Inputs, reason: Refusal): Inputs | undefined {
  const { start, accepted } = b.state;
  if (start === undefined || refusalPolicy(reason).cause === "node") return undefined;
  const failed = [...start.failed, toInputs(plan)];
  const isUntried = (one: Inputs | undefined) => one !== undefined && !failed.some((other) => isSamePlan(one, other));
  // Rolled-back content must not return because of a busy port.
  const mayUseFiles = failed.some((one) => isSamePlan(one, desiredPlan(b.state))) &&
    (!isTransient(reason) || reason.name === "child_died");
  const to = isUntried(start.lastGood) ? "last_good" : mayUseFiles && isUntried(accepted) ? "files" : undefined;
  if (to === undefined) return undefined;
  const problem = `the plan that replaces them does not start: ${reason.detail}`;
  if (to === "last_good") b.report({ kind: "last_good_started", refusal: reason });
  else b.report({ kind: "content_unavailable", problem });
  recordFailure(b, plan, reason, reason.name === "child_died" ? "successor" : "preflight");
  const { failure } = b.state;
  const fallback = to === "files" ? accepted : start.lastGood!;
  // It counts as tried now, because its preflight may replace content that is gone.
  b.set({ start: { ...start, failed: [...failed, fallback] }, failure: failure && { ...failure, isAtStart: true } });
  return fallback;
}

/** Replaces the bootstrap's override with the one that the pod's other container has, unless the file has changed. */
export function adoptBootstrapOverride(b: StepBuilder, file: RolledBackFile | undefined, use: string): void {
  const { observed: { bootstrap: content }, overrides: { bootstrap: own } } = b.state;
  if (file === undefined || (content?.kind === "usable" && content.digest !== file.digest)) {
    return select(b, withOverride(b.state, "bootstrap", undefined));
  }
  const { digest: accepted, refusal, mark } = file;
  const isKnown = own?.kind === "rollback" && own.accepted === accepted && own.use === use && own.mark === mark;
  const override = isKnown ? own : { kind: "rollback", accepted, use, refusal, mark } as const;
  select(b, accept(withOverride(b.state, "bootstrap", override), { bootstrap: accepted }));
}
