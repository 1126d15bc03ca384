import { formatDuration } from "../base/duration.ts";
import { findTimingProblems, minGracePeriodMs, type TimingSettings } from "../config/rules/timing.ts";
import { type CheckResult, fail, ok, warn } from "./finding.ts";
import type { CheckedService } from "./check.ts";

/**
 * Checks that the drain time, the parent shutdown time and the grace period are consistent, by the rules in lib/config.
 */
export function checkTiming({ config, inPod }: CheckedService): readonly CheckResult[] {
  const { drainTimeMs, parentShutdownTimeMs, gracePeriodMs, preDrainDelayMs, minGapMs } = config;
  const times = {
    drain_time: drainTimeMs,
    parent_shutdown_time: parentShutdownTimeMs,
    grace_period: gracePeriodMs,
    pre_drain_delay: preDrainDelayMs,
  } as TimingSettings;
  const [drain, parent] = [formatDuration(drainTimeMs), formatDuration(parentShutdownTimeMs)];
  const findings = findTimingProblems(times, (key) => key).map(({ key, value, expected }) =>
    fail(
      `${key} ${value}: ${expected}`,
      key === "grace_period" ? "raise terminationGracePeriodSeconds and --grace-period" : `raise ${key}`,
    )
  );
  if (gracePeriodMs === 0 && inPod) {
    findings.push(warn(
      "grace_period is not set in this pod, so epochd does not know when kubelet will kill it",
      `set --grace-period to the pod's terminationGracePeriodSeconds, more than ${
        formatDuration(minGracePeriodMs(times))
      }`,
    ));
  }
  if (minGapMs === 0) {
    findings.push(warn(
      "min_gap is 0: a second handoff during a drain terminates the draining epoch immediately and drops its connections",
      "set min_gap to parent_shutdown_time, unless this is intended",
    ));
  }
  if (findings.length > 0) return findings;
  const grace = gracePeriodMs === 0 ? "shutdown has no deadline" : `grace_period ${formatDuration(gracePeriodMs)}`;
  return [ok(`drain_time ${drain} < parent_shutdown_time ${parent}, ${grace}`)];
}
