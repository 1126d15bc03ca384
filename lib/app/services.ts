import { watchApprovalFile } from "../adapters/gate/approval_file.ts";
import { buildEmptyScrape, EnvoyMetrics } from "../adapters/stats/envoy_metrics.ts";
import { EnvoyChecks } from "../adapters/preflight/checks.ts";
import { resetsStreamsInDrain, STREAM_RESET_FIX } from "../adapters/envoy/stream_resets.ts";
import { countUsableCpus } from "../adapters/system/cpus.ts";
import { type SlotSelection, watchSlotFile } from "../adapters/peers/slot_file.ts";
import { createHiddenStatsLogger } from "../adapters/stats/hidden_stats_log.ts";
import { prepareStateDir } from "../adapters/files/state_dir.ts";
import { toCoreSettings } from "../config/core_settings.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { Epoch } from "../core/model/epoch.ts";
import type { Refusal } from "../core/model/refusal.ts";
import type { Log } from "../observe/log/log.ts";
import type { ConnectionCount, EnvoyScrape, ScrapeRequest } from "../observe/telemetry_source.ts";
import type { RunningServices } from "../runtime/configuration/running_services.ts";
import type { Service } from "../runtime/service/service.ts";
import type { Supervisor } from "../runtime/supervisor.ts";
import { ServiceAdapters, type SupervisorIdentity } from "./assemble.ts";
import { ServiceBinaries } from "./binary_switches.ts";
import { Watches } from "./watches.ts";
import { JournalFile } from "../adapters/rollback/journal_file.ts";
import type { JournalStore } from "../runtime/journal/journal.ts";
import { decodeFlags, FILE_INPUTS } from "../core/model/inputs.ts";
import type { RequestedChange, RequestOptions } from "../core/model/desired.ts";
import { buildPreflightRequest, listContentInUse, observedInputs, previewPlan } from "../core/desired/plans.ts";
import { initialState } from "../core/model/state.ts";
import { isTransient } from "../core/model/refusal_policy.ts";

interface ServiceEntry {
  config: ServiceConfig;
  readonly service: Service;
  readonly adapters: ServiceAdapters;
  readonly watches: Watches;
  readonly envoyMetrics: EnvoyMetrics;
}

const HASH_AFTER_MS = 1_000;
/** Delay before the check for hidden statistics is repeated, if Envoy did not respond, and the limit of repeats. */
const HIDDEN_STATS_RETRY_MS = 2_000;
const HIDDEN_STATS_RETRIES = 5;
const NO_EPOCH: EnvoyScrape = { kind: "unavailable", problem: "no epoch is serving" };

/** The supervisor's services with their adapters and file watches. Adds, reconfigures and removes them at run time. */
export class Services implements RunningServices {
  readonly #entries = new Map<string, ServiceEntry>();
  readonly #checks = new EnvoyChecks({ cacheSize: 1_024 });
  readonly #relayFailures = new Map<string, number>();
  /** The services whose serving epoch resets streams when it drains, with the drain time that was warned about. */
  readonly #warnedDrainTimes = new Map<string, number>();
  readonly #journals = new Map<string, JournalFile>();
  readonly binaries: ServiceBinaries;

  constructor(
    readonly supervisor: Supervisor,
    readonly log: Log,
    readonly self: SupervisorIdentity,
    /** The state directory whose journal has the history of all services. */
    private readonly stateDir: string,
    readonly succeeds = false,
  ) {
    this.binaries = new ServiceBinaries(this);
  }

  /**
   * Creates a service and its adapters without starting it. Resolves to an error message if a directory or the ready
   * marker is unusable.
   */
  async createServiceWithoutStarting(name: string, config: ServiceConfig): Promise<string | undefined> {
    const adapters = this.#createAdapters(name, config);
    const { marker } = adapters;
    // Keep an existing readiness file during an epochd upgrade and in a pod with two epochd containers: it belongs to
    // the serving Envoy.
    const stale = this.succeeds || config.slot !== undefined ? undefined : marker;
    const problem = await prepareStateDir(config.stateDir) ?? await stale?.removeStale();
    if (problem !== undefined) return problem;
    const slots = await adapters.contents.store?.createAndRepairDirectory();
    if (slots !== undefined && "problem" in slots) return slots.problem;
    for (const what of slots?.repairs ?? []) {
      this.log.supervisor({ kind: "binary_store_repaired", service: name, what });
    }
    const shownDigest = (digest: string) => adapters.contents.digests.getSha256IfHashed(digest);
    const service = this.supervisor.add({ name, ports: adapters.ports, settings: toCoreSettings(config), shownDigest });
    this.#subscribeToEpochChanges(name, service, adapters);
    const watches = new Watches(config, service, adapters.contents, (fact) => this.log.supervisor(fact));
    const envoyMetrics = new EnvoyMetrics(() => service.newest?.admin);
    const entry: ServiceEntry = { config, service, adapters, watches, envoyMetrics };
    this.#entries.set(name, entry);
    const files = await adapters.contents.readFiles();
    for (const subject of FILE_INPUTS) service.submit({ kind: "content", subject, content: files[subject], jitter: 0 });
    service.submit({ kind: "saved_plans", ...await adapters.loadSavedPlans(files) });
    if (config.gateApproved !== undefined) {
      const { first, close } = watchApprovalFile(
        config.gateApproved,
        (approvals) => service.submit({ kind: "approvals", approvals }),
      );
      watches.addCloseCallback(close);
      await first;
    }
    if (config.slotFile !== undefined) {
      const { first, close } = watchSlotFile(
        config.slotFile,
        (named) => this.#onActiveContainerChange(name, service, named),
      );
      watches.addCloseCallback(close);
      // Before starting, read which of the pod's two containers is selected to serve, so that the unselected one lets
      // the other start first.
      await first;
    }
    return undefined;
  }

  /** Resolves once the overrides and the last good plans are in the journals, and the binaries in the stores. */
  async flush(): Promise<void> {
    await Promise.all(
      [...this.#entries.values()].flatMap(({ adapters }) => [adapters.plans.flush(), adapters.contents.finder.flush()]),
    );
  }

  /**
   * Checks for hidden statistics as the service's epochs change. Also hashes a new binary shortly after LIVE, so that
   * hashing does not delay the start.
   */
  #subscribeToEpochChanges(name: string, service: Service, adapters: ServiceAdapters): void {
    const { supervisor, log } = this;
    const hashedBinaries = new Set<string>();
    const logHiddenStats = createHiddenStatsLogger(name, (fact) => log.supervisor(fact));
    const checkHiddenStats = async ({ attempt, number, admin, pid }: Epoch, retries: number): Promise<void> => {
      if (service.newest?.attempt !== attempt) return;
      const visibility = await adapters.stats.queryVisibility({ admin, pid });
      if (visibility !== undefined) return logHiddenStats(number, visibility);
      const epoch = service.newest;
      if (retries === 0 || epoch?.attempt !== attempt) return;
      supervisor.options.clock.after(HIDDEN_STATS_RETRY_MS, () => void checkHiddenStats(epoch, retries - 1));
    };
    const unsubscribe = supervisor.subscribe(({ service: subject, fact }) => {
      if (subject !== name) return;
      if (fact.kind === "ended") return unsubscribe();
      const isPassing = fact.kind === "preflight_refused" && isTransient(fact.refusal);
      if (isPassing && service.newest === undefined) void adapters.plans.onTransientFailure();
      if (fact.kind !== "epoch_live") return;
      if (service.newest !== undefined) {
        void adapters.plans.onEpochLive(service.newest.plan.bootstrap);
        void checkHiddenStats(service.newest, HIDDEN_STATS_RETRIES);
        void adapters.warnIfColdStartWouldFail(service.newest);
        this.#warnIfDrainResetsStreams(name, service.newest);
      }
      supervisor.options.clock.after(HASH_AFTER_MS, () => {
        const digest = service.newest?.plan.binary;
        if (digest === undefined || hashedBinaries.has(digest)) return;
        hashedBinaries.add(digest);
        void adapters.contents.digests.toSha256(digest).then((sha256) => {
          if (sha256 !== digest) log.supervisor({ kind: "executable_hashed", service: name, name: digest, sha256 });
        });
      });
    });
  }

  /** Warns unless the previous epoch had the same problem. */
  #warnIfDrainResetsStreams(service: string, { number, version, plan }: Epoch): void {
    const { drainTimeMs = 0, bootstrapPath } = plan;
    const { envoyArgs } = decodeFlags(plan.flags);
    if (!resetsStreamsInDrain({ version, drainTimeMs, bootstrapPath, envoyArgs })) {
      this.#warnedDrainTimes.delete(service);
    } else if (this.#warnedDrainTimes.get(service) !== drainTimeMs) {
      this.#warnedDrainTimes.set(service, drainTimeMs);
      this.log.supervisor({ kind: "drain_resets_streams", service, epoch: number, drainTimeMs, fix: STREAM_RESET_FIX });
    }
  }

  #onActiveContainerChange(name: string, service: Service, selection: SlotSelection): void {
    if (selection.kind === "unusable") {
      return this.log.supervisor({ kind: "slot_file_unusable", service: name, problem: selection.problem });
    }
    service.submit({ kind: "slot_named", slot: selection.kind === "named" ? selection.slot : undefined });
  }

  /** Starts the file watches of every service. */
  startWatches(): void {
    for (const { watches } of this.#entries.values()) watches.start();
  }

  /** Stops the file watches of every service. */
  stopWatches(): void {
    for (const { watches } of this.#entries.values()) watches.close();
  }

  /**
   * Releases the file watches at exit, finishes the writes, and removes the readiness files. Does not stop
   * any Envoy.
   */
  async releaseWatchesAndReadyMarkers(): Promise<void> {
    const all = [...this.#entries.values()];
    this.stopWatches();
    // A removal of a readiness file may still be in progress. Removals run in order, so awaiting another one waits for
    // it.
    await Promise.all([...all.map(({ adapters }) => adapters.marker?.remove()), this.flush()]);
  }

  getServiceState(name: string) {
    return this.supervisor.getServiceState(name);
  }

  async preflight(
    name: string,
    config: ServiceConfig,
    { force, cold }: RequestOptions = {},
  ): Promise<Refusal | undefined> {
    const entry = this.getServiceState(name) === "running" ? this.#entries.get(name) : undefined;
    const adapters = entry?.adapters ?? this.#createAdapters(name, config);
    const { preflight } = adapters.ports;
    const unusable = await preflight.checkNewPaths(config);
    if (unusable !== undefined) return unusable;
    const { signal } = new AbortController();
    const state = entry?.service.state ?? initialState;
    const plan = previewPlan(state, observedInputs(await adapters.contents.readFiles(config), config), force);
    const full = await preflight.run(buildPreflightRequest(state, { plan, source: "api", force, cold }), signal);
    if (full.kind === "refused") return full.refusal;
    // A new service also needs a free base ID, unless it hot restarts from another pod's Envoy.
    if (entry !== undefined || config.crossPod) return undefined;
    const first = await preflight.run({ plan, depth: "first" }, signal);
    return first.kind === "refused" ? first.refusal : undefined;
  }

  async countActiveConnections(name: string): Promise<number | undefined> {
    const entry = this.#entries.get(name);
    const newest = entry?.service.newest;
    if (entry === undefined || newest === undefined) return undefined;
    return (await entry.adapters.stats.queryConnections(newest.admin, newest.pid))?.active;
  }

  /** Returns the connection counts of the serving and the draining epochs, or undefined if they are unavailable. */
  async connectionCount(name: string): Promise<ConnectionCount | undefined> {
    const entry = this.#entries.get(name);
    if (entry === undefined) return undefined;
    const { newest } = entry.service;
    return newest && await entry.adapters.countConnections(newest, entry.service.status().draining);
  }

  async scrapeEnvoyMetrics(name: string, request: ScrapeRequest): Promise<EnvoyScrape> {
    const entry = this.#entries.get(name);
    // One slot of a pod never serves. An error would make it a target that is always down.
    if (entry?.config.slot !== undefined && entry.service.newest === undefined) return await buildEmptyScrape();
    return await entry?.envoyMetrics.scrape(request) ?? NO_EPOCH;
  }

  countRelayFailures(name: string): number {
    return this.#relayFailures.get(name) ?? 0;
  }

  /** Returns undefined if there is no such service. */
  findService(name: string): Readonly<Pick<ServiceEntry, "config" | "service" | "adapters">> | undefined {
    return this.#entries.get(name);
  }

  /** Returns the journal of a state directory, by default the one with the history. */
  getJournal(stateDir = this.stateDir): JournalStore {
    const onProblem = (problem: string) => this.log.supervisor({ kind: "journal_failed", problem });
    if (!this.#journals.has(stateDir)) this.#journals.set(stateDir, new JournalFile(stateDir, onProblem));
    return this.#journals.get(stateDir)!;
  }

  updateSettings(name: string, config: ServiceConfig): void {
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    entry.config = config;
    entry.adapters.config = config;
    entry.service.enqueueSettingsChange(toCoreSettings(config));
    entry.watches.applyConfig(config);
  }

  async add(name: string, config: ServiceConfig): Promise<string | undefined> {
    const problem = await this.createServiceWithoutStarting(name, config);
    if (problem !== undefined) return problem;
    this.supervisor.startService(name);
    const entry = this.#entries.get(name)!;
    entry.watches.start();
    // Stop these watches when this service stops. A later service with the same name has its own.
    void entry.service.ended.then(() => entry.watches.close());
    return undefined;
  }

  remove(name: string): void {
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    this.#entries.delete(name);
    entry.watches.close();
    const { marker } = entry.adapters;
    void entry.service.ended.then(() => marker?.remove());
    this.supervisor.remove(name);
  }

  async request(name: string, request: RequestedChange & RequestOptions): Promise<string | undefined> {
    const service = this.#entries.get(name)?.service;
    if (service === undefined) return undefined;
    const id = this.supervisor.createRequestId();
    await service.request({ ...request, id });
    return id;
  }

  #createAdapters(name: string, config: ServiceConfig): ServiceAdapters {
    return new ServiceAdapters(config, {
      service: name,
      concurrency: this.#chooseConcurrency(config),
      self: this.self,
      emit: (fact) => {
        if (fact.kind === "relay_failed") this.#relayFailures.set(name, this.countRelayFailures(name) + 1);
        this.log.supervisor(fact);
      },
      checks: this.#checks,
      getServingEpoch: () => this.#entries.get(name)?.service.newest,
      watchFiles: (plan, files) => this.#entries.get(name)?.watches.onPreflight(plan, files),
      journal: this.getJournal(config.stateDir),
      history: this.getJournal(),
      listInUse: (input) => listContentInUse(this.#entries.get(name)?.service.state ?? initialState, input),
    });
  }

  #chooseConcurrency(config: ServiceConfig): number {
    if (config.concurrency !== undefined) return config.concurrency;
    const concurrency = countUsableCpus();
    this.log.supervisor({ kind: "concurrency_chosen", concurrency, why: "the number of CPUs available to epochd" });
    return concurrency;
  }
}
