/**
 * Lists the checks of `epochd doctor` in the order of its report, and runs them.
 *
 * @module
 */

import { checkAdmin, checkRejectedXdsUpdates } from "./admin.ts";
import { checkColdStart, checkHealthChecksContinue } from "./after_handoff.ts";
import { checkBaseId, checkNetworkNamespace } from "./base_id.ts";
import { checkStreamsSurviveDrain, checkUdpListenersAndFetchTimeouts } from "./bootstrap.ts";
import { checkFileWatches, checkOpenFileLimits, checkReadyMarker, checkStateDir } from "./files.ts";
import { type CheckedService, type CheckResult, type Finding, unknown } from "./check.ts";
import { checkListenerPortsAreFixed, checkListenersAreWatched } from "./listener_ports.ts";
import { checkHiddenStats } from "./hidden_stats.ts";
import { checkMemoryFitsTwoEnvoys } from "./memory.ts";
import { checkReferencedFilesAreReloaded } from "./referenced_files.ts";
import { checkPreflight } from "./preflight.ts";
import { checkSharedMemorySegment, checkShmDir } from "./shared_memory.ts";
import { checkRelayInstalled } from "./relay.ts";
import {
  checkBinaryCanBeRestored,
  checkDrainAndShutdownTimeouts,
  checkRolledBackFiles,
  checkSyncStatus,
} from "./lifecycle.ts";
import { checkPidLimitFitsTwoEnvoys, checkWorkerCount } from "./workers.ts";
import { describeError } from "../base/errors.ts";

type Check = (
  service: CheckedService,
) => CheckResult | readonly CheckResult[] | Promise<CheckResult | readonly CheckResult[]>;

const checks: Readonly<Record<string, Check>> = {
  shared_memory: checkShmDir,
  segment: checkSharedMemorySegment,
  base_id: checkBaseId,
  network_namespace: checkNetworkNamespace,
  admin: checkAdmin,
  updates: checkRejectedXdsUpdates,
  statistics: checkHiddenStats,
  relay: () => checkRelayInstalled(),
  timing: checkDrainAndShutdownTimeouts,
  websockets: checkStreamsSurviveDrain,
  health_checks: checkHealthChecksContinue,
  cold_start: checkColdStart,
  workers: checkWorkerCount,
  threads: checkPidLimitFitsTwoEnvoys,
  memory: checkMemoryFitsTwoEnvoys,
  descriptors: checkOpenFileLimits,
  watch: checkFileWatches,
  listener_ports: checkListenerPortsAreFixed,
  watchdog: checkListenersAreWatched,
  named_files: checkReferencedFilesAreReloaded,
  sync: checkSyncStatus,
  rolled_back: checkRolledBackFiles,
  binary_dir: checkBinaryCanBeRestored,
  state_dir: checkStateDir,
  ready_marker: checkReadyMarker,
};

/** The names of all checks, as documented in docs/guides/troubleshoot.md. */
export const checkNames: readonly string[] = [
  ...Object.keys(checks),
  "udp",
  "control_plane",
  "hot_restart_version",
  "preflight",
];

/** Runs all checks on a service. A check that throws is reported as `unknown`, and the others still run. */
export async function runDoctorChecks(service: CheckedService): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  for (const [check, runCheck] of Object.entries(checks)) {
    const found = await catchAsUnknown(async () => [await runCheck(service)].flat());
    findings.push(...found.map((one) => ({ check, ...one })));
  }
  findings.push(...await catchAsUnknown(() => checkUdpListenersAndFetchTimeouts(service), "bootstrap"));
  findings.push(...await catchAsUnknown(() => checkPreflight(service), "preflight"));
  return findings;
}

async function catchAsUnknown<T extends CheckResult>(
  runCheck: () => Promise<readonly T[]>,
  check?: string,
): Promise<readonly T[]> {
  try {
    return await runCheck();
  } catch (error) {
    const found = unknown(`the check could not run: ${describeError(error)}`);
    return [(check === undefined ? found : { check, ...found }) as T];
  }
}
