/**
 * Derives the Helm chart's `settings` values and charts/epochd/files/settings.json from the flags of `epochd run`.
 *
 * @module
 */
import { type Flag, runFlags } from "../../lib/config/fields/flags.ts";

/** Flags that are not offered as chart settings, because the chart sets them itself or they have no effect in a pod. */
const chartFlags: readonly string[] = [
  "envoy-path",
  "envoy-config",
  "envoy-arg",
  "cross-pod",
  "grace-period",
  "when-superseded",
  "state-dir",
  "ready-marker",
  "slot",
  "slot-file",
  "api-socket",
  "api-persist",
  "upgrade-public-key",
];

/** The chart's settings as [name, flag] pairs. A name is the flag's name with `_` instead of `-`. */
export const chartSettings: readonly (readonly [string, Flag])[] = runFlags
  .filter(({ field }) => !chartFlags.includes(field.flag))
  .map((flag) => [flag.field.flag.replaceAll("-", "_"), flag]);

/**
 * Generates settings.json, which maps each non-static setting to its section and key in epochd.yaml. The chart passes
 * static settings as flags instead, so that changing one replaces the pods.
 */
export function generateChartSettings(): string {
  const locations = chartSettings
    .filter(([, { field }]) => field.lifecycle !== "static")
    .map(([name, { section, field }]) => [name, { section, key: field.key }]);
  return JSON.stringify(Object.fromEntries(locations));
}
