/**
 * Connects the revision history and `epochd rollback` to the services, and keeps a rolled-back epochd.yaml from being
 * applied at startup.
 *
 * @module
 */

import { prepareStateDir } from "../adapters/files/state_dir.ts";
import { readAndHashFile } from "../base/content.ts";
import { serializeConfig } from "../config/fields/serialize.ts";
import { type LoadedConfig, validateConfigSections } from "../config/load.ts";
import { formatProblem } from "../config/rules/problem.ts";
import type { RollbackTarget } from "../core/model/probation.ts";
import { type Refusal, refusal } from "../core/model/refusal.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Telemetry } from "../observe/telemetry.ts";
import type { KnownFile } from "../runtime/configuration/config_file.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";
import type { RestartOptions } from "../runtime/control.ts";
import { restoreSettingsOfLastGoodPlan } from "../runtime/rollback/failed_settings.ts";
import type { PreparedRollback, RollbackServices } from "../runtime/rollback/ports.ts";
import { formatBinary, type RevisionBinary, type ServiceRevision } from "../runtime/rollback/revision.ts";
import { RevisionHistory } from "../runtime/rollback/revision_history.ts";
import { Rollback } from "../runtime/rollback/rollback.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import type { Services } from "./services.ts";
import { JournalFile } from "../adapters/rollback/journal_file.ts";
import type { FileRecord } from "../runtime/journal/journal.ts";

type ValidConfig = Extract<LoadedConfig, { kind: "loaded" }>;

export interface StartupConfig {
  /** The configuration to run. */
  readonly loaded: ValidConfig;
  readonly file: KnownFile | undefined;
  /** The first service's state directory, which also holds the state of the supervisor. */
  readonly stateDir: string;
  readonly warning?: SupervisorFact;
}

/** Replaces the content of epochd.yaml with the restored settings, if that content was rolled back. */
export async function resolveStartupConfig(loaded: ValidConfig): Promise<StartupConfig> {
  const { fileDigest: digest, origin, config: { services, configPath: path } } = loaded;
  const { stateDir } = Object.values(services)[0]!;
  if (digest === undefined || path === undefined) return { loaded, file: undefined, stateDir };
  const file = { digest, written: serializeConfig(loaded.fields) };
  // The record decides what runs, so trust it only in a safe directory. An unsafe one fails the start later.
  const isTrusted = await Deno.stat(stateDir).then(async () => !await prepareStateDir(stateDir), () => false);
  const { replacement, isWrittenByEpochd } = (isTrusted ? await loadFileRecord(stateDir, digest) : undefined) ?? {};
  if (replacement === undefined) return { loaded, file: { ...file, isWrittenByEpochd }, stateDir };
  const checked = validateConfigSections(replacement, origin);
  if (checked.kind === "refused") {
    const problem = checked.problems.map(formatProblem).join("; ");
    return { loaded, file, stateDir, warning: { kind: "config_file_rolled_back", path, problem } };
  }
  return {
    loaded: { ...loaded, config: checked.config, fields: checked.fields, sections: replacement },
    file: { ...file, isWrittenByEpochd, replacement },
    stateDir,
    warning: { kind: "config_file_rolled_back", path },
  };
}

/** Returns the record about the content with this digest. Removes one about other content, which may return later. */
async function loadFileRecord(stateDir: string, digest: string): Promise<FileRecord | undefined> {
  const store = new JournalFile(stateDir);
  const { configFile } = await store.read();
  if (configFile === undefined || configFile.digest === digest) return configFile;
  await store.update((journal) => ({ ...journal, configFile: undefined }));
}

/** Starts to record revisions, and to restore the settings after an automatic rollback. */
export function connectRollback(
  runningServices: Services,
  configuration: Configuration,
  telemetry: Telemetry,
  reportBug: (where: string, error: unknown) => void,
): { readonly revisions: RevisionHistory; readonly rollback: Rollback } {
  const { supervisor } = runningServices;
  const services = new ServiceRollbacks(runningServices);
  const revisions = new RevisionHistory({
    journal: runningServices.getJournal(),
    services,
    getSettings: () => configuration.running,
    findRequester: (source, requests) => telemetry.findRequester(source, requests),
  });
  supervisor.subscribe(revisions.observe);
  supervisor.subscribe(({ service, fact }) => {
    if (fact.kind !== "probation_ended" || !fact.isRolledBack) return;
    restoreSettingsOfLastGoodPlan(service, services.getLastGoodPlan(service), revisions, configuration)
      .catch((error) => reportBug("restoring the last good settings", error));
  });
  return { revisions, rollback: new Rollback({ configuration, history: revisions, control: supervisor, services }) };
}

/** Finds the bootstrap and the binary of a revision, and hands over to them. */
class ServiceRollbacks implements RollbackServices {
  constructor(private readonly services: Services) {}

  getServingEpoch(name: string) {
    return this.services.findService(name)?.service.newest;
  }

  getLastGoodPlan(name: string) {
    return this.services.findService(name)?.service.lastGood;
  }

  preflight(name: string, config: ServiceConfig) {
    return this.services.preflight(name, config);
  }

  countActiveConnections(name: string) {
    return this.services.countActiveConnections(name);
  }

  async hashBinary(name: string, digest: string): Promise<string> {
    const adapters = this.services.findService(name)?.adapters;
    await adapters?.closeBinaries();
    return adapters?.shownDigest(digest) ?? digest;
  }

  async readSnapshot(name: string, snapshot: string): Promise<Uint8Array | undefined> {
    return await this.services.findService(name)?.adapters.readSnapshot(snapshot);
  }

  async findBinaryByName(name: string, binaryName: string): Promise<RevisionBinary | Refusal> {
    const { adapters, config: { envoyPath } } = this.services.findService(name)!;
    if (binaryName === "installed") {
      const digest = await adapters.identifyBinary(envoyPath);
      if (digest === undefined) return refusal("binary_missing", `${envoyPath} is missing or is not an executable`);
      return { sha256: await this.hashBinary(name, digest), path: envoyPath };
    }
    const store = adapters.binaryStore;
    const found = (await store?.list(undefined))?.filter(({ digest }) => digest.startsWith(binaryName)) ?? [];
    if (store === undefined || found.length !== 1) {
      const what = found.length === 0 ? "no stored binary has" : `${found.length} stored binaries have`;
      return refusal("stored_binary_unknown", `${what} a digest that starts with ${binaryName}`);
    }
    const [{ digest, version }] = found as [typeof found[number]];
    return { sha256: digest, path: store.getBinaryPath(digest), version };
  }

  async prepareRollback(
    name: string,
    config: ServiceConfig,
    { snapshot, binary: wanted, slot }: ServiceRevision,
    options: Pick<RestartOptions, "force" | "cold">,
  ): Promise<PreparedRollback | Refusal> {
    const { adapters, service } = this.services.findService(name)!;
    if (await adapters.readSnapshot(snapshot) === undefined) {
      return refusal("bootstrap_missing", `the snapshot ${snapshot} of its bootstrap no longer exists`);
    }
    const file = await readAndHashFile(config.envoyConfig);
    const bootstrap = file.kind === "read" ? file.digest : undefined;
    // The other container runs its own binary, and its own preflight.
    if (slot !== undefined && config.slot !== undefined && slot !== config.slot) {
      return this.#prepareHandoff(name, options, { snapshot, isInOtherSlot: true, fileDigests: { bootstrap } });
    }
    const store = adapters.binaryStore;
    const storedDigest = store?.getStoredDigest(wanted.path);
    const unsafe = storedDigest === undefined ? undefined : await store?.verify(storedDigest);
    if (unsafe !== undefined) return unsafe;
    const binary = await adapters.findBinary(wanted.sha256, wanted.path);
    if (binary === undefined) {
      const detail = `its binary ${formatBinary(wanted)} is no longer at ${wanted.path}; install that Envoy again`;
      return refusal("binary_missing", detail);
    }
    const preflight = await adapters.preflightForConfig(config).run({
      depth: "full",
      provenKeys: [],
      joining: false,
      snapshot,
      binary,
      force: options.force,
      hotRestartVersion: options.cold ? undefined : service.newest?.hotRestartVersion,
    }, new AbortController().signal);
    if (preflight.kind === "refused") return preflight.refusal;
    const installed = storedDigest === undefined ? await adapters.identifyBinary(config.envoyPath) : undefined;
    const rollbackTo = { snapshot, binary, fileDigests: { bootstrap, binary: installed } };
    const switcher = this.services.binaries.findSwitcher(name);
    if (switcher === undefined || (await store?.readSymlinkTargets())?.current === storedDigest) {
      return this.#prepareHandoff(name, options, rollbackTo);
    }
    return {
      start: async () => {
        const result = await switcher.rollBack(storedDigest, wanted.version, { ...options, rollbackTo });
        return result.kind === "refused" ? result.refusal : result.request;
      },
    };
  }

  #prepareHandoff(name: string, options: RestartOptions, rollbackTo: RollbackTarget): PreparedRollback {
    const start = () =>
      this.services.supervisor.trigger(name, "rollback", { ...options, rollbackTo })?.request ??
        refusal("stopping", `service ${name} no longer exists`);
    return { start: () => Promise.resolve(start()) };
  }
}
