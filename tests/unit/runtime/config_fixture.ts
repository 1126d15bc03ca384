/**
 * A test fixture that runs the real configuration manager on a temporary epochd.yaml, with fake services.
 *
 * @module
 */

import assert from "node:assert/strict";
import { ConfigHistory } from "../../../lib/config/file/history.ts";
import type { FlagValues } from "../../../lib/config/fields/flags.ts";
import type { Variables } from "../../../lib/config/fields/flags.ts";
import { loadRunConfig } from "../../../lib/config/load.ts";
import { formatProblem } from "../../../lib/config/rules/problem.ts";
import type { LogConfig } from "../../../lib/config/run_config.ts";
import { serializeConfig } from "../../../lib/config/fields/serialize.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { Configuration } from "../../../lib/runtime/configuration/configuration.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { FakeServices } from "./fake_services.ts";

export interface ConfigFixture extends AsyncDisposable {
  readonly dir: TempDir;
  /** Path of epochd.yaml. */
  readonly path: string;
  readonly runningServices: FakeServices;
  readonly configuration: Configuration;
  readonly logged: SupervisorFact[];
  readonly logs: LogConfig[];
  stopping: boolean;
  /** Returns the current contents of epochd.yaml. */
  readYaml(): string;
  /** Replaces the first occurrence of `from` in epochd.yaml. Fails the test if there is none. */
  editYaml(from: string, to: string): void;
}

export interface ConfigFixtureOptions {
  readonly dir?: TempDir;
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
  const dir = options.dir ?? tempDir();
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
  const logged: SupervisorFact[] = [];
  const logs: LogConfig[] = [];
  const state = { stopping: false };
  const configuration = new Configuration({
    loaded,
    runningServices,
    history: new ConfigHistory(dir.at("state")),
    log: (fact) => void logged.push(fact),
    applyLogConfig: (log) => void logs.push(log),
    applyApiConfig: () => {},
    isStopping: () => state.stopping,
  }, serializeConfig(loaded.fields));
  await configuration.recordInitialConfig();
  return Object.assign(state, {
    dir,
    path,
    runningServices,
    configuration,
    logged,
    logs,
    readYaml: () => Deno.readTextFileSync(path),
    editYaml: (from: string, to: string) => {
      const before = Deno.readTextFileSync(path);
      assert.ok(before.includes(from), `${from} is not in ${before}`);
      Deno.writeTextFileSync(path, before.replace(from, to));
    },
    async [Symbol.asyncDispose]() {
      if (options.dir === undefined) await dir[Symbol.asyncDispose]();
    },
  });
}
