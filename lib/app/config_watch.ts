import { DISK_RETRY_MS, RETRY_MAX_MS } from "../core/model/timing.ts";
import { ContentWatch } from "../adapters/files/file_watch.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";

const DEBOUNCE_MS = 500;
const FIRST_RETRY_MS = 5_000;

/**
 * Watches epochd.yaml and applies it once it has stopped changing. A refused file is retried with a backoff, because the
 * cause may be outside it. Returns a function that stops the watch.
 */
export function watchAndReloadConfigFile(
  path: string,
  configuration: Configuration,
  emit: (fact: SupervisorFact) => void,
  reportBug: (where: string, error: unknown) => void,
): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const apply = async (digest: string, backoffMs = FIRST_RETRY_MS) => {
    const ownTimer = timer;
    const outcome = await configuration.onFileChanged(digest).catch((error) =>
      reportBug("applying a changed epochd.yaml", error)
    );
    // The timer differs if the file has changed again, or if the watch was stopped.
    if (outcome?.kind !== "refused" || timer !== ownTimer) return;
    const waitMs = outcome.refusal.refusal === "snapshot_failed" ? DISK_RETRY_MS : backoffMs;
    timer = setTimeout(() => apply(digest, Math.min(2 * backoffMs, RETRY_MAX_MS)), waitMs);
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
