/**
 * Observes the bootstrap and the binary, and accepts watched content once its debounce is over and the gate has
 * approved it.
 *
 * @module
 */

import { ALREADY_SERVING, enqueue, reportDropped, select } from "./queue.ts";
import { type Content, desiredPlan, FILE_INPUTS, isSamePlan, type WatchedFile } from "../model/inputs.ts";
import type { FilesRead, WatchMode } from "../model/desired.ts";
import { StepBuilder } from "../model/step_builder.ts";
import { checkInBackground } from "./retry.ts";
import {
  explainMissingApproval,
  findRollbackRequest,
  isAutomaticRollbackDue,
  isWatched,
  listUnappliedInputs,
  withWatchedContent,
} from "./plans.ts";
import { watchedEpoch } from "../envoys/running.ts";

/** Records the content of a file, and starts the debounce if it is watched and has changed. */
export function onContentRead(b: StepBuilder, subject: WatchedFile, content: Content, jitter: number): void {
  if (!observe(b, subject, content) || !isWatched(b.settings, subject) || b.state.phase.kind === "idle") return;
  const isNew = content.kind === "usable" && content.digest !== b.state.accepted[subject];
  if (isNew || b.state.debouncing !== undefined) debounce(b, subject, jitter);
}

/** Records the files as a request has read them, except one for which a watch has reported since. */
export function observeFiles(b: StepBuilder, files: FilesRead): void {
  for (const subject of FILE_INPUTS) {
    if ((b.state.observed[subject]?.atMs ?? 0) <= files.atMs) observe(b, subject, files[subject]);
  }
}

/** Returns whether the content has changed. */
function observe(b: StepBuilder, subject: WatchedFile, content: Content): boolean {
  const { observed, observed: { [subject]: before }, accepted } = b.state;
  const describe = (one: Content) => one.kind === "usable" ? one.digest : one.problem;
  if (before !== undefined && describe(before) === describe(content)) return false;
  b.set({ observed: { ...observed, [subject]: { ...content, atMs: b.nowMs } }, seenChangedAtMs: b.nowMs });
  if (!isWatched(b.settings, subject)) return true;
  if (content.kind === "unusable") b.report({ kind: "content_unusable", subject, problem: content.problem });
  else if (before !== undefined) {
    // A request that was made meanwhile has accepted the lack of content.
    const known = accepted[subject] || watchedEpoch(b.state)?.plan[subject];
    const isRestored = before.kind === "unusable" && content.digest === known;
    b.report({ kind: isRestored ? "content_restored" : "content_changed", subject, digest: content.digest });
  }
  return true;
}

/** Starts or extends the delay after which watched changes are accepted. */
export function debounce(b: StepBuilder, subject: WatchedFile | "files", jitter: number): void {
  if (b.state.debouncing === undefined) {
    b.set({ debouncing: { jitter, subject } });
    b.setTimer("debounce_max", b.settings.debounceMaxMs);
  }
  b.setTimer("debounce", b.settings.debounceMs);
  // Validate during the delay, so that the handoff finds the result in the cache. Referenced files change by the
  // hundred, and each would restart the validation.
  const plan = desiredPlan(withWatchedContent(b.state, b.settings));
  const serving = watchedEpoch(b.state)?.plan;
  if (serving !== undefined && subject !== "files" && !isSamePlan(plan, serving)) checkInBackground(b, plan);
}

/** Ends the debounce, so that the watched content is accepted. */
export function onDebounceElapsed(b: StepBuilder): void {
  const { debouncing, queued } = b.state;
  if (debouncing === undefined) return;
  const notBeforeMs = queued ? b.state.notBeforeMs : b.nowMs + Math.round(debouncing.jitter * b.settings.jitterMs);
  b.set({ debouncing: undefined, notBeforeMs });
  const plan = desiredPlan(withWatchedContent(b.state, b.settings));
  const isReverted = b.state.phase.kind === "serving" && isSamePlan(plan, b.state.phase.epoch.plan) &&
    listUnappliedInputs(b).length === 0 && explainMissingApproval(b.state, b.settings) === undefined;
  if (isReverted) reportDropped(b, debouncing.subject, [], ALREADY_SERVING);
}

/** Accepts the content of the watched files, unless it is being debounced or a rollback has to come first. */
export function acceptWatchedContent(b: StepBuilder): void {
  const { state, settings } = b;
  if (state.phase.kind === "idle" || state.debouncing !== undefined) return;
  const isRollingBack = findRollbackRequest(state) !== undefined || (isAutomaticRollbackDue(state) && !state.failure);
  if (!isRollingBack) select(b, withWatchedContent(state, settings));
  for (const name of b.state.queued === undefined ? [] : FILE_INPUTS) {
    if (desiredPlan(b.state)[name] !== desiredPlan(state)[name]) enqueue(b, name);
  }
  const why = settings.watchConfig && watchedEpoch(state) ? explainMissingApproval(b.state, settings) : undefined;
  if (why === state.whyUnapproved) return;
  b.set({ whyUnapproved: why });
  if (why !== undefined) b.report({ kind: "gate_closed", why, isFileUsable: state.gate?.problem === undefined });
}

/** Records how a file is watched, or with undefined that it no longer is. */
export function setWatchMode(b: StepBuilder, subject: WatchedFile, mode: WatchMode | undefined): void {
  b.set({ watch: { ...b.state.watch, [subject]: mode } });
}
