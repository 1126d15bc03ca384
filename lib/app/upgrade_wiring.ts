import { existsSync } from "node:fs";
import { SystemClock } from "../adapters/system/clock.ts";
import { checkExecutableAndReadVersion, checkRelayOf } from "../adapters/peers/epochd_check.ts";
import { verifyEpochdSignature } from "../adapters/peers/epochd_signature.ts";
import { findRunningPredecessor } from "../adapters/peers/predecessor_supervisors.ts";
import { inspectUpgradeEnvironment, startSuccessorSupervisor } from "../adapters/peers/successor_supervisor.ts";
import { parseSocketLocation, supervisorSocketPath } from "../config/api_socket.ts";
import { isInPod } from "../config/core_settings.ts";
import { runningExecutable } from "../install/executable_upgrade.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";
import type { Supervisor } from "../runtime/supervisor.ts";
import { Upgrade } from "../runtime/upgrade/upgrade.ts";
import type { UpgradeRefusal } from "../runtime/upgrade/upgrade_status.ts";
import type { Services } from "./services.ts";
import { relayExecutablePath, relayPathOf } from "../install/relay_location.ts";
import { isRollbackPossible } from "../core/probation/rollback.ts";
import { undoUnprovenPushes } from "../core/model/inputs.ts";

/** Timeout of a status request to the new supervisor, so that a hung one does not delay the next poll for long. */
const STATUS_TIMEOUT_MS = 2_000;

/**
 * Whether an upgrade started this supervisor and the old one is still the main process. The old supervisor removes its
 * API socket when it has handed over.
 */
export function isAwaitingHandover(apiSocket: string): boolean {
  const pid = findRunningPredecessor();
  return pid !== undefined && existsSync(supervisorSocketPath(parseSocketLocation(apiSocket), pid, 0));
}

/** Creates the controller for `epochd upgrade`, connected to this process's services, configuration and API socket. */
export function createSelfUpgradeController(
  supervisor: Supervisor,
  runningServices: Services,
  configuration: Configuration,
  emit: (fact: SupervisorFact) => void,
): Upgrade {
  const running = () => configuration.running.config;
  return new Upgrade({
    clock: new SystemClock(),
    log: emit,
    status: () => supervisor.status(),
    services: () => running().services,
    readEnvironment: async () => ({
      ...await inspectUpgradeEnvironment(isInPod()),
      isAwaitingHandover: isAwaitingHandover(running().apiSocket),
    }),
    checkConfiguration: async () =>
      refuseDuringProbation(runningServices, configuration) ??
        await precheckSuccessorConfig(runningServices, configuration),
    checkExecutable: async (executable, dryRun) => {
      const checked = await verifyEpochdSignature(executable, running().upgradePublicKeys) ??
        await checkExecutableAndReadVersion(executable);
      if (checked.kind === "refused") return checked;
      // A dry run may name a file that has no relay yet. It gets the installed one when it is staged.
      const own = relayPathOf(executable);
      return await checkRelayOf(executable, dryRun && !existsSync(own) ? relayExecutablePath() : own) ?? checked;
    },
    runningExecutable,
    start: (executable) => startSuccessorSupervisor(executable),
    fetchSuccessorStatus: async (pid) => {
      const { createApiClient } = await import("../api/client/client.ts");
      const response = await createApiClient(supervisorSocketPath(parseSocketLocation(running().apiSocket), pid, 0), {
        timeoutMs: STATUS_TIMEOUT_MS,
      })
        .status();
      return response.kind === "ok" && response.value.pid === pid ? response.value.services : undefined;
    },
  });
}

/** Refuses an upgrade while a change can still be rolled back, because the new supervisor would accept that change. */
function refuseDuringProbation(services: Services, configuration: Configuration): UpgradeRefusal | undefined {
  for (const [name, { rollbackOn }] of Object.entries(configuration.running.config.services)) {
    const service = services.findService(name)?.service;
    if (service === undefined) continue;
    const { state } = service;
    const { outcome, handoff, endsInMs = 0 } = service.status().probation ?? {};
    // The new supervisor would take a push on probation for the cause of a crash, and undo it.
    const isPushed = undoUnprovenPushes(state.overrides.binary) !== state.overrides.binary;
    const isChanged = rollbackOn !== "never" && outcome === "running" && handoff !== undefined &&
      isRollbackPossible(state);
    if (!isPushed && !isChanged) continue;
    const what = isPushed ? "a binary" : "a change";
    return {
      name: "busy",
      detail: `service ${name} has ${what} on probation: try again in ${Math.ceil(endsInMs / 1000)} s`,
    };
  }
  return undefined;
}

/**
 * Runs the configuration and preflight checks that the new supervisor will run, so that the upgrade can be refused
 * before anything changes.
 */
async function precheckSuccessorConfig(
  runningServices: Services,
  configuration: Configuration,
): Promise<UpgradeRefusal | undefined> {
  const outcome = await configuration.rereadFileAndRestartAllServices({
    who: "upgrade",
    source: "reload",
    dryRun: true,
  });
  if (outcome.kind === "refused") {
    const { name, detail, refusal: cause } = outcome.refusal;
    return {
      name: cause === undefined ? "configuration_refused" : "preflight_refused",
      detail: `an upgrade cannot apply the configuration (${cause ?? name}): ${detail}`,
    };
  }
  // The new supervisor inherits the overrides through the journal.
  await runningServices.flush();
  return undefined;
}
