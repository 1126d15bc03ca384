import {
  buildRefusedChangeOutcome,
  type ChangeDone,
  type ChangeOutcome,
  type ChangeRefused,
  type ConfigSource,
} from "../../config/rules/change.ts";
import { type ConfigDiff, diffConfigs, getServiceAction, isUnchanged } from "../../config/rules/lifecycle.ts";
import type { ConfigOrigin, LoadedConfig, Sections } from "../../config/load.ts";
import type { LogConfig, RunConfig } from "../../config/run_config.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { buildChangeResult, listServicesToRestartOrRemove, withOpenConnectionCounts } from "./change_result.ts";
import { preflightChange, type RunningConfig, validateAndDiffConfigChange } from "./change_check.ts";
import type { KnownFile } from "./config_file.ts";
import { type ConfigSummary, diffAgainstFile, digestJson } from "./config_summary.ts";
import type { RunningServices } from "./running_services.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { type JournalStore, putEntries } from "../journal/journal.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { RequestedChange, RequestOptions } from "../../core/model/desired.ts";

export interface ChangeOptions {
  /** The requester, for the history and the log: `SIGHUP`, `uid 1000, gid 1000, pid 4711 (epochd)`, `key ci`. */
  readonly who: string;
  readonly source: ConfigSource;
  readonly dryRun?: boolean;
  /** Whether to write the change to epochd.yaml. Defaults to `api.persist`. */
  readonly persist?: boolean;
  /** Precondition on the running configuration's digests. The change is refused if it returns false. */
  readonly ifMatch?: (digest: string, services: Readonly<Record<string, string>>) => boolean;
  /** Hot restart even if a control plane is unreachable. */
  readonly force?: boolean;
  /** The reason that the caller gave, for the history and the log. */
  readonly reason?: string;
}

/** A change that has been applied. */
export interface AppliedChange {
  readonly options: ChangeOptions;
  /** When it began, in Unix milliseconds. */
  readonly wallMs: number;
  /** The ids of the hot restarts that it has requested. */
  readonly requests: readonly string[];
  readonly added: readonly string[];
}

export interface ConfigurationOptions {
  readonly loaded: Extract<LoadedConfig, { kind: "loaded" }>;
  readonly runningServices: RunningServices;
  readonly journal: JournalStore;
  readonly onApplied: (change: AppliedChange) => void;
  readonly log: (fact: SupervisorFact) => void;
  /** Applies a new log level and format to epochd's own log immediately. */
  readonly applyLogConfig: (log: LogConfig) => void;
  readonly applyApiConfig: (config: RunConfig) => void;
  readonly isStopping: () => boolean;
  readonly wallMs?: () => number;
}

/** Computes the requested configuration from the running one. */
type ConfigRequest = (running: RunningConfig) => Promise<RequestedConfig> | RequestedConfig;
type RequestedConfig =
  | {
    readonly kind: "asked";
    readonly sections: Sections;
    readonly fileDigest?: string;
  }
  | ChangeRefused & { readonly fileDigest?: string };

type SaveResult = { readonly kind: "kept"; readonly document?: Sections } | ChangeRefused;

/**
 * Holds the running configuration and applies changes to it from the watched file, SIGHUP and the API. Changes are
 * serialised, and each is accepted or refused as a whole.
 */
export class Configuration {
  #running: RunningConfig;
  #file: KnownFile | undefined;
  #refusedFile: (NonNullable<ConfigSummary["refused"]> & { readonly digest: string }) | undefined;
  readonly #queue = new TaskQueue();
  readonly #origin: ConfigOrigin;

  constructor(readonly options: ConfigurationOptions, written: SerializedConfig) {
    const { config, origin, sections, fileDigest } = options.loaded;
    this.#origin = origin;
    this.#running = { config, document: sections, written };
    this.#file = fileDigest === undefined ? undefined : { digest: fileDigest, written };
  }

  get running(): RunningConfig {
    return this.#running;
  }

  get digest(): string {
    return digestJson(this.#running.written);
  }

  summary(): ConfigSummary {
    const { configPath } = this.#origin;
    const { digest: _, ...refused } = this.#refusedFile ?? { digest: "" };
    return {
      digest: this.digest,
      path: configPath,
      ...(this.#file === undefined ? {} : diffAgainstFile(this.#running.written, this.#file.written)),
      ...("name" in refused ? { refused } : {}),
    };
  }

  /** Rereads the file and hot restarts every service, whether or not it changed. Used for SIGHUP and the reload API. */
  rereadFileAndRestartAllServices(options: ChangeOptions): Promise<ChangeOutcome> {
    return this.#enqueueChange((running) => this.#readFile(running), options, true);
  }

  /** Runs the preflight of a service's restart with its running settings. */
  async preflight(name: string, options: RequestOptions): Promise<Refusal | undefined> {
    const config = this.#running.config.services[name];
    return config && await this.options.runningServices.preflight(name, config, options);
  }

  /**
   * Applies a change of the watched file, restarting only the affected services. Returns undefined if this content has
   * already been applied. Refused content is checked again, but enters the log and the history only once.
   */
  onFileChanged(digest: string): Promise<ChangeOutcome | undefined> {
    return this.#queue.run(async () => {
      if (digest === this.#file?.digest) {
        // The file was edited back to the content that is already applied.
        this.#refusedFile = undefined;
        return undefined;
      }
      const options = { who: "watched file", source: "file" } as const;
      const reported = this.#refusedFile?.digest;
      const outcome = await this.#validateAndApplyChange((running) => this.#readFile(running), options, false);
      const isRepeated = reported !== undefined && reported === this.#refusedFile?.digest;
      if (outcome.kind === "refused" && !isRepeated) this.recordRefusal(outcome, options);
      return outcome;
    });
  }

  /** Reports that the watched file cannot be read. The running configuration stays in effect. */
  onFileUnusable(problem: string): void {
    const refused = buildRefusedChangeOutcome("config_invalid", `${problem}; keeping the running configuration`);
    const options = { who: "watched file", source: "file" } as const;
    this.recordRefusal(this.#rememberRefusedFile("", refused, options), options);
  }

  /** Changes the running configuration to the one that `computeConfig` derives from it. */
  edit(
    computeConfig: (document: Sections, written: SerializedConfig) => RequestedConfig,
    options: ChangeOptions,
  ): Promise<ChangeOutcome> {
    return this.#enqueueChange(({ document, written }) => computeConfig(document, written), options, false);
  }

  /** Returns why no change can be made with these options, if that is so. */
  checkPreconditions({ ifMatch }: Pick<ChangeOptions, "ifMatch">): ChangeRefused | undefined {
    if (this.options.isStopping()) {
      return buildRefusedChangeOutcome("stopping", "epochd is stopping and no longer accepts configuration changes");
    }
    if (ifMatch === undefined || ifMatch(this.digest, this.serviceDigests())) return undefined;
    return buildRefusedChangeOutcome(
      "etag_differs",
      `the running configuration has changed (now ${this.digest}): read it again`,
    );
  }

  async #readFile({ document }: RunningConfig): Promise<RequestedConfig> {
    const { configPath } = this.#origin;
    if (configPath === undefined) return { kind: "asked", sections: document };
    const read = await (await import("./config_file.ts")).readSections(configPath);
    return read.kind === "refused" ? read : { kind: "asked", sections: read.sections, fileDigest: read.digest };
  }

  #enqueueChange(request: ConfigRequest, options: ChangeOptions, restartAll: boolean): Promise<ChangeOutcome> {
    const result = this.#queue.run(() => this.#validateAndApplyChange(request, options, restartAll));
    return result.then((outcome) => {
      if (options.dryRun !== true && outcome.kind === "refused") this.recordRefusal(outcome, options);
      return outcome;
    });
  }

  async #validateAndApplyChange(
    request: ConfigRequest,
    options: ChangeOptions,
    restartAll: boolean,
  ): Promise<ChangeOutcome> {
    const { runningServices } = this.options;
    const unmet = this.checkPreconditions(options);
    if (unmet !== undefined) return unmet;
    const wallMs = this.#wallMs();
    const given = await request(this.#running);
    if (given.kind === "refused") return this.#rememberRefusedFile(given.fileDigest, given, options);
    const isApiEdit = options.source === "put" || options.source === "patch";
    const where = isApiEdit ? undefined : this.#origin.configPath;
    const checked = validateAndDiffConfigChange(
      this.#running,
      given.sections,
      this.#origin,
      where ?? "the request",
      isApiEdit,
    );
    if (checked.kind === "refused") return this.#rememberRefusedFile(given.fileDigest, checked, options);
    const { diff, requested } = checked;
    const leaving = diff.added.find((name) => runningServices.getServiceState(name) === "leaving");
    if (leaving !== undefined) {
      const detail = `service ${leaving} was removed and is still draining: add it again after it has stopped`;
      const refused = buildRefusedChangeOutcome("service_leaving", detail, { service: leaving });
      return this.#rememberRefusedFile(given.fileDigest, refused, options);
    }
    // A real reload leaves the unchanged services to the preflights of their own handoffs.
    const everyService = restartAll && options.dryRun ? { force: options.force } : undefined;
    const refusal = await preflightChange(runningServices, requested, diff, everyService);
    if (refusal !== undefined) {
      return this.#rememberRefusedFile(given.fileDigest, { kind: "refused", refusal }, options);
    }
    if (options.dryRun === true) return await this.#buildDryRunResult(diff, requested, restartAll);
    const file = isApiEdit && (options.persist ?? requested.config.persist)
      ? await this.#saveToConfigFile(requested)
      : undefined;
    if (file?.kind === "refused") return file;
    if (given.fileDigest !== undefined) {
      this.#file = { digest: given.fileDigest, written: requested.written };
      this.#refusedFile = undefined;
    }
    this.#logApplied(this.#buildResult(diff, restartAll, {}, false, requested), options);
    const requests = await this.#applyToRunningServices(requested, file?.document, diff, restartAll, options);
    this.options.onApplied({ options, wallMs, requests: Object.values(requests), added: diff.added });
    return this.#buildResult(diff, restartAll, requests, false);
  }

  /** Returns the digest of each service's settings, for If-Match on a single service. */
  serviceDigests(): Readonly<Record<string, string>> {
    const { services } = this.#running.written;
    return Object.fromEntries(Object.entries(services).map(([name, fields]) => [name, digestJson(fields)]));
  }

  #rememberRefusedFile(
    digest: string | undefined,
    outcome: ChangeRefused,
    { dryRun = false }: ChangeOptions,
  ): ChangeRefused {
    const { name, detail } = outcome.refusal;
    // Remember the refused file for the status, and so that its retries are not reported again.
    if (digest !== undefined && !dryRun) this.#refusedFile = { name, detail, wallMs: this.#wallMs(), digest };
    return outcome;
  }

  async #saveToConfigFile(requested: RunningConfig): Promise<SaveResult> {
    const { configPath } = this.#origin;
    if (configPath === undefined || this.#file === undefined) {
      const nothing = isUnchanged(diffConfigs(this.#running.written, requested.written));
      if (nothing) return { kind: "kept" };
      return buildRefusedChangeOutcome(
        "config_no_file",
        "epochd was started without --config, so the change cannot be saved: " +
          "use --no-persist (API: persist=false) to apply it until epochd exits",
      );
    }
    const { writeBack } = await import("./config_file.ts");
    const written = await writeBack(configPath, this.#file, requested, this.#origin);
    if (written.kind === "refused") return written;
    if (written.kind === "written") this.#file = written.file;
    return { kind: "kept", document: written.kind === "same" ? undefined : written.document };
  }

  async #applyToRunningServices(
    requested: RunningConfig,
    document: Sections | undefined,
    diff: ConfigDiff,
    restartAll: boolean,
    options: ChangeOptions,
  ): Promise<Readonly<Record<string, string>>> {
    const { runningServices, log, applyLogConfig, applyApiConfig } = this.options;
    this.#running = document === undefined ? requested : { ...requested, document };
    const { config } = this.#running;
    applyLogConfig(config.log);
    applyApiConfig(config);
    for (const name of diff.removed) runningServices.remove(name);
    const requests: Record<string, string> = {};
    for (const [name, service] of Object.entries(config.services)) {
      const action = getServiceAction(diff, name);
      const isDown = runningServices.getServiceState(name) === "ended" && (restartAll || action !== "none");
      if (action === "add" || isDown) {
        const problem = await runningServices.add(name, service);
        if (problem !== undefined) log({ kind: "service_not_added", name, problem });
        continue;
      }
      if (action !== "none") runningServices.updateSettings(name, service);
      if (!restartAll && action !== "hot_restart") continue;
      const change = toRequestedChange(options.source, name, diff);
      const request = await runningServices.request(name, { ...change, force: options.force });
      if (request !== undefined) requests[name] = request;
    }
    return requests;
  }

  async #buildDryRunResult(diff: ConfigDiff, requested: RunningConfig, restartAll: boolean): Promise<ChangeDone> {
    const counts = new Map<string, number>();
    await Promise.all(
      listServicesToRestartOrRemove(diff, requested.config, restartAll).map(async (name) => {
        const count = await this.options.runningServices.countActiveConnections(name);
        if (count !== undefined) counts.set(name, count);
      }),
    );
    return withOpenConnectionCounts(this.#buildResult(diff, restartAll, {}, true, requested), counts);
  }

  #buildResult(
    diff: ConfigDiff,
    restartAll: boolean,
    restartRequestIds: Readonly<Record<string, string>>,
    dryRun: boolean,
    newConfig = this.#running,
  ): ChangeDone {
    return buildChangeResult(diff, newConfig, {
      restartAll,
      requests: restartRequestIds,
      dryRun,
      file: this.#file?.written,
    });
  }

  /** Adds a refused change or rollback to the history and the log. */
  recordRefusal({ refusal }: ChangeRefused, options: ChangeOptions): void {
    const { who, source, reason } = options;
    const { name, detail } = refusal;
    const entry = { kind: "refusal", at: new Date(this.#wallMs()).toISOString(), who, reason, source } as const;
    void this.options.journal.update((journal) => putEntries(journal, { ...entry, refusal: { name, detail } }));
    this.options.log({ kind: "config_refused", source, who, refusal: refusal.name, detail: refusal.detail });
  }

  #logApplied({ verdict, changes, services, digest }: ChangeDone, { who, source, reason }: ChangeOptions): void {
    if (verdict === "unchanged") return;
    const fields = changes.map(({ field }) => field);
    const by = (action: string) => Object.keys(services).filter((name) => services[name]!.action === action);
    const [added, removed] = [by("add"), by("remove")];
    this.options.log({
      kind: "config_applied",
      source,
      who,
      verdict,
      fields,
      added,
      removed,
      digest,
      reason,
    });
  }

  #wallMs(): number {
    return (this.options.wallMs ?? Date.now)();
  }
}

function toRequestedChange(source: ConfigSource, service: string, { changes }: ConfigDiff): RequestedChange {
  if (source === "signal" || source === "reload") {
    return { kind: "restart", source: source === "signal" ? source : "api" };
  }
  const hasNewBootstrapPath = changes.some(({ field }) => field === `services.${service}.envoy_config`);
  // Many hosts may watch the same epochd.yaml, so apply jitter as for a bootstrap change.
  const timing = source === "file"
    ? { source: "config", jitter: Math.random() } as const
    : { source: "api", jitter: 0 } as const;
  return { kind: "settings", ...timing, hasNewBootstrapPath };
}
