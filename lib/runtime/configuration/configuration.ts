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
import type { PreflightOptions, RunningServices } from "./running_services.ts";
import type { TriggerSource } from "../../core/model/event.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { type FileRecord, type JournalStore, putEntries } from "../journal/journal.ts";
import type { Refusal } from "../../core/model/refusal.ts";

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
  /** A service that the caller restarts itself afterwards. */
  readonly exceptService?: string;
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
  /** The content of epochd.yaml at startup. It differs from `loaded` if it was rolled back. */
  readonly file: KnownFile | undefined;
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
    /** Takes the place of the preflight in `restore`. */
    readonly check?: (requested: RunningConfig) => Promise<ChangeRefused | undefined>;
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
    const { config, origin, sections } = options.loaded;
    this.#origin = origin;
    this.#running = { config, document: sections, written };
    this.#file = options.file;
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
      ...(this.#file?.replacement && { isRolledBack: true }),
      ...("name" in refused ? { refused } : {}),
    };
  }

  /** Rereads the file and hot restarts every service, whether or not it changed. Used for SIGHUP and the reload API. */
  rereadFileAndRestartAllServices(options: ChangeOptions): Promise<ChangeOutcome> {
    return this.#enqueueChange((running) => this.#readFile(running, options), options, true);
  }

  /** Runs the preflight of a service's restart with its running settings. */
  async preflight(name: string, options: PreflightOptions): Promise<Refusal | undefined> {
    const config = this.#running.config.services[name];
    return config && await this.options.runningServices.preflight(name, config, options);
  }

  /** Applies the file again if its content was rolled back. Used for `epochd restart --force`. */
  async reapplyRolledBackFile(options: ChangeOptions): Promise<ChangeOutcome | undefined> {
    if (this.#file?.replacement === undefined) return undefined;
    return await this.#enqueueChange((running) => this.#readFile(running, options), options, false);
  }

  /**
   * Applies a change of the watched file, restarting only the affected services. Returns undefined if this content has
   * already been applied or refused.
   */
  async onFileChanged(digest: string, { isRetry = false } = {}): Promise<ChangeOutcome | undefined> {
    if (digest === this.#refusedFile?.digest && !isRetry) return undefined;
    if (digest === this.#file?.digest) {
      // The file was edited back to the content that is already applied.
      this.#refusedFile = undefined;
      return undefined;
    }
    return await this.#enqueueChange(
      (running) => this.#readFile(running),
      { who: "watched file", source: "file" },
      false,
    );
  }

  /** Reports that the watched file cannot be read. The running configuration stays in effect. */
  onFileUnusable(problem: string): void {
    const refused = buildRefusedChangeOutcome("config_invalid", `${problem}; keeping the running configuration`);
    const options = { who: "watched file", source: "file" } as const;
    this.#recordAndLogRefusal(this.#rememberRefusedFile("", refused, options), options);
  }

  /** Changes the running configuration to the one that `computeConfig` derives from it. */
  edit(
    computeConfig: (document: Sections, written: SerializedConfig) => RequestedConfig,
    options: ChangeOptions,
  ): Promise<ChangeOutcome> {
    return this.#enqueueChange(({ document, written }) => computeConfig(document, written), options, false);
  }

  /**
   * Restores earlier settings without hot restarting any service. It succeeds even if epochd.yaml cannot be written, or
   * the configured bootstrap or binary is missing.
   */
  restore(
    request: ConfigRequest,
    options: ChangeOptions & { readonly source: "rollback" | "failed_rollback" | "probation" },
  ): Promise<ChangeOutcome> {
    return this.#enqueueChange(request, options, false);
  }

  async #readFile(
    { document }: RunningConfig,
    { force = false }: Partial<ChangeOptions> = {},
  ): Promise<RequestedConfig> {
    const { configPath } = this.#origin;
    if (configPath === undefined) return { kind: "asked", sections: document };
    const read = await (await import("./config_file.ts")).readSections(configPath);
    if (read.kind === "refused") return read;
    const isRolledBack = read.digest === this.#file?.digest && this.#file.replacement !== undefined;
    if (!isRolledBack || force) return { kind: "asked", sections: read.sections, fileDigest: read.digest };
    this.options.log({ kind: "config_file_rolled_back", path: configPath });
    return { kind: "asked", sections: document };
  }

  #enqueueChange(request: ConfigRequest, options: ChangeOptions, restartAll: boolean): Promise<ChangeOutcome> {
    const result = this.#queue.run(() => this.#validateAndApplyChange(request, options, restartAll));
    return result.then((outcome) => {
      if (options.dryRun !== true && outcome.kind === "refused") this.#recordAndLogRefusal(outcome, options);
      return outcome;
    });
  }

  async #validateAndApplyChange(
    request: ConfigRequest,
    options: ChangeOptions,
    restartAll: boolean,
  ): Promise<ChangeOutcome> {
    const { runningServices, isStopping } = this.options;
    if (isStopping()) {
      return buildRefusedChangeOutcome("stopping", "epochd is stopping and no longer accepts configuration changes");
    }
    if (options.ifMatch !== undefined && !options.ifMatch(this.digest, this.serviceDigests())) {
      return buildRefusedChangeOutcome(
        "etag_differs",
        `the running configuration has changed (now ${this.digest}): read it again`,
      );
    }
    const wallMs = this.#wallMs();
    const given = await request(this.#running);
    if (given.kind === "refused") return this.#rememberRefusedFile(given.fileDigest, given, options);
    const isApiEdit = ["put", "patch", "rollback"].includes(options.source);
    const isRestore = isRestoreSource(options.source);
    const where = isApiEdit || isRestore ? undefined : this.#origin.configPath;
    const checked = validateAndDiffConfigChange(
      this.#running,
      given.sections,
      this.#getOrigin(options),
      where ?? "the request",
      isApiEdit,
    );
    if (checked.kind === "refused") return this.#rememberRefusedFile(given.fileDigest, checked, options);
    const { diff, requested } = checked;
    const leaving = diff.added.find((name) => runningServices.getServiceState(name) === "leaving");
    if (leaving !== undefined) {
      return buildRefusedChangeOutcome(
        "service_leaving",
        `service ${leaving} was removed and is still draining: add it again after it has stopped`,
        {
          service: leaving,
        },
      );
    }
    // A real reload leaves the unchanged services to the preflights of their own handoffs.
    const everyService = restartAll && options.dryRun ? { force: options.force } : undefined;
    const refusal = isRestore
      ? (await given.check?.(requested))?.refusal
      : await preflightChange(runningServices, requested, diff, everyService);
    if (refusal !== undefined) {
      return this.#rememberRefusedFile(given.fileDigest, { kind: "refused", refusal }, options);
    }
    if (options.dryRun === true) return await this.#buildDryRunResult(diff, requested, restartAll);
    const file = isRestore
      ? await this.#saveRestoredConfig(requested, diff, options)
      : isApiEdit && (options.persist ?? requested.config.persist)
      ? await this.#saveToConfigFile(requested, options)
      : undefined;
    if (file?.kind === "refused") return file;
    if (given.fileDigest !== undefined) {
      const isWrittenByEpochd = given.fileDigest === this.#file?.digest ? this.#file.isWrittenByEpochd : undefined;
      await this.#setFile({ digest: given.fileDigest, written: requested.written, isWrittenByEpochd });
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
    // Remember the refused file for the status, and so that further watch events do not retry the same content.
    if (digest !== undefined && !dryRun) this.#refusedFile = { name, detail, wallMs: this.#wallMs(), digest };
    return outcome;
  }

  #getOrigin({ source }: ChangeOptions): ConfigOrigin {
    return { ...this.#origin, allowsMissingFiles: isRestoreSource(source) };
  }

  /**
   * Writes restored settings to epochd.yaml only on request, or if epochd has written its content and can write it again.
   * A file that someone else maintains stays as it is, and its content is recorded as rolled back.
   */
  async #saveRestoredConfig(requested: RunningConfig, diff: ConfigDiff, options: ChangeOptions): Promise<SaveResult> {
    const file = this.#file;
    if (options.persist ?? (requested.config.persist && file?.isWrittenByEpochd)) {
      const saved = await this.#saveToConfigFile(requested, options);
      if (saved.kind === "kept" || options.persist) return saved;
    }
    if (file === undefined) return { kind: "kept" };
    const [before, after] = [this.#running, requested].map(({ written }) =>
      listChangedNames(diffConfigs(file.written, written))
    ) as [string[], string[]];
    // Undoing a change that was never saved says nothing about the file.
    const isRolledBack = after.length > 0 &&
      (file.replacement !== undefined || listChangedNames(diff).some((name) => !before.includes(name)));
    await this.#setFile({ ...file, replacement: isRolledBack ? requested.document : undefined });
    return { kind: "kept" };
  }

  async #setFile(file: KnownFile): Promise<void> {
    this.#file = file;
    const { written: _, ...record } = file;
    const configFile: FileRecord | undefined = record.isWrittenByEpochd || record.replacement ? record : undefined;
    await this.options.journal.update((journal) => ({ ...journal, configFile }));
  }

  async #saveToConfigFile(requested: RunningConfig, options: ChangeOptions): Promise<SaveResult> {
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
    const written = await writeBack(configPath, this.#file, requested, this.#getOrigin(options));
    if (written.kind === "refused") return written;
    await this.#setFile(written.kind === "same" ? { ...this.#file, replacement: undefined } : written.file);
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
      if (isRestoreSource(options.source) || (!restartAll && action !== "hot_restart")) continue;
      const { force = false, source, exceptService } = options;
      if (name === exceptService) continue;
      const triggered = runningServices.trigger(name, toTriggerSource(source), {
        force,
        gated: needsFleetGateApproval(source),
        isSettingsChange: !restartAll,
      });
      if (triggered !== undefined) requests[name] = triggered.request;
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

  #recordAndLogRefusal({ refusal }: ChangeRefused, options: ChangeOptions): void {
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

function isRestoreSource(source: ConfigSource): boolean {
  return source === "rollback" || source === "failed_rollback" || source === "probation";
}

function listChangedNames({ changes, added, removed }: ConfigDiff): string[] {
  return [...changes.map(({ field }) => field), ...added, ...removed];
}

/** Whether a change from this source needs the fleet gate's approval. A reload bypasses the gate, as SIGHUP does. */
function needsFleetGateApproval(source: ConfigSource): boolean {
  return source === "file" || source === "put" || source === "patch";
}

function toTriggerSource(source: ConfigSource): TriggerSource {
  return source === "signal" ? "signal" : source === "file" ? "config" : "api";
}
