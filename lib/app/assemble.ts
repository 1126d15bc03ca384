/**
 * Creates and connects the adapters of one service, according to its configuration.
 *
 * @module
 */

import { checkAddressesBindable } from "../adapters/preflight/address_check.ts";
import { EnvoyAdmin } from "../adapters/envoy/admin.ts";
import { describeHealthCheckPauses } from "../adapters/bootstrap/health_checks.ts";
import {
  isSocketFileAddress,
  queryListenerAddresses,
  toListenerAddress,
} from "../adapters/envoy/listener_addresses.ts";
import { findMissingAddresses, findMissingPermissions } from "../adapters/preflight/cold_start.ts";
import type { BootstrapSummary } from "../adapters/preflight/bootstrap.ts";
import { checkSocketPathsUnchanged } from "../adapters/preflight/socket_paths.ts";
import { EnvoyVitals } from "../adapters/envoy/vitals.ts";
import { getAddedAdminPath } from "../adapters/bootstrap/admin_address.ts";
import { describeBlockedPathLoss, RestrictedAdminIdentity } from "../adapters/envoy/restricted_admin.ts";
import { queryActiveAndDrainingConnections } from "../adapters/stats/connection_count.ts";
import { fingerprintExecutable } from "../adapters/files/binary_digests.ts";
import { buildEpochFlags, type EpochFlags } from "../adapters/bootstrap/argv.ts";
import type { EnvoyChecks } from "../adapters/preflight/checks.ts";
import { EnvoyStats } from "../adapters/stats/envoy_stats.ts";
import { readPidScope } from "../adapters/processes/process_identity.ts";
import { EnvoyPreflight, type EnvoyPreflightOptions } from "../adapters/preflight/preflight.ts";
import { EnvoyProcesses } from "../adapters/processes/child_process.ts";
import { SharedPodState } from "../adapters/peers/shared_state.ts";
import { FileReadyMarker } from "../adapters/files/ready_marker.ts";
import { OrphanCleanup } from "../adapters/processes/orphan_cleanup.ts";
import { SharedMemory } from "../adapters/envoy/shared_memory.ts";
import { relayExecutablePath } from "../install/relay_location.ts";
import { EpochDirectories } from "../adapters/relay/epoch_directories.ts";
import { Relays } from "../adapters/relay/relays.ts";
import type { DrainingStatus } from "../core/status/status.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { ConnectionCount } from "../observe/telemetry_source.ts";
import type { ServicePorts } from "../runtime/service/effect_runner.ts";
import type { Epoch } from "../core/model/epoch.ts";
import { type StaticAddress, toListenerUrl } from "../adapters/bootstrap/static_addresses.ts";
import { AdminSuccessorCheck } from "../adapters/successor/successor_check.ts";
import { readRuntimeOverrides } from "../adapters/successor/admin_state.ts";
import type { Content, Inputs, WatchedFile } from "../core/model/inputs.ts";
import { JournalPlans } from "../adapters/rollback/saved_plans.ts";
import type { Refusal } from "../core/model/refusal.ts";
import type { SavedPlans } from "../core/model/desired.ts";
import { ServiceContents, type ServiceContentsOptions } from "../adapters/rollback/contents.ts";
import { isInPod } from "../config/core_settings.ts";

/** How this supervisor identifies itself to other supervisors on the same base ID. */
export interface SupervisorIdentity {
  readonly instance: string;
  readonly pod: string;
  readonly bootId: string;
  readonly version: string;
}

/** What a service's adapters share with the rest of the supervisor. */
export interface AssemblyOptions
  extends Pick<ServiceContentsOptions, "service" | "listInUse" | "journal" | "history" | "emit"> {
  /** The number of Envoy workers. A hot restart from another supervisor's Envoy keeps that Envoy's number instead. */
  readonly concurrency: number;
  readonly self: SupervisorIdentity;
  /** Shared by all services, so that each binary is checked only once. */
  readonly checks: EnvoyChecks;
  readonly getServingEpoch: () => Epoch | undefined;
  readonly watchFiles: EnvoyPreflightOptions["watchFiles"];
}

/** The adapters of one service. Creating them starts nothing. */
export class ServiceAdapters {
  readonly ports: ServicePorts & { readonly preflight: EnvoyPreflight };
  readonly contents: ServiceContents;
  readonly plans: JournalPlans;
  readonly stats: EnvoyStats;
  readonly marker: FileReadyMarker | undefined;
  readonly #segment: SharedMemory;
  readonly #directories: EpochDirectories;
  readonly #orphans: OrphanCleanup;
  readonly #relays: Relays;
  readonly #processes: EnvoyProcesses;
  readonly #admin: EnvoyAdmin;
  #concurrency: number;

  /** @param config Replace it to apply new settings to all later preflights and reads. */
  constructor(public config: ServiceConfig, private readonly options: AssemblyOptions) {
    const { baseId, stateDir, readyMarker, crossPod } = config;
    const { self: { bootId }, service, journal, emit } = options;
    const getConfig = () => this.config;
    this.#concurrency = options.concurrency;
    this.#segment = new SharedMemory(baseId, { stateDir });
    this.#directories = new EpochDirectories(stateDir, baseId);
    this.#orphans = new OrphanCleanup({ baseId, pidScope: readPidScope(bootId) ?? bootId });
    this.contents = new ServiceContents({ ...options, getConfig, isInPod: isInPod() });
    const { digests, finder, snapshots } = this.contents;
    this.plans = new JournalPlans({ service, journal, digests, finder, snapshots, getConfig, emit });
    this.#relays = this.#createRelays();
    this.#processes = this.#createProcesses();
    this.#admin = this.#createAdmin();
    this.stats = new EnvoyStats(this.#admin, getConfig, (pid) => this.#relays.getMergedCounters(pid));
    this.marker = readyMarker === undefined ? undefined : new FileReadyMarker(readyMarker, { isPodLocal: crossPod });
    this.ports = {
      processes: this.#processes,
      admin: this.#admin,
      stats: this.stats,
      vitals: new EnvoyVitals(this.#admin),
      preflight: this.#createPreflight(),
      segment: this.#segment,
      draining: this.#relays,
      handoffs: this.#relays,
      successorCheck: new AdminSuccessorCheck(this.#admin),
      marker: this.marker,
      contents: this.contents,
      plans: this.plans,
      pods: crossPod ? this.#createPodState() : undefined,
      adopt: ({ concurrency }) => this.#adopt(concurrency),
    };
  }

  /** Reads what the previous supervisor has saved, given the files as they are now. */
  async loadSavedPlans(files: Readonly<Record<WatchedFile, Content>>): Promise<SavedPlans> {
    const { crossPod } = this.config;
    // Otherwise a join would mistake an orphan for the Envoy of a peer.
    if (crossPod) await this.#terminateOrphans();
    // If the base ID is in use, this start will be refused, and the state directory may belong to the running supervisor.
    const isCounted = crossPod || await this.#segment.listSockets().then(({ length }) => length === 0, () => true);
    return await this.plans.load(files, isCounted);
  }

  /** Counts the connections of the serving Envoy and of the draining ones. */
  async countConnections(epoch: Epoch, draining: readonly DrainingStatus[]): Promise<ConnectionCount | undefined> {
    const [counts, overrides] = await Promise.all([
      queryActiveAndDrainingConnections(this.stats, epoch, draining),
      readRuntimeOverrides(this.#admin, epoch, epoch.plan.adminLayer),
    ]);
    return counts && { ...counts, ...(overrides?.size && { runtimeOverrides: [...overrides.keys()] }) };
  }

  /** Logs the sockets that an epoch has inherited, and could not have bound itself. */
  async warnIfColdStartWouldFail({ number: epoch, admin, pid, plan }: Epoch): Promise<void> {
    if (epoch === 0 || pid === undefined) return;
    const { service, emit } = this.options;
    const listeners = plan.sockets?.listeners ?? [];
    const all = plan.hasDynamicListeners && await queryListenerAddresses(this.#admin, { admin, pid });
    const pids = { supervisor: Deno.pid, envoy: pid };
    // The Envoy may have exited. `epochd doctor` reports any other cause.
    const forbidden = await findMissingPermissions(all ?? listeners.map(toListenerAddress), pids).catch(() => []);
    for (const obstacle of [...forbidden, ...findMissingAddresses(listeners)]) {
      emit({ kind: "cold_start_would_fail", service, epoch, ...obstacle });
    }
  }

  #createRelays(): Relays {
    const { config: { baseId }, options: { emit } } = this;
    return new Relays({
      directories: this.#directories,
      program: relayExecutablePath,
      onFailure: (epoch, problem) => emit({ kind: "relay_failed", baseId, epoch, problem }),
    });
  }

  #createProcesses(): EnvoyProcesses {
    const { config: { baseId }, options: { emit }, contents: { finder, snapshots } } = this;
    return new EnvoyProcesses({
      getFlags: (plan) => this.#getFlags(plan),
      findBinary: (plan) => finder.findUnchanged(plan),
      restoreBootstrap: (path) => snapshots.rewriteIfMissingOrModified(path),
      relays: this.#relays,
      environment: this.#orphans.getSupervisorTagEnv(),
      onAdminAddressNotWritten: (problem) => emit({ kind: "admin_address_not_written", baseId, problem }),
    });
  }

  #createAdmin(): EnvoyAdmin {
    const { config: { baseId }, options: { emit } } = this;
    return new EnvoyAdmin({
      trustedUids: () => this.#segment.getAllowedEnvoyUids(),
      // A timeout never affects readiness. It is short so that a blocked main thread delays neither a stop nor a status.
      timeoutMs: 1_000,
      restricted: new RestrictedAdminIdentity(this.#segment),
      onPathBlocked: (path) => emit({ kind: "admin_path_blocked", baseId, path, loss: describeBlockedPathLoss(path) }),
      pids: () => this.#processes.living,
    });
  }

  #createPreflight(): EnvoyPreflight {
    const { config: { stateDir, baseId, crossPod }, options: { emit, checks }, contents: { finder, snapshots } } = this;
    let unparsedDigest: string | undefined;
    const warnedDigests = new Set<string>();
    return new EnvoyPreflight({
      getPaths: () => this.config,
      getFlags: (plan) => this.#getFlags(plan),
      addedAdminPath: getAddedAdminPath(stateDir, baseId),
      onUnparsed: (digest, problem) => {
        if (digest !== unparsedDigest) emit({ kind: "bootstrap_unparsed", path: this.config.envoyConfig, problem });
        unparsedDigest = digest;
      },
      onPassed: ({ bootstrap }, { healthCheckPauses, namedFiles }) => {
        const found = !warnedDigests.has(bootstrap) && describeHealthCheckPauses(healthCheckPauses, namedFiles);
        if (!found) return;
        warnedDigests.add(bootstrap);
        emit({ kind: "health_checks_pause", service: this.options.service, ...found });
      },
      watchFiles: this.options.watchFiles,
      finder,
      snapshots,
      checks,
      checkFirstStart: (readLayout) => this.#checkFirstStart(readLayout),
      checkJoin: () => this.#segment.checkSegmentOwnedByThisUser(),
      checkInheritable: (bootstrap) => this.#checkInheritable(bootstrap),
      checkHandoff: () => this.#segment.checkSegmentNotDeleted(),
      checkBindable: (addresses, executable) => this.#checkBindable(addresses, executable),
      fingerprint: crossPod ? fingerprintExecutable : undefined,
    });
  }

  #createPodState(): SharedPodState {
    const { stateDir, baseId } = this.config;
    return new SharedPodState({
      stateDir,
      baseId,
      admin: this.#admin,
      listEpochs: (reportedEpoch) => this.#relays.listEpochs(reportedEpoch),
      self: () => ({
        ...this.options.self,
        concurrency: this.#concurrency,
        baseId,
        drainTimeMs: this.config.drainTimeMs,
        uid: Deno.uid() ?? -1,
      }),
    });
  }

  #getFlags(plan: Inputs): EpochFlags {
    return buildEpochFlags(plan, { baseId: this.config.baseId, concurrency: this.#concurrency });
  }

  #adopt(concurrency = this.options.concurrency): void {
    const { concurrency: configured, emit } = this.options;
    this.#concurrency = concurrency;
    if (concurrency === configured) return;
    const why = `adopted from the joined epoch instead of the configured ${configured}: ` +
      "only a start without a predecessor can change it";
    emit({ kind: "concurrency_chosen", concurrency, why });
  }

  async #terminateOrphans(): Promise<void> {
    const pids = (await this.#orphans.terminateOrphans()).map(String);
    if (pids.length > 0) this.options.emit({ kind: "orphans_terminated", pids, baseId: this.config.baseId });
  }

  async #checkFirstStart(readLayout: () => Promise<string | undefined>): Promise<Refusal | undefined> {
    const segment = this.#segment;
    // Without the shared memory segment, no orphaned Envoy can be running on this base ID.
    if ((await segment.inspect()).kind !== "absent") await this.#terminateOrphans();
    await this.#directories.waitForLeftoverRelays();
    const obstacle = await segment.checkBaseIdFreeForEpochZero(readLayout);
    // If the running Envoy belongs to another user, a new pod cannot see its socket files and tries to start epoch 0
    // instead of hot restarting. Report the user mismatch, not just that the base ID is in use.
    const isJoinMissed = this.config.crossPod && obstacle?.name === "base_id_held";
    return (isJoinMissed ? await segment.checkSegmentOwnedByThisUser() : undefined) ?? obstacle;
  }

  async #checkInheritable(next: BootstrapSummary): Promise<Refusal | undefined> {
    const { adminListeners, keptSockets } = this.#relays;
    const serving = this.options.getServingEpoch();
    const addresses = serving?.plan.hasDynamicListeners && await queryListenerAddresses(this.#admin, serving);
    const urls = addresses?.filter(isSocketFileAddress).map((path) => `unix://${path}`) ?? [];
    return keptSockets.checkInheritable(next.listeners) ?? adminListeners.checkFilesNotTaken(next.listeners) ??
      checkSocketPathsUnchanged(urls.filter((url) => !keptSockets.has(url)), next);
  }

  #checkBindable(addresses: readonly StaticAddress[], executable: string): Promise<Refusal | undefined> {
    const { adminListeners, keptSockets } = this.#relays;
    const isInherited = ({ of, socket }: StaticAddress) =>
      of === "admin" ? adminListeners.mayBeHeldByPredecessor(socket) : keptSockets.has(toListenerUrl(socket) ?? "");
    return checkAddressesBindable(addresses.filter((address) => !isInherited(address)), {
      sockets: () => this.#segment.listSockets(),
      executable,
      pids: () => this.#processes.living,
    });
  }
}
