/**
 * Watches a new Envoy binary for an early crash (its probation): how long it must run, what replaces it if it dies, and
 * whether the binary store's symlinks are kept.
 *
 * @module
 */

import type { Effect } from "../model/effect.ts";
import type { Epoch, Plan } from "../model/epoch.ts";
import type { Trigger } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Refusal } from "../model/refusal.ts";
import type { Settings } from "../model/settings.ts";
import type { QueuedTriggers, State } from "../model/state.ts";

/** Whether the queued triggers may start a new binary that must be watched for an early crash. */
export function mayStartNewBinaryNeedingCrashWatch({ binaryTrialMs }: Settings, { sources }: QueuedTriggers): boolean {
  return binaryTrialMs > 0 && (sources.includes("push") || sources.includes("binary"));
}

/** Records that a push or rollback has changed the binary store's links and requests a new epoch. */
export function recordBinarySwitch(b: StepBuilder, { source, requests: [request] }: Trigger): void {
  const isSwitch = source === "push" || source === "rollback";
  if (isSwitch && request !== undefined) b.set({ switched: { kind: "asked", request } });
}

/**
 * Reverts the binary store's `current` and `previous` symlinks if one of these failed requests changed them. `serving`
 * is the plan that keeps serving.
 */
export function revertBinarySymlinksOfFailedRequest(
  b: StepBuilder,
  requests: readonly string[],
  why: Refusal,
  serving?: Plan,
): void {
  const { switched } = b.state;
  if (switched?.kind === "asked" && requests.includes(switched.request)) revertBinarySymlinks(b, why.detail, serving);
}

/**
 * Starts the period after LIVE in which a new binary is rolled back if it crashes. A later epoch of the same binary
 * continues the period; another binary ends it.
 */
export function beginCrashWatchOfNewBinary(
  b: StepBuilder,
  handoff: Handoff,
  before: Plan,
  { binaryDigest }: Plan,
): void {
  const { pending, switched, trial } = b.state;
  // A push changes the `current` symlink before it sends its trigger. A handoff that began in between has the new
  // binary too.
  const isNew = handoff.onTrial || (pending !== undefined && mayStartNewBinaryNeedingCrashWatch(b.settings, pending));
  if (isNew && before.binaryDigest !== binaryDigest) {
    b.set({ trial: { binaryDigest, before, drained: handoff.drained ?? false } });
    b.setTimer("trial", b.settings.binaryTrialMs);
  } else if (trial?.binaryDigest !== binaryDigest) b.set({ trial: undefined });
  if (switched?.kind === "asked" && handoff.requests.includes(switched.request)) {
    b.set({ switched: { kind: "on_trial" } });
  } else if (switched?.kind === "on_trial" && before.binaryDigest !== binaryDigest) commitBinarySymlinks(b);
}

/**
 * Returns the plan to roll back to if this epoch's binary is new and still being watched for a crash. `afresh` is true
 * if the rollback needs a cold restart.
 */
export function rollbackPlanForNewBinary(
  { trial }: State,
  { plan }: Epoch,
): { readonly back: Plan; readonly afresh: boolean } | undefined {
  if (trial?.binaryDigest !== plan.binaryDigest) return undefined;
  return { back: trial.before, afresh: trial.drained };
}

/** Reverts the binary store's symlinks after a rollback to another binary, unless a newer push has changed them. */
export function revertBinarySymlinksAfterRollback(b: StepBuilder, why: string, bad: Plan, back: Plan): void {
  if (bad.binaryDigest === back.binaryDigest) return;
  b.set({ trial: undefined });
  if (b.state.switched?.kind !== "asked") revertBinarySymlinks(b, why, back, bad);
}

/** Keeps or reverts the binary store's symlinks once a pushed binary is no longer being watched for an early crash. */
export function commitOrRevertBinarySymlinks(b: StepBuilder): void {
  const { phase, switched, trial } = b.state;
  if (switched?.kind !== "on_trial") return;
  if (phase.kind === "ended" && phase.exitCode !== 0) return revertBinarySymlinks(b, phase.reason);
  const isOver = phase.kind === "ended" || (phase.kind === "superseded" && phase.verified);
  if (isOver || trial === undefined) commitBinarySymlinks(b);
}

function commitBinarySymlinks(b: StepBuilder): void {
  requestBinarySymlinkWrite(b, { kind: "keep_links", running: b.state.proven.map(({ binaryPath }) => binaryPath) });
}

function revertBinarySymlinks(b: StepBuilder, why: string, serving?: Plan, died?: Plan): void {
  requestBinarySymlinkWrite(b, {
    kind: "undo_links",
    why,
    path: serving?.binaryPath,
    died: died?.binaryPath,
  });
}

function requestBinarySymlinkWrite(b: StepBuilder, effect: Effect): void {
  const { switched } = b.state;
  const writes = switched?.kind === "settling" ? switched.writes + 1 : 1;
  b.set({ switched: { kind: "settling", writes } });
  b.addEffects(effect);
}

/** Counts one finished write of the binary store's links. */
export function onLinksWritten(b: StepBuilder): void {
  const { switched } = b.state;
  if (switched?.kind !== "settling") return;
  const writes = switched.writes - 1;
  b.set({ switched: writes === 0 ? undefined : { kind: "settling", writes } });
}
