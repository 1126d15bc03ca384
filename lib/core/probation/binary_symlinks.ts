/**
 * Decides whether a change of the binary store's `current` and `previous` symlinks is kept or reverted. A pushed binary
 * is kept when its probation is over.
 *
 * @module
 */

import type { Effect } from "../model/effect.ts";
import type { Handoff } from "../model/envoys.ts";
import type { Plan } from "../model/epoch.ts";
import type { Trigger } from "../model/event.ts";
import type { Refusal } from "../model/refusal.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { restartablePlans } from "./last_good.ts";

/** Records that the symlinks were changed for this trigger, if they were. */
export function recordBinarySwitch(b: StepBuilder, { isBinarySwitch, requests: [request] }: Trigger): void {
  if (isBinarySwitch && request !== undefined) b.set({ switched: { kind: "requested", request } });
}

/** Reverts the symlinks if one of these failed requests changed them. `serving` is the plan that keeps serving. */
export function revertBinarySymlinksOfFailedRequest(
  b: StepBuilder,
  requests: readonly string[],
  why: Refusal,
  serving?: Plan,
): void {
  const { switched } = b.state;
  if (switched?.kind !== "requested" || !requests.includes(switched.request)) return;
  revertBinarySymlinks(b, why.detail, serving);
}

/** Records that the binary which the symlinks were changed for serves, if this handoff has started it. */
export function markBinarySwitchCommitted(b: StepBuilder, { requests }: Handoff): void {
  const { switched } = b.state;
  if (switched?.kind !== "requested" || !requests.includes(switched.request)) return;
  b.set({ switched: { kind: "on_probation" } });
}

/** Reverts the symlinks after the rollback of a stored binary, unless a newer push has changed them. */
export function revertBinarySymlinksAfterRollback(b: StepBuilder, why: string, failed: Plan, lastGood: Plan): void {
  if (b.state.switched?.kind !== "requested") revertBinarySymlinks(b, why, lastGood, failed);
}

/** Keeps the symlinks once the probation is over. Reverts them if the service has failed before that. */
export function settleBinarySymlinks(b: StepBuilder): void {
  const { phase, switched, probation } = b.state;
  if (switched?.kind !== "on_probation") return;
  if (phase.kind === "ended" && phase.exitCode !== 0) return revertBinarySymlinks(b, phase.reason);
  if (probation?.step.kind === "running") return;
  writeSymlinks(b, { kind: "keep_links", running: restartablePlans(b.state).map(({ binaryPath }) => binaryPath) });
}

function revertBinarySymlinks(b: StepBuilder, why: string, serving?: Plan, died?: Plan): void {
  writeSymlinks(b, { kind: "undo_links", why, path: serving?.binaryPath, died: died?.binaryPath });
}

function writeSymlinks(b: StepBuilder, effect: Effect): void {
  const { switched } = b.state;
  const writes = switched?.kind === "settling" ? switched.writes + 1 : 1;
  b.set({ switched: { kind: "settling", writes } });
  b.addEffects(effect);
}

/** Counts one finished write of the symlinks. */
export function onLinksWritten(b: StepBuilder, hasPendingSwitch: boolean): void {
  const { switched } = b.state;
  if (switched?.kind !== "settling") return;
  const writes = switched.writes - 1;
  if (writes > 0) b.set({ switched: { kind: "settling", writes } });
  else b.set({ switched: hasPendingSwitch ? { kind: "on_probation" } : undefined });
}
