/**
 * `epochd doctor` checks of the drain and shutdown timeouts, and of what happens to Envoy if epochd dies.
 *
 * @module
 */

import { formatDuration } from "../base/duration.ts";
import { findTimingProblems, minGracePeriodMs, type TimingSettings } from "../config/rules/timing.ts";
import { type CheckedService, type CheckResult, fail, ok, warn } from "./check.ts";
import { HOW_TO_REAPPLY } from "../observe/format.ts";

/**
 * Checks that the drain time, the parent shutdown time and the grace period are consistent, by the rules in lib/config.
 */
export function checkDrainAndShutdownTimeouts({ config, inPod }: CheckedService): readonly CheckResult[] {
  const { drainTimeMs, parentShutdownTimeMs, gracePeriodMs, preDrainDelayMs } = config;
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
  if (findings.length > 0) return findings;
  const grace = gracePeriodMs === 0 ? "shutdown has no deadline" : `grace_period ${formatDuration(gracePeriodMs)}`;
  return [ok(`drain_time ${drain} < parent_shutdown_time ${parent}, ${grace}`)];
}

/** Warns if a change is pending, was refused or is failing. */
export function checkSyncStatus({ supervisor }: CheckedService): readonly CheckResult[] {
  const { state, why } = supervisor?.sync ?? {};
  if (why === undefined || state === "rolled_back") return [];
  return [
    warn(why, state === "failing" ? "run `epochd rollback`" : "once the files are correct, run `epochd restart`"),
  ];
}

/** Warns if a file differs from what runs, because its content was rolled back. */
export function checkRolledBackFiles({ supervisor }: CheckedService): readonly CheckResult[] {
  return (supervisor?.rolledBackFiles ?? []).map((path) =>
    warn(`${path} was rolled back, so no restart applies it`, HOW_TO_REAPPLY)
  );
}

/** Warns if a binary that has been replaced could not be restored. Nothing replaces the binary in a pod's image. */
export function checkBinaryCanBeRestored(
  { config: { binaryDir, envoyPath }, inPod }: CheckedService,
): readonly CheckResult[] {
  if (binaryDir !== undefined || inPod) return [];
  return [warn(
    `once ${envoyPath} is replaced, the previous Envoy cannot be rolled back to`,
    "set binary_dir, where epochd then keeps a copy, and restart epochd",
  )];
}
