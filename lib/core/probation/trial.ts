// Owns: the trial of another executable: what it has to prove itself against, for how long, what comes back where it does not, and what
// becomes of the links that a push or a rollback has moved. Must not: start anything; recovery.ts does.

import type { Effect } from "../model/effect.ts";
import type { Epoch, Plan } from "../model/epoch.ts";
import type { Trigger } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { Pending, State } from "../model/state.ts";

/** Whether what waits would bring an executable that has not proved itself. */
export function isTrial({ binaryTrialMs }: Settings, { sources }: Pending): boolean {
  return binaryTrialMs > 0 && (sources.includes("push") || sources.includes("binary"));
}

/** A push or a rollback has moved the links, and asks for the epoch that they name. */
export function switchAsked(b: StepBuilder, { source, requests: [request] }: Trigger): void {
  const isSwitch = source === "push" || source === "rollback";
  if (isSwitch && request !== undefined) b.set({ switched: { kind: "asked", request } });
}

/** The epoch that these requests asked for does not come. `serving`: what serves instead. */
export function switchFailed(b: StepBuilder, requests: readonly string[], why: Refusal, serving?: Plan): void {
  const { switched } = b.state;
  if (switched?.kind === "asked" && requests.includes(switched.request)) undo(b, why.detail, serving);
}

/** Counts from LIVE on. A later epoch of the same executable goes on with the trial, one of another ends it. */
export function beginTrial(b: StepBuilder, handoff: Handoff, before: Plan, { binaryDigest }: Plan): void {
  const { pending, switched, trial } = b.state;
  // A push moves the link before it asks: a handoff that began in between has read it, and counts as that push's.
  const isNew = handoff.onTrial || (pending !== undefined && isTrial(b.settings, pending));
  if (isNew && before.binaryDigest !== binaryDigest) {
    b.set({ trial: { binaryDigest, before, drained: handoff.drained ?? false } });
    b.timer("trial", b.settings.binaryTrialMs);
  } else if (trial?.binaryDigest !== binaryDigest) b.set({ trial: undefined });
  if (switched?.kind === "asked" && handoff.requests.includes(switched.request)) {
    b.set({ switched: { kind: "on_trial" } });
  } else if (switched?.kind === "on_trial" && before.binaryDigest !== binaryDigest) keep(b);
}

/** Undefined: not on trial. `afresh`: what comes back can't be handed over to, as it could not hand over. */
export function trialOf(
  { trial }: State,
  { plan }: Epoch,
): { readonly back: Plan; readonly afresh: boolean } | undefined {
  if (trial?.binaryDigest !== plan.binaryDigest) return undefined;
  return { back: trial.before, afresh: trial.drained };
}

/** Another plan comes in place of one that served: the links name its executable, but for those of a push that is still to come. */
export function wentBack(b: StepBuilder, why: string, bad: Plan, back: Plan): void {
  if (bad.binaryDigest === back.binaryDigest) return;
  b.set({ trial: undefined });
  if (b.state.switched?.kind !== "asked") undo(b, why, back, bad);
}

/** Called after every step: when the trial of a pushed executable is over, its links are kept, or moved back. */
export function settleSwitch(b: StepBuilder): void {
  const { phase, switched, trial } = b.state;
  if (switched?.kind !== "on_trial") return;
  if (phase.kind === "ended" && phase.exitCode !== 0) return undo(b, phase.reason);
  const isOver = phase.kind === "ended" || (phase.kind === "superseded" && phase.verified);
  if (isOver || trial === undefined) keep(b);
}

function keep(b: StepBuilder): void {
  write(b, { kind: "keep_links", running: b.state.proven.map(({ binaryPath }) => binaryPath) });
}

function undo(b: StepBuilder, why: string, serving?: Plan, died?: Plan): void {
  write(b, {
    kind: "undo_links",
    why,
    ...(serving && { path: serving.binaryPath }),
    ...(died && { died: died.binaryPath }),
  });
}

function write(b: StepBuilder, effect: Effect): void {
  const { switched } = b.state;
  const writes = switched?.kind === "settling" ? switched.writes + 1 : 1;
  b.set({ switched: { kind: "settling", writes } });
  b.do(effect);
}

/** One write is done. */
export function linksWritten(b: StepBuilder): void {
  const { switched } = b.state;
  if (switched?.kind !== "settling") return;
  const writes = switched.writes - 1;
  b.set({ switched: writes === 0 ? undefined : { kind: "settling", writes } });
}
