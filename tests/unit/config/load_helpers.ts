/**
 * Helpers that load the configuration of `epochd run` and assert that it is valid or invalid.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { FlagValues, Variables } from "../../../lib/config/fields/flags.ts";
import { loadRunConfig } from "../../../lib/config/load.ts";
import { formatProblem } from "../../../lib/config/rules/problem.ts";
import type { RunConfig } from "../../../lib/config/run_config.ts";
import type { TempDir } from "../../support/tempdir.ts";

/** Writes a placeholder Envoy executable and an empty bootstrap into `dir` and returns their paths. */
export function writeEnvoyFiles(dir: TempDir): { readonly bootstrap: string; readonly executable: string } {
  const executable = dir.write("bin/envoy", "#!/bin/false\n");
  Deno.chmodSync(executable, 0o755);
  return { bootstrap: dir.write("envoy.yaml", "{}\n"), executable };
}

/** Writes placeholder Envoy files into `dir` and returns `flags` plus the flags that point to them. */
export function withEnvoyFlags(dir: TempDir, flags: FlagValues = {}): FlagValues {
  const { bootstrap, executable } = writeEnvoyFiles(dir);
  return { "envoy-config": bootstrap, "envoy-path": executable, ...flags };
}

/** Returns the loaded configuration. Fails the test if the configuration is rejected. */
export async function loadValidConfig(flags: FlagValues, environment: Variables = {}): Promise<RunConfig> {
  const result = await loadRunConfig(flags, environment);
  if (result.kind === "refused") assert.fail(result.problems.map(formatProblem).join("\n"));
  return result.config;
}

/** Returns one message per configuration error. Fails the test if the configuration is accepted. */
export async function loadConfigErrors(flags: FlagValues, environment: Variables = {}): Promise<readonly string[]> {
  const result = await loadRunConfig(flags, environment);
  return result.kind === "refused" ? result.problems.map(formatProblem) : assert.fail("the configuration was accepted");
}
