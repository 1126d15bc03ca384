/** The default settings of the core's tests, and the parser for the `settings` line of a transcript. @module */

import { toCoreSettings } from "../../lib/config/core_settings.ts";
import type { Settings } from "../../lib/core/model/settings.ts";
import { toServiceConfig } from "../../lib/settings/service_config.ts";
import { defaultServiceName, serviceSchema } from "../../lib/settings/service_schema.ts";

const defaultConfig = toServiceConfig(
  defaultServiceName,
  serviceSchema.parse({ envoy_config: "/etc/envoy/envoy.yaml" }),
);

/** epochd's default settings when it runs in a pod, but with all files watched, fewer crashes and a longer backoff. */
export const DEFAULTS: Settings = {
  ...toCoreSettings(defaultConfig, true),
  watchBinary: true,
  watchFiles: true,
  crashBudget: 3,
  retryBackoffMs: 5_000,
};

/**
 * Returns `base` with assignments such as `onCrash=restart maxDrainingEpochs=1 slot=b rollbackOn=errors`
 * applied. `slot=b` makes this epochd the pod's second Envoy container.
 */
export function withSettingAssignments(words: readonly string[], base: Settings): Settings {
  const changed = words.map((word) => {
    const [name = "", value = ""] = word.split("=");
    if (name === "slot" || name === "gateApproved") return [name, value];
    if (!(name in DEFAULTS)) throw new Error(`no such setting: ${name}`);
    return [name, /^\d+$/.test(value) ? Number(value) : ["true", "false"].includes(value) ? value === "true" : value];
  });
  return { ...base, ...Object.fromEntries(changed) };
}
