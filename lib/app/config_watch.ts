import { DISK_RETRY_MS } from "../core/model/timing.ts";
import { ContentWatch } from "../adapters/files/file_watch.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";

const DEBOUNCE_MS = 500;

/** Watches epochd.yaml and applies it once it has stopped changing. Returns a function that stops the watch. */
export function watchAndReloadConfigFile(
  path: string,
  configuration: Configuration,
  emit: (fact: SupervisorFact) => void,
  reportBug: (where: string, error: unknown) => void,
): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const apply = async (digest: string, isRetry = false) => {
    const ownTimer = timer;
    const outcome = await configuration.onFileChanged(digest, { isRetry }).catch((error) =>
      reportBug("applying a changed epochd.yaml", error)
    );
    // Retry after a disk error, unless the file has changed again or the watch was stopped.
    if (outcome?.kind === "refused" && outcome.refusal.refusal === "snapshot_failed" && timer === ownTimer) {
      timer = setTimeout(() => apply(digest, true), DISK_RETRY_MS);
    }
  };
  const { close } = new ContentWatch().watch(path, (content) => {
    clearTimeout(timer);
    timer = undefined;
    if (content.kind === "unusable") return configuration.onFileUnusable(content.problem);
    timer = setTimeout(() => apply(content.digest), DEBOUNCE_MS);
  }, (mode, reason) => emit({ kind: "config_watch_changed", mode, why: reason }));
  return () => {
    clearTimeout(timer);
    timer = undefined;
    close();
  };
}
