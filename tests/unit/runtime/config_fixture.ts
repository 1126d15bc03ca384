/**
 * A test fixture that runs the real configuration manager on a temporary epochd.yaml, with fake services.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { FlagValues } from "../../../lib/config/fields/flags.ts";
import type { Variables } from "../../../lib/config/fields/flags.ts";
import { loadRunConfig } from "../../../lib/config/load.ts";
import { formatProblem } from "../../../lib/config/rules/problem.ts";
import type { LogConfig } from "../../../lib/config/run_config.ts";
import { serializeConfig } from "../../../lib/config/fields/serialize.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { Configuration } from "../../../lib/runtime/configuration/configuration.ts";
import { RevisionHistory } from "../../../lib/runtime/rollback/revision_history.ts";
import { Rollback } from "../../../lib/runtime/rollback/rollback.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { FakeEpochs } from "./fake_epochs.ts";
import { FakeServices } from "./fake_services.ts";
import { JournalFile } from "../../../lib/adapters/rollback/journal_file.ts";

export interface SupervisorFixture {
  readonly dir: TempDir;
  /** Path of epochd.yaml. */
  readonly path: string;
  readonly runningServices: FakeServices;
  readonly configuration: Configuration;
  readonly epochs: FakeEpochs;
  readonly journal: JournalFile;
  readonly revisions: RevisionHistory;
  readonly rollback: Rollback;
  readonly logged: SupervisorFact[];
  readonly logs: LogConfig[];
  stopping: boolean;
  /** Returns the current contents of epochd.yaml. */
  readYaml(): string;
  /** Replaces the first occurrence of `from` in epochd.yaml. Fails the test if there is none. */
  editYaml(from: string, to: string): void;
  /** Starts another supervisor in the same directory, with a new epochd.yaml. It is disposed with the first one. */
  startAnother(options?: ConfigFixtureOptions): Promise<SupervisorFixture>;
}

export interface ConfigFixture extends SupervisorFixture, AsyncDisposable {}

export interface ConfigFixtureOptions {
  readonly flags?: FlagValues;
  readonly environment?: Variables;
  /** If false, the service is configured by flags and there is no epochd.yaml. */
  readonly file?: boolean;
  readonly text?: (paths: { readonly bootstrap: string; readonly envoy: string; readonly dir: string }) => string;
}

export const makeTwoServicesYaml: NonNullable<ConfigFixtureOptions["text"]> = ({ bootstrap, envoy, dir }) =>
  `# a header comment
services:
  edge: # the public proxy
    envoy_path: ${envoy}
    envoy_config: ${bootstrap}
    base_id: 1
    concurrency: 1
    drain_time: 10s # an inline comment
    state_dir: ${dir}/state
  core:
    envoy_path: ${envoy}
    envoy_config: ${bootstrap}
    base_id: 2
    concurrency: 1
log:
  level: info
`;

export async function createConfigFixture(options: ConfigFixtureOptions = {}): Promise<ConfigFixture> {
  const dir = tempDir();
  const histories: RevisionHistory[] = [];
  return Object.assign(await startSupervisor(dir, histories, options), {
    async [Symbol.asyncDispose]() {
      await waitForJournalWrites(histories);
      await dir[Symbol.asyncDispose]();
    },
  });
}

/** Refusals and revisions are written in the background. A read waits for the writes before it. */
async function waitForJournalWrites(histories: readonly RevisionHistory[]): Promise<void> {
  await Promise.all(histories.map((history) => history.list()));
}

/** @param histories Those of all supervisors in `dir`. The new one is added. */
async function startSupervisor(
  dir: TempDir,
  histories: RevisionHistory[],
  options: ConfigFixtureOptions = {},
): Promise<SupervisorFixture> {
  await waitForJournalWrites(histories);
  const envoy = dir.write("envoy", "#!/bin/false\n");
  Deno.chmodSync(envoy, 0o755);
  const bootstrap = dir.write("envoy.yaml", "{}\n");
  dir.write("other.yaml", "{}\n");
  Deno.mkdirSync(dir.at("state"), { recursive: true });
  const text = (options.text ?? makeTwoServicesYaml)({ bootstrap, envoy, dir: dir.path });
  const path = options.file === false ? dir.at("none.yaml") : dir.write("epochd.yaml", text);
  const base: FlagValues = options.file === false
    ? { "envoy-path": envoy, "envoy-config": bootstrap, "state-dir": dir.at("state") }
    : { config: path };
  const loaded = await loadRunConfig({ ...base, ...options.flags }, options.environment ?? {});
  if (loaded.kind === "refused") assert.fail(loaded.problems.map(formatProblem).join("\n"));
  const runningServices = new FakeServices(Object.keys(loaded.config.services));
  const epochs = new FakeEpochs((name) => runningServices.configs.get(name) ?? loaded.config.services[name]!);
  runningServices.onRequested = (name, source, request) => epochs.begin(name, source, {}, [request]);
  const logged: SupervisorFact[] = [];
  const journal = new JournalFile(dir.at("state"), (problem) => logged.push({ kind: "journal_failed", problem }));
  const logs: LogConfig[] = [];
  const state = { stopping: false };
  const configuration: Configuration = new Configuration({
    loaded,
    runningServices,
    journal,
    onApplied: (change) => revisions.onSettingsChanged(change),
    log: (fact) => void logged.push(fact),
    applyLogConfig: (log) => void logs.push(log),
    applyApiConfig: () => {},
    isStopping: () => state.stopping,
  }, serializeConfig(loaded.fields));
  const revisions = new RevisionHistory({
    journal,
    services: epochs,
    getSettings: () => configuration.running.written,
    findRequester: (source) => ({ who: source }),
  });
  histories.push(revisions);
  const rollback = new Rollback({ configuration, history: revisions, services: epochs });
  epochs.control.subscribe(revisions.observe);
  for (const name of Object.keys(loaded.config.services)) epochs.start(name);
  await revisions.list();
  return Object.assign(state, {
    dir,
    path,
    runningServices,
    configuration,
    epochs,
    journal,
    revisions,
    rollback,
    logged,
    logs,
    readYaml: () => Deno.readTextFileSync(path),
    editYaml: (from: string, to: string) => {
      const before = Deno.readTextFileSync(path);
      assert.ok(before.includes(from), `${from} is not in ${before}`);
      Deno.writeTextFileSync(path, before.replace(from, to));
    },
    startAnother: (next?: ConfigFixtureOptions) => startSupervisor(dir, histories, next),
  });
}
