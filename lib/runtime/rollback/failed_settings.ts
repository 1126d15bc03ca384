import { isSameValue } from "../../config/rules/lifecycle.ts";
import type { Plan } from "../../core/model/epoch.ts";
import type { Configuration } from "../configuration/configuration.ts";
import { copyServiceSettings, HOT_RESTART_KEYS } from "./revision.ts";
import type { RevisionHistory } from "./revision_history.ts";

/**
 * Restores the settings with which a service's last good plan was made, when an automatic rollback begins. Otherwise
 * the next handoff would bring the failed settings back.
 */
export async function restoreSettingsOfLastGoodPlan(
  service: string,
  lastGood: Plan | undefined,
  history: RevisionHistory,
  configuration: Configuration,
): Promise<void> {
  const good = history.findSettingsOf(service, lastGood);
  const failed = history.findSettingsOf(service, history.findLastLivePlan(service));
  if (good === undefined || failed === undefined) return;
  const [goodFields, failedFields] = [good.written.services[service]!, failed.written.services[service]!];
  const changed = HOT_RESTART_KEYS.filter((key) => !isSameValue(goodFields[key], failedFields[key]));
  if (changed.length === 0) return;
  await configuration.restore((now) => {
    // A setting that has changed again may be the fix, whose handoff is queued.
    const keys = changed.filter((key) => isSameValue(now.written.services[service]?.[key], failedFields[key]));
    const { document } = keys.length === 0 ? now : copyServiceSettings(now, good, service, keys);
    return { kind: "asked", sections: document };
  }, { source: "probation", who: "automatic rollback" });
}
