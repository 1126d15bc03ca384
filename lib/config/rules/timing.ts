/**
 * Checks that the drain, shutdown and grace period settings are consistent. Helm cannot call this code, so
 * charts/epochd/templates/_checks.tpl repeats the rules.
 *
 * @module
 */

import { formatDuration } from "../../base/duration.ts";
import type { ServiceFields } from "../../settings/service_schema.ts";
import { resolveParentShutdownTimes, STOP_MARGIN_MS } from "../../settings/service_config.ts";

export type TimingSettings = Pick<
  ServiceFields,
  "drain_time" | "parent_shutdown_time" | "grace_period" | "pre_drain_delay"
>;

export interface TimingProblem {
  readonly key: keyof TimingSettings;
  readonly value: string;
  readonly expected: string;
}

/** Returns the duration in milliseconds that the pod's termination grace period must exceed. */
export function minGracePeriodMs(times: TimingSettings): number {
  return Math.max(times.parent_shutdown_time ?? 0, times.pre_drain_delay + times.drain_time) + STOP_MARGIN_MS;
}

/** Returns the violated timing rules. `nameOf` returns the flag or file location that set a value. */
export function findTimingProblems(
  times: TimingSettings,
  nameOf: (key: keyof TimingSettings) => string,
): readonly TimingProblem[] {
  const { drain_time, grace_period, pre_drain_delay } = times;
  const parent_shutdown_time = resolveParentShutdownTimes(times).parentShutdownTimeMs;
  const problems: TimingProblem[] = [];
  if (drain_time >= parent_shutdown_time) {
    problems.push({
      key: "parent_shutdown_time",
      value: formatDuration(parent_shutdown_time),
      expected: `must be greater than ${stripConfigPathFromSettingName(nameOf("drain_time"))} (${
        formatDuration(drain_time)
      }), or the old epoch is terminated before it has drained`,
    });
  }
  if (grace_period === 0) return problems;
  const requireGracePeriod = (names: readonly (keyof TimingSettings)[], leastMs: number, what: string) => {
    if (grace_period > leastMs) return;
    problems.push({
      key: "grace_period",
      value: formatDuration(grace_period),
      expected: `must be greater than ${
        [...names.map((name) => stripConfigPathFromSettingName(nameOf(name))), formatDuration(STOP_MARGIN_MS)].join(
          " plus ",
        )
      } (${formatDuration(leastMs)}), or kubelet kills ${what}`,
    });
  };
  const parentMs = parent_shutdown_time + STOP_MARGIN_MS;
  const stopMs = pre_drain_delay + drain_time + STOP_MARGIN_MS;
  if (times.parent_shutdown_time !== undefined) {
    requireGracePeriod(["parent_shutdown_time"], parentMs, "an old epoch that is still draining");
  }
  requireGracePeriod(["pre_drain_delay", "drain_time"], stopMs, "Envoy while it is still draining at shutdown");
  return problems;
}

/** Shortens `epochd.yaml: services.edge.drain_time` to `drain_time`. Returns a flag unchanged. */
function stripConfigPathFromSettingName(name: string): string {
  return name.startsWith("--") ? name : name.slice(name.lastIndexOf(".") + 1);
}
