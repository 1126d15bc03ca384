/**
 * Creates and connects the adapters of one service, according to its configuration.
 *
 * @module
 */

import { join } from "node:path";
import { checkAddressesBindable } from "../adapters/preflight/address_check.ts";
import { getPipedBootstrapDir } from "../adapters/bootstrap/piped_bootstrap.ts";
import { EnvoyAdmin } from "../adapters/envoy/admin.ts";
import { EnvoyVitals } from "../adapters/envoy/vitals.ts";
import { getAddedAdminPath } from "../adapters/bootstrap/admin_address.ts";
import { describeBlockedPathLoss, RestrictedAdminIdentity } from "../adapters/envoy/restricted_admin.ts";
import { queryActiveAndDrainingConnections } from "../adapters/stats/connection_count.ts";
import { CurrentPreflight, type PreflightWithFlags } from "../adapters/preflight/current_preflight.ts";
import { BinaryDigests, fingerprintExecutable } from "../adapters/files/binary_digests.ts";
import { BinaryFinder } from "../adapters/rollback/binary_finder.ts";
import type { EpochFlags } from "../adapters/bootstrap/argv.ts";
import type { EnvoyChecks } from "../adapters/preflight/checks.ts";
import { EnvoyStats } from "../adapters/stats/envoy_stats.ts";
import { readPidScope } from "../adapters/processes/process_identity.ts";
import { EnvoyPreflight } from "../adapters/preflight/preflight.ts";
import { EnvoyProcesses } from "../adapters/processes/child_process.ts";
import { FileBinaryStore, MAX_BINARY_BYTES } from "../adapters/binary_store/binary_store.ts";
import { SharedPodState } from "../adapters/peers/shared_state.ts";
import { FileReadyMarker } from "../adapters/files/ready_marker.ts";
import { LastGoodBinary } from "../adapters/rollback/last_good_binary.ts";
import { LastGoodPlan, type Startup } from "../adapters/rollback/last_good_plan.ts";
import { OrphanCleanup } from "../adapters/processes/orphan_cleanup.ts";
import { SharedMemory } from "../adapters/envoy/shared_memory.ts";
import { Snapshots } from "../adapters/bootstrap/snapshots.ts";
import { ContentWatch } from "../adapters/files/file_watch.ts";
import { relayExecutablePath } from "../install/relay_location.ts";
import { EpochDirectories } from "../adapters/relay/epoch_directories.ts";
import { Relays } from "../adapters/relay/relays.ts";
import type { DrainingStatus } from "../core/status/status.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { ConnectionCount } from "../observe/telemetry_source.ts";
import type { ServicePorts } from "../runtime/service/effect_runner.ts";
import type { Epoch } from "../core/model/epoch.ts";
import type { BinaryReference } from "../core/model/probation.ts";
import type { WatchedFile } from "../core/model/event.ts";
import type { Preflight, WatchedContent } from "../runtime/service/ports.ts";
import { type StaticAddress, toListenerUrl } from "../adapters/bootstrap/static_addresses.ts";
import { AdminSuccessorCheck } from "../adapters/successor/successor_check.ts";
import type { JournalStore } from "../runtime/journal/journal.ts";
import { readRuntimeOverrides } from "../adapters/successor/admin_state.ts";

export interface ServiceAdapters {
  readonly ports: ServicePorts;
  readonly lastGood: LastGoodPlan;
  /** Decides what the first epoch runs, and counts the attempt. */
  loadStartup(): Promise<Startup>;
  readonly marker: FileReadyMarker | undefined;
  /** The binary store. Undefined unless `binary_dir` is set. */
  readonly binaryStore: FileBinaryStore | undefined;
  /** Returns a preflight that checks `executable` instead of the configured binary, with the current settings. */
  preflightForBinary(executable: string): Preflight;
  /**
   * Resolves a binary from the history to the target of a rollback, or to undefined if it cannot be run any more.
   *
   * @param path The path from which it has run (`Plan.binaryPath`).
   */
  findBinary(sha256: string, path: string): Promise<BinaryReference | undefined>;
  /** Counts the connections of the serving Envoy and of the draining ones. */
  countConnections(epoch: Epoch, draining: readonly DrainingStatus[]): Promise<ConnectionCount | undefined>;
  readonly stats: EnvoyStats;
  /**
   * Finishes hashing the binaries that are held open and closes them, so that a deleted binary frees its disk space.
   */
  closeBinaries(): Promise<void>;
  /**
   * Maps the internal ID of an Envoy binary to its SHA-256, for display. Returns the ID unchanged until the hash has
   * been computed.
   */
  shownDigest(digest: string): string;
  /** Returns a file watcher for the bootstrap or the binary, using the current settings. */
  createWatcher(subject: WatchedFile): WatchedContent;
  /** Returns a preflight for a proposed configuration, without applying that configuration. */
  preflightForConfig(config: ServiceConfig): Preflight;
  /** Returns undefined if the snapshot is missing or damaged. */
  readSnapshot(name: string): Promise<Uint8Array | undefined>;
  /** Returns the internal ID of the binary at `path`, or undefined if that is unusable. */
  identifyBinary(path: string): Promise<string | undefined>;
  /** Applies new settings to all later preflights and file watchers. */
  applyConfig(config: ServiceConfig): void;
}

/** How this supervisor identifies itself to other supervisors on the same base ID. */
export interface SupervisorIdentity {
  readonly instance: string;
  readonly pod: string;
  readonly bootId: string;
  readonly version: string;
}

/**
 * Creates the adapters of one service. Starts nothing.
 *
 * @param chosenConcurrency The number of Envoy workers. A hot restart from another supervisor's Envoy keeps that
 * Envoy's number instead.
 * @param checks Shared by all services, so that each binary is checked only once.
 * @param listRevisionBootstraps Returns the digests of the bootstraps in the history, whose snapshots are kept.
 */
export function createServiceAdapters(
  initialConfig: ServiceConfig,
  chosenConcurrency: number,
  self: SupervisorIdentity,
  emit: (fact: SupervisorFact) => void,
  checks: EnvoyChecks,
  journal: JournalStore,
  listRevisionBootstraps: () => Promise<readonly string[]>,
): ServiceAdapters {
  let config = initialConfig;
  // Settings copied from another supervisor's Envoy when hot restarting from it. They override the configured ones.
  let adopted: Parameters<ServicePorts["adopt"]>[0] = {};
  const concurrency = () => adopted.concurrency ?? chosenConcurrency;
  const binaries = new BinaryDigests();
  const segment = new SharedMemory(config.baseId, { stateDir: config.stateDir });
  const directories = new EpochDirectories(config.stateDir, config.baseId);
  const relays = new Relays({
    directories,
    program: relayExecutablePath,
    onFailure: (epoch, problem) => emit({ kind: "relay_failed", baseId: config.baseId, epoch, problem }),
  });
  const orphans = new OrphanCleanup({ baseId: config.baseId, pidScope: readPidScope(self.bootId) ?? self.bootId });
  const terminateOrphans = async () => {
    const pids = await orphans.terminateOrphans();
    if (pids.length > 0) emit({ kind: "orphans_terminated", pids: pids.map(String), baseId: config.baseId });
  };
  // No part of a bootstrap that came through a pipe may reach the state directory, which may be on a disk.
  const bootstrapDir = getPipedBootstrapDir(config.envoyConfig) ?? config.stateDir;
  const snapshots = new Snapshots(bootstrapDir, { isShared: config.crossPod, listRetained: listRevisionBootstraps });
  const slots = config.binaryDir === undefined ? undefined : new FileBinaryStore(config.binaryDir, () => ({
    publicKeys: config.binaryPublicKeys,
    maxBytes: MAX_BINARY_BYTES,
    installed: config.envoyPath,
  }));
  const finder: BinaryFinder = new BinaryFinder({
    binaries,
    store: slots,
    findKept: (digest) => processes.findKeptBinary(digest),
  });
  const copyPath = join(
    config.stateDir,
    config.slot === undefined ? "last_good_envoy" : `last_good_envoy_${config.slot}`,
  );
  // The last bootstrap for which `bootstrap_unparsed` was logged.
  let unparsedDigest: string | undefined;
  const isInherited = ({ of, socket }: StaticAddress) =>
    of === "admin"
      ? relays.adminListeners.mayBeHeldByPredecessor(socket)
      : relays.keptSockets.has(toListenerUrl(socket) ?? "");
  const createGeneration = (settings: ServiceConfig, executable?: string): PreflightWithFlags => {
    const flags = (): EpochFlags => ({
      baseId: settings.baseId,
      concurrency: concurrency(),
      drainTimeMs: settings.drainTimeMs,
      parentShutdownTimeMs: settings.parentShutdownTimeMs,
      userArgs: settings.envoyArgs,
    });
    const preflight = new EnvoyPreflight({
      envoyPath: executable ?? settings.envoyPath,
      executable: slots === undefined || executable !== undefined
        ? undefined
        : () => slots.resolveExecutable(settings.envoyPath),
      findExecutable: (binary) => finder.findExecutable(binary),
      isBinaryStored: (path) => slots?.getStoredDigest(path) !== undefined,
      onSubstituteUnavailable: (path, problem) => emit({ kind: "last_good_unavailable", path, problem }),
      bootstrapPath: settings.envoyConfig,
      flags,
      addedAdminPath: getAddedAdminPath(settings.stateDir, settings.baseId),
      onUnparsed: (digest, problem) => {
        if (digest !== unparsedDigest) emit({ kind: "bootstrap_unparsed", path: settings.envoyConfig, problem });
        unparsedDigest = digest;
      },
      binaries,
      snapshots,
      checks,
      checkFirstStart: async (layout) => {
        // Without the shared memory segment, no orphaned Envoy can be running on this base ID.
        if ((await segment.inspect()).kind !== "absent") await terminateOrphans();
        await directories.waitForLeftoverRelays();
        const obstacle = await segment.checkBaseIdFreeForEpochZero(layout);
        // If the running Envoy belongs to another user, a new pod cannot see its socket files and tries to start epoch
        // 0 instead of hot restarting. Report the user mismatch, not just that the base ID is in use.
        const isJoinMissed = config.crossPod && obstacle?.name === "base_id_held";
        return (isJoinMissed ? await segment.checkSegmentOwnedByThisUser() : undefined) ?? obstacle;
      },
      checkJoin: () => segment.checkSegmentOwnedByThisUser(),
      checkInheritable: (listeners) => relays.keptSockets.checkInheritable(listeners),
      checkHandoff: () => segment.checkSegmentNotDeleted(),
      checkBindable: (addresses, executable) =>
        checkAddressesBindable(addresses.filter((address) => !isInherited(address)), {
          sockets: () => segment.listSockets(),
          executable,
          pids: () => processes.living,
        }),
      fingerprint: settings.crossPod ? fingerprintExecutable : undefined,
    });
    return { preflight, flags };
  };
  const preflight = new CurrentPreflight(createGeneration(config));
  const marker = config.readyMarker === undefined
    ? undefined
    : new FileReadyMarker(config.readyMarker, { isPodLocal: config.crossPod });
  const processes = new EnvoyProcesses({
    getFlags: (plan) => preflight.getValidatedEnvoyFlags(plan),
    hasDigest: (path, digest) => binaries.hasDigest(path, digest),
    copyPath,
    restoreBootstrap: (path) => snapshots.rewriteIfMissingOrModified(path),
    relays,
    environment: orphans.getSupervisorTagEnv(),
    onAdminAddressNotWritten: (problem) => emit({ kind: "admin_address_not_written", baseId: config.baseId, problem }),
  });
  const admin = new EnvoyAdmin({
    trustedUids: () => segment.getAllowedEnvoyUids(),
    // A timeout never affects readiness. It is short so that a blocked main thread delays neither a stop nor a status.
    timeoutMs: 1_000,
    restricted: new RestrictedAdminIdentity(segment),
    onPathBlocked: (path) =>
      emit({ kind: "admin_path_blocked", baseId: config.baseId, path, loss: describeBlockedPathLoss(path) }),
    pids: () => processes.living,
  });
  const stats = new EnvoyStats(admin, () => config, (pid) => relays.getMergedCounters(pid));
  const { gateBootstrap } = config;
  const snapshotFleetBootstrap = gateBootstrap === undefined ? undefined : () => snapshots.saveFromFile(gateBootstrap);
  const lastGood = new LastGoodPlan(
    journal,
    new LastGoodBinary({ copyPath, binaries, finder, emit }),
    config.slot,
  );
  const loadStartup = async () => {
    // Otherwise a join would mistake an orphan for the Envoy of a peer.
    if (config.crossPod) await terminateOrphans();
    // If the base ID is in use, this start will be refused, and the state directory may belong to the running supervisor.
    const isCounted = config.crossPod || await segment.listSockets().then(({ length }) => length === 0, () => true);
    const gate = config.gateApproved === undefined
      ? undefined
      : { snapshotFleetBootstrap, hasSlots: config.slot !== undefined };
    const { envoyConfig: bootstrapPath, envoyPath } = config;
    return await lastGood.loadAtStartup({ bootstrapPath, envoyPath, gate, isCounted });
  };
  const pods = config.crossPod
    ? new SharedPodState({
      stateDir: config.stateDir,
      baseId: config.baseId,
      admin,
      listEpochs: (reportedEpoch) => relays.listEpochs(reportedEpoch),
      self: () => ({
        ...self,
        concurrency: concurrency(),
        baseId: config.baseId,
        drainTimeMs: config.drainTimeMs,
        uid: Deno.uid() ?? -1,
      }),
    })
    : undefined;
  const adopt: ServicePorts["adopt"] = (taken) => {
    adopted = taken;
    const { concurrency: given = chosenConcurrency } = taken;
    if (given !== chosenConcurrency) {
      emit({ kind: "concurrency_chosen", concurrency: given, why: explainInheritedConcurrency(chosenConcurrency) });
    }
  };
  return {
    ports: {
      processes,
      admin,
      stats,
      vitals: new EnvoyVitals(admin),
      preflight,
      segment,
      draining: relays,
      handoffs: relays,
      successorCheck: new AdminSuccessorCheck(admin),
      marker,
      lastGood,
      pods,
      adopt,
    },
    marker,
    lastGood,
    loadStartup,
    binaryStore: slots,
    preflightForBinary: (executable) => createGeneration(config, executable).preflight,
    findBinary: (sha256, path) => finder.findBySha256(sha256, path),
    async countConnections(epoch, draining) {
      const [counts, overrides] = await Promise.all([
        queryActiveAndDrainingConnections(stats, epoch, draining),
        readRuntimeOverrides(admin, epoch, epoch.plan.adminLayer),
      ]);
      return counts && { ...counts, ...(overrides?.size && { runtimeOverrides: [...overrides.keys()] }) };
    },
    stats,
    closeBinaries: () => binaries.hashPendingBinaries(),
    shownDigest: (digest) => binaries.getSha256IfHashed(digest),
    createWatcher: (subject) =>
      new ContentWatch({
        binaries: subject === "binary" ? binaries : undefined,
        fallback: subject === "binary" && slots !== undefined ? config.envoyPath : undefined,
      }),
    preflightForConfig: (requested) => createGeneration(requested).preflight,
    readSnapshot: async (name) => (await snapshots.read(name))?.bytes,
    identifyBinary: async (path) => {
      const binary = await binaries.checkExecutableAndGetDigest(path);
      return binary.kind === "usable" ? binary.digest : undefined;
    },
    applyConfig(next) {
      config = next;
      preflight.applyConfig(createGeneration(next));
    },
  };
}

function explainInheritedConcurrency(requested: number): string {
  return `adopted from the joined epoch instead of the configured ${requested}: only a start without a predecessor can change it`;
}
