/**
 * Decides what queued triggers do to the handoff in progress: a restart for the same edit joins it, and a newer edit
 * replaces a successor that is slow to start.
 *
 * @module
 */

import { refusal } from "../model/refusal.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { REPLACE_SUCCESSOR_AFTER_MS } from "../model/timing.ts";
import { changedSources, dequeueTriggers, runningOrStartingPlan } from "../triggers/triggers.ts";
import { killSuccessor } from "./failure.ts";

/** Lets the queued triggers join or replace the handoff in progress. Rollbacks and cold restarts are left alone. */
export function joinOrReplaceHandoff(b: StepBuilder): void {
  const { phase, pending, gate } = b.state;
  const plan = runningOrStartingPlan(b.state);
  if (phase.kind !== "replacing" || pending === undefined || plan === undefined) return;
  const { handoff, step, from } = phase;
  if (handoff.cold || handoff.plan || handoff.rollbackTo || step.kind === "preflight" || "refusal" in step) return;
  if (pending.inputs !== undefined && pending.inputs === plan.inputs && plan.inputs !== from.plan.inputs) {
    const { requests } = dequeueTriggers(b, pending);
    b.report({ kind: "trigger_coalesced", source: "api", requests, waiting: requests.length, handoff: handoff.id });
    return b.setPhase({ ...phase, handoff: { ...handoff, requests: [...handoff.requests, ...requests] } });
  }
  // Replacing a replacement would let a stream of edits starve a successor that is only slow.
  if (step.kind !== "initialising" || step.lastResponse?.state === "LIVE" || handoff.isReplacement) return;
  // An edit that the fleet's gate has not approved must not undo one that it has.
  if (b.nowMs - step.child.spawnedAtMs < REPLACE_SUCCESSOR_AFTER_MS || (gate && pending.isGated)) return;
  if (changedSources(b.state).length === 0 && (pending.inputs ?? plan.inputs) === plan.inputs) return;
  b.set({ pending: { ...pending, isReplacement: true } });
  const why = `epoch ${step.child.number} was still initialising when a newer edit arrived`;
  killSuccessor(b, phase, step.child, refusal("superseded", why));
}
