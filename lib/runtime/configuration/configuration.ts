// Owns: the configuration that runs, and every way to another one: one at a time, whole or not at all.
// Must not: know HTTP or signals, or how a service takes its settings (lib/app/services.ts does).

import { type ChangeDone, type ChangeOutcome, refuseChange } from "../../config/rules/change.ts";
import type { ConfigHistory, ConfigSource, HistoryEntry } from "../../config/file/history.ts";
import { type ConfigDiff, diffConfigs, getServiceAction, isUnchanged } from "../../config/rules/lifecycle.ts";
import { type ConfigOrigin, type LoadedConfig, type Sections } from "../../config/load.ts";
import type { LogConfig, RunConfig } from "../../config/run_config.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { changeDone, endingServices, withConnections } from "./change_done.ts";
import { checkChange, preflightChange, type RunningConfig } from "./change_check.ts";
import type { KnownFile } from "./config_file.ts";
import { type ConfigSummary, differences, digestOf, summaryOf } from "./config_summary.ts";
import { type RefusedChange, RefusedChanges } from "./refused_changes.ts";
import type { RunningServices } from "./running_services.ts";
import { isGated, triggerOf } from "./source_of_change.ts";
import { TaskQueue } from "../../base/task_queue.ts";

export interface ChangeOptions {
  /** For history and log: `SIGHUP`, `uid 1000, gid 1000, pid 4711 (epochd)`, `key ci`. */
  readonly who: string;
  readonly source: ConfigSource;
  readonly dryRun?: boolean;
  /** Absent: as `api.persist` says. */
  readonly persist?: boolean;
  /** Another digest than that of what runs refuses the change. */
  readonly ifMatch?: (digest: string, services: Readonly<Record<string, string>>) => boolean;
  /** Go on although a control plane is away. */
  readonly force?: boolean;
  /** The reason for history and log, as the caller gave it. */
  readonly reason?: string;
}

export interface ConfigurationOptions {
  readonly loaded: Extract<LoadedConfig, { kind: "loaded" }>;
  readonly runningServices: RunningServices;
  readonly history: ConfigHistory;
  readonly tell: (fact: SupervisorFact) => void;
  /** Levels and forms hold at once. */
  readonly useLog: (log: LogConfig) => void;
  readonly useApi: (config: RunConfig) => void;
  readonly isStopping: () => boolean;
  readonly wallMs?: () => number;
}

/** From the configuration that runs to the sections of the one that is asked for. */
type Ask = (running: RunningConfig) => Promise<Asked> | Asked;
type Asked =
  | { readonly kind: "asked"; readonly sections: Sections; readonly fileDigest?: string; readonly why?: string }
  | Extract<ChangeOutcome, { kind: "refused" }> & { readonly fileDigest?: string };

export class Configuration {
  #running: RunningConfig;
  #file: KnownFile | undefined;
  #refusedFile: (NonNullable<ConfigSummary["refused"]> & { readonly digest: string }) | undefined;
  readonly #refusals = new RefusedChanges();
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
    return digestOf(this.#running.written);
  }

  /** What runs from the start on is the first entry. */
  async begin(): Promise<void> {
    await this.#remember({ source: "start", who: "epochd run" }, "start");
  }

  summary(): ConfigSummary {
    const { configPath } = this.#origin;
    const { digest: _, ...refused } = this.#refusedFile ?? { digest: "" };
    return {
      digest: this.digest,
      ...(configPath === undefined ? {} : { path: configPath }),
      ...(this.#file === undefined ? {} : differences(this.#running.written, this.#file.written)),
      ...("name" in refused ? { refused } : {}),
    };
  }

  history(): Promise<readonly HistoryEntry[]> {
    return this.options.history.entries();
  }

  /** SIGHUP and POST reload: the file again, and a new epoch for every service, changed or not. */
  reload(options: ChangeOptions): Promise<ChangeOutcome> {
    return this.#change((running) => this.#readFile(running), options, true);
  }

  /** The watched file: only what changed, and only where the content is another one. */
  async fileChanged(digest: string, { isRetry = false } = {}): Promise<ChangeOutcome | undefined> {
    if (digest === this.#refusedFile?.digest && !isRetry) return undefined;
    if (digest === this.#file?.digest) {
      // Edited back to what was taken.
      this.#refusedFile = undefined;
      return undefined;
    }
    return await this.#change((running) => this.#readFile(running), { who: "watched file", source: "file" }, false);
  }

  /** The watched file can't be read: what runs goes on. */
  fileUnusable(problem: string): void {
    const refused = refuseChange("config_invalid", `${problem}; what runs goes on`);
    const options = { who: "watched file", source: "file" } as const;
    this.#tellRefused(this.#refusedFrom("", refused, options), options);
  }

  /** `next` makes the asked document of the one that runs. */
  edit(next: (document: Sections, written: SerializedConfig) => Asked, options: ChangeOptions): Promise<ChangeOutcome> {
    return this.#change(({ document, written }) => next(document, written), options, false);
  }

  /** To an earlier one: by its number or the beginning of its digest; absent: the one before. */
  rollback(to: string | undefined, options: ChangeOptions): Promise<ChangeOutcome> {
    return this.#change(
      async () => {
        const entries = await this.options.history.entries();
        const entry = to === undefined
          ? entries.find(({ digest }) => digest !== this.digest)
          : entries.find(({ id, digest }) => String(id) === to || (to.length >= 8 && digest.startsWith(to)));
        if (entry !== undefined) return { kind: "asked", sections: entry.document, why: `back to ${entry.id}` };
        const known = entries.map(({ id }) => id).join(", ");
        return to === undefined
          ? refuseChange("history_unknown", "there is no configuration before this one")
          : refuseChange("history_unknown", `no configuration ${to} is kept, expected one of: ${known}`);
      },
      options,
      false,
    );
  }

  async #readFile({ document }: RunningConfig): Promise<Asked> {
    const { configPath } = this.#origin;
    if (configPath === undefined) return { kind: "asked", sections: document };
    const read = await (await import("./config_file.ts")).readSections(configPath);
    return read.kind === "refused" ? read : { kind: "asked", sections: read.sections, fileDigest: read.digest };
  }

  #change(ask: Ask, options: ChangeOptions, restartAll: boolean): Promise<ChangeOutcome> {
    const result = this.#queue.run(() => this.#changeNow(ask, options, restartAll));
    return result.then((outcome) => {
      if (options.dryRun !== true && outcome.kind === "refused") this.#tellRefused(outcome, options);
      return outcome;
    });
  }

  async #changeNow(ask: Ask, options: ChangeOptions, restartAll: boolean): Promise<ChangeOutcome> {
    const { runningServices, isStopping } = this.options;
    if (isStopping()) return refuseChange("stopping", "epochd is stopping, its configuration stays as it is");
    if (options.ifMatch !== undefined && !options.ifMatch(this.digest, this.serviceDigests())) {
      return refuseChange("etag_differs", `another configuration runs by now (${this.digest}): read it again`);
    }
    const given = await ask(this.#running);
    if (given.kind === "refused") return this.#refusedFrom(given.fileDigest, given, options);
    const byPerson = ["put", "patch", "rollback"].includes(options.source);
    const where = byPerson ? undefined : this.#origin.configPath;
    const checked = checkChange(this.#running, given.sections, this.#origin, where ?? "the request", byPerson);
    if (checked.kind === "refused") return this.#refusedFrom(given.fileDigest, checked, options);
    const { diff, asked } = checked;
    const leaving = diff.added.find((name) => runningServices.stateOf(name) === "leaving");
    if (leaving !== undefined) {
      return refuseChange(
        "service_leaving",
        `service ${leaving} was removed and still drains: add it when it has gone`,
        {
          service: leaving,
        },
      );
    }
    const refusal = await preflightChange(runningServices, asked, diff);
    if (refusal !== undefined) return this.#refusedFrom(given.fileDigest, { kind: "refused", refusal }, options);
    if (options.dryRun === true) return await this.#outlook(diff, asked, restartAll);
    const file = byPerson ? await this.#persist(asked, options.persist ?? asked.config.persist) : undefined;
    if (file?.kind === "refused") return file;
    if (given.fileDigest !== undefined) {
      this.#file = { digest: given.fileDigest, written: asked.written };
      this.#refusedFile = undefined;
    }
    this.#tellTaken(this.#done(diff, restartAll, {}, false, asked), options);
    const requests = await this.#apply(asked, file?.document, diff, restartAll, options);
    const why = [...(given.why === undefined ? [] : [given.why]), ...summaryOf(diff)].join(", ");
    if (!isUnchanged(diff)) await this.#remember(options, why);
    return this.#done(diff, restartAll, requests, false);
  }

  /** Of each service alone, for If-Match on one. */
  serviceDigests(): Readonly<Record<string, string>> {
    const { services } = this.#running.written;
    return Object.fromEntries(Object.entries(services).map(([name, fields]) => [name, digestOf(fields)]));
  }

  #refusedFrom(
    digest: string | undefined,
    outcome: Extract<ChangeOutcome, { kind: "refused" }>,
    { dryRun = false }: ChangeOptions,
  ): Extract<ChangeOutcome, { kind: "refused" }> {
    const { name, detail } = outcome.refusal;
    // Kept for the status, and so that the same content is not tried again by each event of the watch.
    if (digest !== undefined && !dryRun) this.#refusedFile = { name, detail, wallMs: this.#wallMs(), digest };
    return outcome;
  }

  async #persist(
    asked: RunningConfig,
    wanted: boolean,
  ): Promise<{ readonly kind: "kept"; readonly document?: Sections } | Extract<ChangeOutcome, { kind: "refused" }>> {
    const { configPath } = this.#origin;
    if (!wanted) return { kind: "kept" };
    if (configPath === undefined || this.#file === undefined) {
      const nothing = isUnchanged(diffConfigs(this.#running.written, asked.written));
      if (nothing) return { kind: "kept" };
      return refuseChange(
        "config_no_file",
        "epochd was started without --config, so the change can't be kept: with --no-persist (API: persist=false) it applies until epochd ends",
      );
    }
    const { writeBack } = await import("./config_file.ts");
    const written = await writeBack(configPath, this.#file, asked, this.#origin);
    if (written.kind === "refused") return written;
    if (written.kind === "same") return { kind: "kept" };
    this.#file = written.file;
    return { kind: "kept", document: written.document };
  }

  async #apply(
    asked: RunningConfig,
    document: Sections | undefined,
    diff: ConfigDiff,
    restartAll: boolean,
    options: ChangeOptions,
  ): Promise<Readonly<Record<string, string>>> {
    const { runningServices, tell, useLog, useApi } = this.options;
    this.#running = document === undefined ? asked : { ...asked, document };
    const { config } = this.#running;
    useLog(config.log);
    useApi(config);
    for (const name of diff.removed) runningServices.remove(name);
    const requests: Record<string, string> = {};
    for (const [name, service] of Object.entries(config.services)) {
      const action = getServiceAction(diff, name);
      const isDown = runningServices.stateOf(name) === "ended" && (restartAll || action !== "none");
      if (action === "add" || isDown) {
        const problem = await runningServices.add(name, service);
        if (problem !== undefined) tell({ kind: "service_not_added", name, problem });
        continue;
      }
      if (action !== "none") runningServices.use(name, service);
      if (!restartAll && action !== "hot_restart") continue;
      const { force = false, source } = options;
      const triggered = runningServices.trigger(name, triggerOf(source), { force, gated: isGated(source) });
      if (triggered !== undefined) requests[name] = triggered.request;
    }
    return requests;
  }

  async #outlook(diff: ConfigDiff, asked: RunningConfig, restartAll: boolean): Promise<ChangeDone> {
    const counts = new Map<string, number>();
    await Promise.all(
      endingServices(diff, asked.config, restartAll).map(async (name) => {
        const count = await this.options.runningServices.connections(name);
        if (count !== undefined) counts.set(name, count);
      }),
    );
    return withConnections(this.#done(diff, restartAll, {}, true, asked), counts);
  }

  #done(
    diff: ConfigDiff,
    restartAll: boolean,
    requests: Readonly<Record<string, string>>,
    dryRun: boolean,
    then = this.#running,
  ): ChangeDone {
    return changeDone(diff, then, { restartAll, requests, dryRun, file: this.#file?.written });
  }

  /** Newest first, since the start. */
  get refusals(): readonly RefusedChange[] {
    return this.#refusals.newestFirst;
  }

  #tellRefused({ refusal }: Extract<ChangeOutcome, { kind: "refused" }>, options: ChangeOptions): void {
    const { who, source, reason } = options;
    const { name, detail } = refusal;
    this.#refusals.add(this.#wallMs(), {
      who,
      ...given(reason),
      source,
      refusal: { name, detail },
    });
    this.options.tell({ kind: "config_refused", source, who, refusal: refusal.name, detail: refusal.detail });
  }

  #tellTaken({ verdict, changes, services, digest }: ChangeDone, { who, source, reason }: ChangeOptions): void {
    if (verdict === "unchanged") return;
    const fields = changes.map(({ field }) => field);
    const by = (action: string) => Object.keys(services).filter((name) => services[name]!.action === action);
    const [added, removed] = [by("add"), by("remove")];
    this.options.tell({
      kind: "config_applied",
      source,
      who,
      verdict,
      fields,
      added,
      removed,
      digest,
      ...given(reason),
    });
  }

  async #remember({ source, who, reason }: ChangeOptions, why: string): Promise<void> {
    const { history, tell } = this.options;
    const { document } = this.#running;
    const problem = await history.add({
      digest: this.digest,
      wallMs: this.#wallMs(),
      who,
      source,
      why,
      document,
      ...given(reason),
    });
    if (problem !== undefined) tell({ kind: "config_history_failed", problem });
  }

  #wallMs(): number {
    return (this.options.wallMs ?? Date.now)();
  }
}

function given(reason: string | undefined): { readonly reason?: string } {
  return reason === undefined ? {} : { reason };
}
