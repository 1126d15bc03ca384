/**
 * The life cycle of `epochd run`: prepares and starts the services, connects signals, file watches and the API, and
 * waits for shutdown.
 *
 * @module
 */

import { checkSocketCanBeCreated } from "../api/listeners/socket_path.ts";
import type { ApiOptions, RunningApi } from "../api/server.ts";
import { releaseFreeMemory } from "../adapters/system/memory.ts";
import { SystemClock } from "../adapters/system/clock.ts";
import { installSignalHandlers } from "../adapters/system/signals.ts";
import {
  findRunningPredecessor,
  signalPredecessors,
  waitForPredecessorsToExit,
} from "../adapters/peers/predecessor_supervisors.ts";
import { findLogPathOwnerProblem } from "../adapters/files/trusted_path.ts";
import { readBootId } from "../adapters/system/proc_stat.ts";
import type { ChosenBaseId } from "../cli/run_options.ts";
import type { LogConfig, RunConfig } from "../config/run_config.ts";
import { serializeConfig } from "../config/fields/serialize.ts";
import { type Log, mirrorFailuresToStderr, openLog, resolveLineOptions } from "../observe/log/log.ts";
import { LogFile } from "../observe/log/log_file.ts";
import { isStreamed, type SupervisorFact } from "../observe/log/supervisor_fact.ts";
import { Telemetry } from "../observe/telemetry.ts";
import { runtime, version } from "../base/version.ts";
import { Configuration } from "../runtime/configuration/configuration.ts";
import { Supervisor } from "../runtime/supervisor.ts";
import { watchAndReloadConfigFile } from "./config_watch.ts";
import { connectRollback } from "./rollback_wiring.ts";
import { Services } from "./services.ts";
import { Supersession } from "./supersession.ts";
import { connectToSystemd } from "./systemd_wiring.ts";
import { createSelfUpgradeController, isAwaitingHandover } from "./upgrade_wiring.ts";
import { describeError } from "../base/errors.ts";
import { recordCrash, recordHandoff } from "../runtime/journal/history.ts";
import type { JournalStore } from "../runtime/journal/journal.ts";
import type { ValidConfig } from "../config/load.ts";

/** Timeout for flushing the log and cleaning up at exit, in case stderr or a file system is blocked. */
const FLUSH_TIMEOUT_MS = 1_000;

/**
 * The API starts after the first Envoy is spawned, or after this long if none is, for example while epochd looks for
 * another pod's Envoy to take over from.
 */
const API_WAIT_MS = 1_000;

/** Time that an old supervisor gets at a stop, after its `drain_time`, to kill its epochs and exit. */
const PREDECESSOR_EXIT_MARGIN_MS = 15_000;

/** The events after which this supervisor may have become superseded, or may serve again. */
const SUPERSESSION_FACTS: ReadonlySet<string> = new Set([
  "superseded",
  "upgrade_taken_over",
  "successor_vanished",
  "epoch_spawned",
]);

/**
 * Runs the supervisor and resolves to its exit code. The code is 2 if a directory or ready marker is unusable.
 *
 * @param chosen The base ID that epochd selected, if any.
 */
export async function runSupervisor(loaded: ValidConfig, chosen?: ChosenBaseId): Promise<number> {
  const { config } = loaded;
  const logFile = config.log.file === undefined ? undefined : new LogFile(config.log.file, findLogPathOwnerProblem);
  const logFileProblem = logFile?.open();
  const stderr = openLog(toLogOptions({ ...config.log, file: undefined }));
  const log = addEventListenersToLog(
    logFile === undefined || logFileProblem !== undefined
      ? stderr
      : mirrorFailuresToStderr(openLog({ ...toLogOptions(config.log), write: logFile.write }), stderr),
  );
  if (logFileProblem !== undefined) {
    log.supervisor({ kind: "start_refused", problem: `log file ${config.log.file}: ${logFileProblem}` });
    await log.flush(FLUSH_TIMEOUT_MS);
    return 2;
  }
  const names = Object.keys(config.services);
  log.supervisor({ kind: "supervisor_started", version, runtime, pid: Deno.pid, services: names });
  if (config.configPath !== undefined) {
    log.supervisor({ kind: "config_loaded", path: config.configPath, services: names });
  }
  if (chosen !== undefined) log.supervisor({ kind: "base_id_chosen", ...chosen });
  const code = await superviseServices(loaded, log, () => logFile?.reopen());
  log.supervisor({ kind: "supervisor_exited", exitCode: code });
  await log.flush(FLUSH_TIMEOUT_MS);
  return code;
}

/** A log that also passes each supervisor event to the registered listeners. */
interface ObservableLog extends Log {
  readonly listeners: Set<(fact: SupervisorFact) => void>;
}

function addEventListenersToLog(log: Log): ObservableLog {
  const listeners: ObservableLog["listeners"] = new Set();
  return {
    ...log,
    listeners,
    supervisor(fact) {
      log.supervisor(fact);
      for (const listener of listeners) listener(fact);
    },
  };
}

function toLogOptions({ file, format, level }: LogConfig) {
  const noColour = Deno.env.get("NO_COLOR") !== undefined;
  return { ...resolveLineOptions(format, file === undefined && Deno.stderr.isTerminal(), noColour), level };
}

async function superviseServices(loaded: ValidConfig, log: ObservableLog, reopenLog: () => void): Promise<number> {
  const { config } = loaded;
  // The first service's state directory also holds the state of the supervisor.
  const { stateDir } = Object.values(config.services)[0]!;
  const bug = (where: string, error: unknown) => {
    const what = error instanceof Error ? error.stack ?? error.message : String(error);
    log.supervisor({ kind: "bug", problem: `${where}: ${what}` });
  };
  const succeeds = findRunningPredecessor() !== undefined;
  const supervisor = new Supervisor({
    version,
    pid: Deno.pid,
    clock: new SystemClock(),
    observers: [(record) => log.fact(record)],
    onBug: bug,
    isUpgradeSuccessor: succeeds,
  });
  const runningServices = new Services(
    supervisor,
    log,
    {
      instance: crypto.randomUUID(),
      pod: Deno.env.get("POD_NAME") ?? Deno.hostname(),
      bootId: await readBootId() ?? "unknown",
      version,
    },
    stateDir,
    succeeds,
  );
  const apiSocketProblem = config.apiOptional ? undefined : checkSocketCanBeCreated(config.apiSocket);
  if (apiSocketProblem !== undefined) {
    const problem = `API socket ${config.apiSocket}: ${apiSocketProblem}; --api-optional starts without the API`;
    log.supervisor({ kind: "start_refused", problem });
    return 2;
  }
  for (const [name, service] of Object.entries(config.services)) {
    const problem = await runningServices.createServiceWithoutStarting(name, service);
    if (problem === undefined) continue;
    log.supervisor({ kind: "start_refused", problem });
    return 2;
  }
  const journal: JournalStore = {
    read: () => revisions.journal.read(),
    update: (change) => revisions.journal.update(change),
  };
  supervisor.subscribe((record) => recordCrash(journal, record));
  supervisor.subscribe(({ fact }) => fact.kind === "epoch_exited" && releaseFreeMemory());
  const observatory = new Telemetry({
    control: supervisor,
    pid: Deno.pid,
    droppedLogLines: () => log.countDroppedLines(),
    relayFailures: (name) => runningServices.countRelayFailures(name),
    connectionCount: (name) => runningServices.connectionCount(name),
    envoyMetrics: (name, request) => runningServices.scrapeEnvoyMetrics(name, request),
    saveHandoff: (handoff) => void recordHandoff(journal, handoff),
  });
  const configuration: Configuration = new Configuration({
    loaded,
    runningServices,
    journal,
    onApplied: (change) => revisions.onSettingsChanged(change),
    log: (fact) => log.supervisor(fact),
    applyLogConfig: (next) => log.configure(toLogOptions(next)),
    applyApiConfig: (next): void => supersession.api?.updateClientCertificateRoles(next),
    isStopping: () => supervisor.status().stopping,
  }, serializeConfig(loaded.fields));
  const { revisions, rollback } = connectRollback(runningServices, configuration, observatory);
  const upgrade = createSelfUpgradeController(
    supervisor,
    runningServices,
    configuration,
    (fact) => log.supervisor(fact),
  );
  log.listeners.add((fact) => isStreamed(fact) && supervisor.publish(fact));
  const isMain = () => !upgrade.isHandedOver && !isAwaitingHandover(config.apiSocket);
  const manager = connectToSystemd(supervisor, () => upgrade.status, (fact) => log.supervisor(fact), isMain);
  if (manager !== undefined) {
    supervisor.subscribe(manager.observe);
    log.listeners.add((fact) => manager.onSupervisorFact(fact));
  }
  // The supervisors that upgrades have replaced may still be draining, and systemd signals only the main process.
  let arePredecessorsStopping = false;
  const stopPredecessors = () => {
    if (!isMain()) return;
    arePredecessorsStopping = true;
    signalPredecessors("SIGTERM");
  };
  const reopenAllLogs = () => {
    reopenLog();
    if (isMain()) signalPredecessors("SIGUSR1");
  };
  const stop = (source: string) => {
    stopPredecessors();
    upgrade.forwardStopToNewSupervisor();
    supervisor.stop(source);
  };
  const reload = () => {
    if (config.configPath === undefined || supervisor.isSuperseded) return supervisor.hotRestartAll();
    configuration.rereadFileAndRestartAllServices({ who: "SIGHUP", source: "signal" }).catch((error) =>
      bug("reload on SIGHUP", error)
    );
  };
  // Install the handlers before the first epoch, or an early signal would kill epochd and Envoy. Never remove them, or
  // a late signal would change the exit code.
  installSignalHandlers(createSignalHandlers(supervisor, reload, stop, log, reopenAllLogs));
  const apiTakeover = waitUntilAllLiveIfBaseIdShared(supervisor, config);
  const { configPath } = config;
  const supersession = new Supersession({
    supervisor,
    upgrade,
    serviceWatches: runningServices,
    startApi: () =>
      serveApi({
        path: configuration.running.config.apiSocket,
        control: supervisor,
        configuration,
        telemetry: observatory,
        binaries: runningServices.binaries,
        revisions,
        rollback,
        flushJournal: async () => void await Promise.all([runningServices.flush(), revisions.list()]),
        upgrade,
        log,
        takeover: apiTakeover,
      }),
    watchConfig: () =>
      configPath === undefined || !loaded.watchesFile
        ? () => {}
        : watchAndReloadConfigFile(configPath, configuration, (fact) => log.supervisor(fact), bug),
  });
  const listServiceConfigs = () => Object.values(configuration.running.config.services);
  const onFact = ({ kind }: { readonly kind: string }) => {
    if (SUPERSESSION_FACTS.has(kind)) supersession.update().catch((error) => bug(`handling ${kind}`, error));
  };
  supervisor.subscribe(({ fact }) => onFact(fact));
  log.listeners.add(onFact);
  const ended = supervisor.run();
  runningServices.startWatches();
  let hasStopped = false;
  const deferredStartup = waitForFirstSpawn(supervisor, ended).then(async () => {
    if (hasStopped) return;
    await supersession.start();
  });
  try {
    const code = await ended;
    await upgrade.handOverOrTerminateSuccessor(supervisor.isFullyTakenOver);
    // Envoy was asked to quit. After a failure, by contrast, an old supervisor serves again.
    if (code === 0 && !arePredecessorsStopping && !supervisor.isSuperseded) stopPredecessors();
    const drainTimeMs = Math.max(0, ...listServiceConfigs().map(({ drainTimeMs }) => drainTimeMs));
    if (arePredecessorsStopping) await waitForPredecessorsToExit(drainTimeMs + PREDECESSOR_EXIT_MARGIN_MS);
    return code;
  } finally {
    hasStopped = true;
    observatory.close();
    const last = [
      supersession.close(),
      deferredStartup,
      runningServices.releaseWatchesAndReadyMarkers(),
      revisions.list(),
    ];
    await Promise.race([Promise.all(last), new Promise((resolve) => setTimeout(resolve, FLUSH_TIMEOUT_MS))]);
  }
}

/**
 * Resolves once an Envoy is spawned, this container starts waiting as the pod's spare (standby), the supervisor stops
 * or `API_WAIT_MS` passes. Non-essential startup work waits for this, so that it does not delay Envoy.
 */
function waitForFirstSpawn(supervisor: Supervisor, supervisorStopped: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const go = () => {
      clearTimeout(timer);
      unsubscribe();
      resolve();
    };
    const timer = setTimeout(go, API_WAIT_MS);
    // Resolve from a timer: this listener runs inside a state transition, which the module imports that follow must not
    // delay.
    const unsubscribe = supervisor.subscribe(({ fact }) => {
      if (fact.kind === "epoch_spawned" || fact.kind === "standby_began") setTimeout(go);
    });
    void supervisorStopped.then(go);
  });
}

/**
 * On a shared base ID, returns a promise that resolves once every initial service is LIVE. Until then, commands must
 * reach the previous supervisor's API. Otherwise returns undefined.
 */
function waitUntilAllLiveIfBaseIdShared(supervisor: Supervisor, { services }: RunConfig): Promise<void> | undefined {
  // Do not wait in a pod with two epochd containers: the standby one needs its API immediately, to receive the request
  // to take over.
  if (!Object.values(services).some(({ crossPod, slot }) => crossPod && slot === undefined)) return undefined;
  const awaited = new Set(Object.keys(services));
  return new Promise((resolve) => {
    const unsubscribe = supervisor.subscribe(({ service, fact }) => {
      if (fact.kind !== "epoch_live") return;
      awaited.delete(service);
      if (awaited.size > 0) return;
      unsubscribe();
      resolve();
    });
  });
}

function createSignalHandlers(
  supervisor: Supervisor,
  reload: () => void,
  stop: (source: string) => void,
  log: Log,
  reopenLog: () => void,
) {
  const createHandler = (signal: string, act: () => void) => () => {
    log.supervisor({ kind: "signal_received", signal });
    act();
  };
  return {
    SIGHUP: createHandler("SIGHUP", reload),
    SIGTERM: createHandler("SIGTERM", () => stop("SIGTERM")),
    SIGINT: createHandler("SIGINT", () => stop("SIGINT")),
    SIGUSR1: () => {
      // Reopen the log first, so that the line about the signal is the first in the new file.
      reopenLog();
      createHandler("SIGUSR1", () => supervisor.reopenLogs())();
    },
  };
}

async function serveApi(options: ApiOptions): Promise<RunningApi | undefined> {
  const { path, log } = options;
  try {
    const { startApi } = await import("../api/server.ts");
    return await startApi(options);
  } catch (error) {
    // Keep serving without the API. epochd still reacts to signals and file changes.
    log.supervisor({ kind: "api_failed", path, problem: describeError(error) });
    return undefined;
  }
}
