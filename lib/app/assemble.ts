// Owns: which adapters a service gets, from its configuration. Must not: start anything, or hold state.

import { dirname } from "node:path";
import { checkAddresses } from "../adapters/envoy/address_check.ts";
import { EnvoyAdmin } from "../adapters/envoy/admin.ts";
import { countConnections, readHeld } from "../adapters/envoy/connection_count.ts";
import { CurrentPreflight, type Generation } from "../adapters/envoy/current_preflight.ts";
import { AdmittedFile } from "../adapters/gate/admitted_file.ts";
import { FleetLock } from "../adapters/gate/fleet_lock.ts";
import { type GateBackend, RecordedGate } from "../adapters/gate/recorded_gate.ts";
import { BinaryDigests } from "../adapters/files/binary_digests.ts";
import type { EpochFlags } from "../adapters/envoy/argv.ts";
import type { EnvoyChecks } from "../adapters/envoy/checks.ts";
import { EnvoyMetrics } from "../adapters/metrics/envoy_metrics.ts";
import { IdleWitness } from "../adapters/metrics/idle_witness.ts";
import { StaleCount } from "../adapters/metrics/stale_count.ts";
import { SumsFile } from "../adapters/metrics/sums_file.ts";
import { AdminHolder } from "../adapters/sockets/admin_holder.ts";
import { LaunchRecords, placeOf } from "../adapters/processes/launch_records.ts";
import { Launcher, withChildFallback } from "../adapters/processes/launched_process.ts";
import { EnvoyPreflight } from "../adapters/envoy/preflight.ts";
import { fingerprint } from "../adapters/files/fingerprint.ts";
import { EnvoyProcesses } from "../adapters/processes/child_process.ts";
import { BinarySlots, MAX_BINARY_BYTES } from "../adapters/binary_store/slots.ts";
import { SharedPodState } from "../adapters/peers/shared_state.ts";
import { readHotRestartSockets, socketPathIn } from "../adapters/envoy/hot_restart_sockets.ts";
import { distrust, thisTrust } from "../adapters/files/trusted_path.ts";
import { FileReadyMarker } from "../adapters/files/ready_marker.ts";
import { RefusedFile } from "../adapters/files/refused_file.ts";
import { OrphanCleanup } from "../adapters/processes/orphan_cleanup.ts";
import { NativeStandIns } from "../adapters/processes/stand_in_process.ts";
import { LastMessages } from "../adapters/reasons/last_messages.ts";
import { SharedMemory } from "../adapters/envoy/shared_memory.ts";
import { SocketNames } from "../adapters/envoy/socket_names.ts";
import { Snapshots } from "../adapters/envoy/snapshots.ts";
import { ContentWatch } from "../adapters/files/file_watch.ts";
import { preloadEnv, writeLibrary } from "../native/preload/preload.ts";
import { launcherPath } from "../native/launch/launcher.ts";
import { standInProgram } from "../native/stand_in/location.ts";
import { hotRestartSockets, type ServiceConfig } from "../config/fields/service_config.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { ConnectionCount } from "../observe/observed.ts";
import type { ServicePorts } from "../runtime/service/perform.ts";
import type { Epoch } from "../core/model/epoch.ts";
import type { WatchedFile } from "../core/model/event.ts";
import type { Preflight, WatchedContent } from "../runtime/service/ports.ts";

export interface Assembled {
  readonly ports: ServicePorts;
  /** Absent where the fleet has none. */
  readonly gate: RecordedGate | undefined;
  readonly refused: RefusedFile;
  readonly marker: FileReadyMarker | undefined;
  /** Absent without `binary_dir`. */
  readonly slots: BinarySlots | undefined;
  /** Whether an Envoy has hot restart sockets on the base id; false if that cannot be read. */
  isBaseIdInUse(): Promise<boolean>;
  /** A preflight by the settings of now, of this executable instead of theirs. */
  preflightOf(executable: string): Preflight;
  /** Of an epoch that serves, and of the one that it drains. `hasParent`: it has not told its parent, or a stand-in, to terminate yet. */
  countConnections(epoch: Epoch, hasParent: boolean): Promise<ConnectionCount | undefined>;
  readonly staleCount: StaleCount;
  readonly envoyMetrics: EnvoyMetrics;
  /** Of the epoch that serves, which will drain if all goes well. */
  handoffBegins(epoch: Epoch): void;
  /** Closes the executables that are held open, so that a removed one takes no room. */
  letGo(): Promise<void>;
  /** The sha256 of an executable by the name that plans have for it, once it is known. */
  shownDigest(digest: string): string;
  /** A watch by the settings of now. */
  watchOf(subject: WatchedFile): WatchedContent;
  /** A preflight by settings that are only asked about. */
  preflightBy(config: ServiceConfig): Preflight;
  /** From the next preflight and the next watch on. */
  use(config: ServiceConfig): void;
}

/** What this supervisor is to others on the same base id. */
export interface Self {
  readonly instance: string;
  readonly pod: string;
  /** Who holds a place in the fleet. */
  readonly node: string;
  readonly bootId: string;
  readonly version: string;
}

/** `chosenConcurrency`: where no other pod's epoch says another. `checks`: of all services, an executable is asked once. */
export function assemble(
  first: ServiceConfig,
  chosenConcurrency: number,
  self: Self,
  tell: (fact: SupervisorFact) => void,
  checks: EnvoyChecks,
): Assembled {
  let config = first;
  // Those of another pod's epoch that was joined win.
  let adopted: Parameters<ServicePorts["adopt"]>[0] = {};
  const concurrency = () => adopted.concurrency ?? chosenConcurrency;
  const parentShutdownTimeMs = (by: ServiceConfig) =>
    Math.min(by.parentShutdownTimeMs, adopted.parentShutdownTimeMs ?? Infinity);
  const binaries = new BinaryDigests();
  const socketPath = socketPathIn(config.stateDir);
  const segment = new SharedMemory(config.baseId, { socketPath });
  const sockets = new SocketNames({
    baseId: config.baseId,
    stateDir: config.stateDir,
    kind: hotRestartSockets(config),
    isShared: config.crossPod,
  });
  const orphans = new OrphanCleanup({ baseId: config.baseId, place: placeOf(self.bootId) ?? self.bootId });
  const snapshots = new Snapshots(config.stateDir, { isShared: config.crossPod });
  const slots = config.binaryDir === undefined ? undefined : new BinarySlots(config.binaryDir, () => ({
    publicKeys: config.binaryPublicKeys,
    maxBytes: MAX_BINARY_BYTES,
    installed: config.envoyPath,
  }));
  const generation = (by: ServiceConfig, executable?: string): Generation => {
    const flags = (): EpochFlags => ({
      baseId: by.baseId,
      concurrency: concurrency(),
      drainTimeMs: by.drainTimeMs,
      parentShutdownTimeMs: parentShutdownTimeMs(by),
      userArgs: by.envoyArgs,
    });
    const preflight = new EnvoyPreflight({
      envoyPath: executable ?? by.envoyPath,
      ...(slots === undefined || executable !== undefined ? {} : { executable: () => slots.executable(by.envoyPath) }),
      bootstrapPath: by.envoyConfig,
      flags,
      ...(by.adminAddress === undefined ? {} : { adminAddress: by.adminAddress }),
      binaries,
      snapshots,
      checks,
      obstacle: async (layout) => {
        // None has an Envoy of this base id without its segment.
        const ended = (await segment.look()).kind === "absent" ? [] : await orphans.end();
        if (ended.length > 0) tell({ kind: "orphans_ended", pids: ended.map(String), baseId: config.baseId });
        const obstacle = await segment.startObstacle(layout);
        // Another user's socket files are out of reach, so a pod that should join tries a cold start. Name the cause.
        const isJoinMissed = config.crossPod && obstacle?.name === "base_id_held";
        return (isJoinMissed ? await segment.joinObstacle() : undefined) ?? obstacle;
      },
      joinObstacle: () => segment.joinObstacle(),
      handoffObstacle: () => segment.handoffObstacle(),
      addressObstacle: (addresses, executable) =>
        checkAddresses(addresses, { sockets: () => segment.sockets(), executable, pids: () => processes.living }),
      ...(by.crossPod ? { fingerprint } : {}),
    });
    return { preflight, flags };
  };
  /** Asked at each spawn: what lies there is loaded into Envoy. */
  const preloadLibrary = () => {
    const paths = [...(config.readyMarker === undefined ? [] : [config.readyMarker]), Deno.execPath()];
    const directories = [config.stateDir, ...paths.map(dirname)];
    return writeLibrary(directories.values().filter((directory) => distrust(directory, thisTrust()) === undefined));
  };
  const preflight = new CurrentPreflight(generation(config));
  const marker = config.readyMarker === undefined
    ? undefined
    : new FileReadyMarker(config.readyMarker, { isPodLocal: config.crossPod });
  const launches = config.onSupervisorDeath === "serve"
    ? launchRecords(config.stateDir, self.bootId, segment)
    : undefined;
  const lastMessages = new LastMessages(config.stateDir, (plan) => preflight.flagsOf(plan));
  const holder = new AdminHolder({ uids: () => segment.chainUids() });
  const envoyMetrics = new EnvoyMetrics({
    holder,
    file: new SumsFile(config.stateDir),
    problem: (problem) => tell({ kind: "envoy_counters_failed", baseId: config.baseId, problem }),
  });
  const idle = new IdleWitness(holder);
  const staleCount = new StaleCount(holder);
  const starter = launches && withChildFallback(
    new Launcher(launcherPath(), launches),
    (epoch, problem) => tell({ kind: "launch_record_failed", baseId: config.baseId, epoch, problem }),
  );
  const processes = new EnvoyProcesses({
    flagsOf: (plan) => preflight.flagsOf(plan),
    isStill: (path, digest) => binaries.isStill(path, digest),
    restore: (path) => snapshots.restore(path),
    sockets,
    ...(starter === undefined ? {} : { starter }),
    environment: (epoch) => ({
      ...(launches === undefined ? orphans.environment() : {}),
      ...preloadEnv(preloadLibrary(), {
        lastMessage: lastMessages.begin(epoch),
        // Where it shares its base id, the death of this supervisor must not be that of another one's Envoy.
        followsSupervisor: config.crossPod && launches === undefined,
      }),
    }),
    lastMessage: (epoch, plan) => lastMessages.take(epoch, plan),
  });
  const admin = new EnvoyAdmin({
    holder,
    // Questions follow each other, and the first silence wakes a predecessor that is stopped, before its successor counts as hung.
    timeoutMs: 1_000,
    pids: () => processes.living,
  });
  const gateBackend = backendOf(config, self, () => config.envoyConfig);
  const { gateBootstrap } = config;
  const takeFleets = gateBootstrap === undefined ? undefined : () => snapshots.takeFile(gateBootstrap);
  const gate = gateBackend && new RecordedGate(config.stateDir, gateBackend, takeFleets);
  const refused = new RefusedFile(config.stateDir);
  const standIns = new NativeStandIns(
    config.baseId,
    standInProgram,
    (epoch) => sockets.successorPath(epoch),
    () => config.onSupervisorDeath === "serve",
  );
  const pods = config.crossPod
    ? new SharedPodState({
      stateDir: config.stateDir,
      baseId: config.baseId,
      admin,
      sockets: (baseId) => readHotRestartSockets(baseId, { path: socketPath }),
      ...(launches === undefined ? {} : { launches }),
      self: () => ({
        ...self,
        concurrency: concurrency(),
        baseId: config.baseId,
        drainTimeMs: config.drainTimeMs,
        parentShutdownTimeMs: parentShutdownTimeMs(config),
        gracePeriodMs: config.gracePeriodMs,
        uid: Deno.uid() ?? -1,
      }),
    })
    : undefined;
  const adopt: ServicePorts["adopt"] = (taken) => {
    adopted = taken;
    const { concurrency: given = chosenConcurrency } = taken;
    if (given !== chosenConcurrency) {
      tell({ kind: "concurrency_chosen", concurrency: given, why: whyAdopted(chosenConcurrency) });
    }
  };
  return {
    ports: {
      processes,
      admin,
      preflight,
      segment,
      standIns,
      heldBy: (predecessor, successor, isDeaf) => readHeld(admin, predecessor, successor, isDeaf, idle, staleCount),
      marker,
      gate,
      refused,
      pods,
      adopt,
    },
    marker,
    gate,
    refused,
    slots,
    isBaseIdInUse: () => segment.sockets().then(({ length }) => length > 0, () => false),
    preflightOf: (executable) => generation(config, executable).preflight,
    countConnections: async ({ number, plan, pid }, hasParent) => {
      const stale = hasParent ? await staleCount.of((parent) => parent.number === number - 1) : 0;
      return await countConnections(admin, plan.admin, pid, stale);
    },
    staleCount,
    envoyMetrics,
    handoffBegins: (epoch) => {
      // Without it the successor's next flush tells.
      if (config.drain === "until_empty") idle.watch(epoch).catch(() => {});
    },
    letGo: () => binaries.settle(),
    shownDigest: (digest) => binaries.sha256Of(digest),
    watchOf: (subject) =>
      new ContentWatch({
        ...(subject === "binary" ? { binaries } : {}),
        ...(subject === "binary" && slots !== undefined ? { fallback: config.envoyPath } : {}),
      }),
    preflightBy: (asked) => generation(asked).preflight,
    use(next) {
      config = next;
      preflight.use(generation(next));
    },
  };
}

function backendOf(
  { gateUrl: url, gateGroup: group, gateId, gateApproved }: ServiceConfig,
  { node }: Self,
  bootstrapPath: () => string,
): GateBackend | undefined {
  if (url !== undefined) return new FleetLock({ url, group, id: gateId ?? node });
  return gateApproved === undefined ? undefined : new AdmittedFile(gateApproved, bootstrapPath);
}

function launchRecords(stateDir: string, bootId: string, segment: SharedMemory): LaunchRecords {
  const initializing = async () => {
    const look = await segment.look();
    return look.kind === "present" && look.initializing === true;
  };
  return new LaunchRecords({ stateDir, place: placeOf(bootId) ?? bootId, initializing });
}

function whyAdopted(asked: number): string {
  return `as the epoch that is joined has it, not ${asked}: only a start without a predecessor can change it`;
}
