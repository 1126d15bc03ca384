/**
 * `epochd doctor` checks of the drain and shutdown timeouts, and of what happens to Envoy if epochd dies.
 *
 * @module
 */

import { formatDuration } from "../base/duration.ts";
import { findTimingProblems, minGracePeriodMs, type TimingSettings } from "../config/rules/timing.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";
import { explainWhyEnvoyCannotOutliveEpochd, readLaunchEnvironment } from "../native/launch/launcher.ts";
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

/** Checks that Envoy would really outlive epochd if `--on-supervisor-death serve` is set. */
export function checkEnvoyOutlivesSupervisorIfConfigured(
  { root, config, supervisor, serving, inPod }: CheckedService,
): CheckResult {
  if (config.onSupervisorDeath === "end") return ok("Envoy exits when epochd does (--on-supervisor-death end)");
  if (supervisor === undefined || serving === undefined) {
    const problem = explainWhyEnvoyCannotOutliveEpochd({ ...readLaunchEnvironment(), inPod });
    if (problem !== undefined) return fail(problem, "meet this requirement, or use --on-supervisor-death end");
    return ok("Envoy will be started so that it outlives epochd (--on-supervisor-death serve)");
  }
  const parent = Number(/^PPid:\s+(\d+)/m.exec(tryReadText(`${root}/proc/${serving.pid}/status`) ?? "")?.[1] ?? NaN);
  if (Number.isNaN(parent)) return unknown("cannot determine the parent of the Envoy process");
  if (parent === supervisor.pid) {
    return fail(
      `epoch ${serving.epoch} is a child of epochd and exits with it`,
      "restart epochd: --on-supervisor-death serve applies only to epochs that were started with it",
    );
  }
  return ok(`epoch ${serving.epoch} is a child of process ${parent} and outlives epochd`);
}

/** Warns if a file differs from what runs, because its content was rolled back. */
export function checkRolledBackFiles({ supervisor }: CheckedService): readonly CheckResult[] {
  return (supervisor?.rolledBackFiles ?? []).map((path) =>
    warn(`${path} was rolled back, so no restart applies it`, HOW_TO_REAPPLY)
  );
}
