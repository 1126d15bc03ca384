/**
 * Records which of the files that the bootstrap references differ from what an epoch has loaded. With `watch_files`
 * that causes a handoff, and otherwise the sync status `pending`.
 *
 * @module
 */

import type { ChangedFile } from "../model/desired.ts";
import type { Event } from "../model/event.ts";
import type { StepBuilder } from "../model/step_builder.ts";
import { debounce } from "./files.ts";
import { forgetFailure } from "./retry.ts";

/**
 * Records a change. It is debounced, because a certificate, its key and the bootstrap often change in quick succession.
 */
export function onReferencedFileChanged(
  b: StepBuilder,
  { path, before, content, jitter }: Extract<Event, { kind: "referenced_file_changed" }>,
): void {
  const { phase, changedFiles, changedFiles: { [path]: earlier } } = b.state;
  const serving = phase.kind === "serving" ? phase.epoch : undefined;
  const isFirstChange = serving !== undefined && (earlier?.atMs ?? 0) <= serving.spawnedAtMs;
  const loaded: ChangedFile["loaded"] = isFirstChange && before.kind === "usable"
    ? { attempt: serving.attempt, digest: before.digest }
    : earlier?.loaded;
  b.set({ seenChangedAtMs: b.nowMs });
  if (content.kind === "usable" && content.digest === loaded?.digest && loaded.attempt === serving?.attempt) {
    return clearReferencedFile(b, path);
  }
  const problem = content.kind === "unusable" ? content.problem : undefined;
  b.set({ changedFiles: { ...changedFiles, [path]: { atMs: b.nowMs, loaded, problem } } });
  b.report({ kind: "referenced_file_changed", path, isWatched: b.settings.watchFiles, problem });
  if (!b.settings.watchFiles || problem !== undefined) return;
  // The file may have been the cause.
  forgetFailure(b);
  debounce(b, "files", jitter);
}

/** Forgets the changes of a file, because the serving epoch has its content or does not use it. */
export function clearReferencedFile(b: StepBuilder, path: string): void {
  const { [path]: cleared, ...changedFiles } = b.state.changedFiles;
  if (cleared === undefined) return;
  b.set({ changedFiles });
  if (b.settings.watchFiles) forgetFailure(b);
}
