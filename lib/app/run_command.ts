/**
 * The `epochd run` command: loads the configuration and starts the supervisor.
 *
 * @module
 */

import { isAbsolute } from "node:path";
import type { Command } from "commander";
import { copyBootstrapIfPiped } from "../adapters/bootstrap/piped_bootstrap.ts";
import { removeDefaultPaths } from "../adapters/files/default_paths.ts";
import { findRunningPredecessor } from "../adapters/peers/predecessor_supervisors.ts";
import { resolveFromStartDirectory } from "../base/start_directory.ts";
import { exitCode } from "../cli/exit_code.ts";
import type { Terminal } from "../cli/output/terminal.ts";
import { type ConfigFromFlags, getFlagValues, loadConfigFromFlags } from "../cli/run_options.ts";
import { flagToEnvVarName, type FlagValues } from "../config/fields/flags.ts";
import type { LoadedConfig } from "../config/load.ts";
import { formatProblem, formatProblemValue } from "../config/rules/problem.ts";
import { sanitiseLine } from "../observe/format.ts";
import type { RunConfig } from "../config/run_config.ts";
import { checkBootstrapAndBinaryPaths } from "../config/rules/paths.ts";

export const runExamples = `
Examples:
  epochd run --envoy-config envoy.yaml
  epochd run --envoy-config /etc/envoy/envoy.yaml --drain-time 10s --parent-shutdown-time 15s
  epochd run --envoy-config envoy.yaml --envoy-arg --component-log-level --envoy-arg upstream:debug
  epochd run --config epochd.yaml

Signals: SIGHUP hot restarts Envoy. SIGTERM and SIGINT drain and exit. SIGUSR1 reopens the logs of Envoy and epochd.
Exit codes: 0 stopped on request, 1 the serving epoch crashed, 2 usage or configuration error, 3 preflight failed at
startup, 4 no epoch became LIVE in time, 70 internal error.`;

/** Runs `epochd run` with the parsed flags and resolves to the exit code. */
export async function loadConfigAndRunSupervisor(command: Command, terminal: Terminal): Promise<number> {
  const piped = await replacePipeWithCopy(getFlagValues(command), "--envoy-config");
  const config = piped.kind === "refused"
    ? { loaded: piped }
    : await loadConfigFromFlags(piped.flags, Deno.env.toObject());
  return await runSupervisorIfConfigValid(config, terminal);
}

/**
 * If the bootstrap is a pipe, reads it and returns flags that name its copy in memory. Otherwise returns `flags`.
 *
 * @param flagName The spelling of `--envoy-config` for an error message.
 */
export async function replacePipeWithCopy<Flags extends FlagValues>(
  flags: Flags,
  flagName: string,
): Promise<{ readonly kind: "ok"; readonly flags: Flags } | Extract<LoadedConfig, { kind: "refused" }>> {
  const variable = flagToEnvVarName("envoy-config");
  const path = flags["envoy-config"] ?? Deno.env.get(variable);
  if (typeof path !== "string" || path === "") return { kind: "ok", flags };
  const isUpgradeSuccessor = findRunningPredecessor() !== undefined;
  const copy = await copyBootstrapIfPiped(resolveFromStartDirectory(path), { isUpgradeSuccessor });
  switch (copy.kind) {
    case "not_a_pipe":
      return { kind: "ok", flags };
    case "copied":
      return { kind: "ok", flags: { ...flags, "envoy-config": copy.path } };
    case "failed": {
      const where = "envoy-config" in flags ? flagName : variable;
      return { kind: "refused", problems: [{ where, value: formatProblemValue(path), expected: copy.problem }] };
    }
  }
}

/** Prints the configuration's problems, or runs the supervisor if there are none. Resolves to the exit code. */
export async function runSupervisorIfConfigValid(
  { loaded: given, chosen }: ConfigFromFlags,
  terminal: Terminal,
): Promise<number> {
  const withoutFiles = given.kind === "refused" ? given.withoutFiles : undefined;
  const loaded = withoutFiles && await hasCopiesOfMissingFiles(withoutFiles.config) ? withoutFiles : given;
  if (loaded.kind === "refused") {
    for (const problem of loaded.problems) terminal.err(`error: ${sanitiseLine(formatProblem(problem))}\n`);
    return exitCode.usage;
  }
  const { runSupervisor } = await import("./run.ts");
  const code = await runSupervisor(loaded, chosen);
  // No later run will reuse a random base ID.
  if (chosen?.why === "auto") {
    await (await import("../adapters/envoy/free_base_id.ts")).removeSharedMemoryIfUnused(chosen.baseId);
    const { apiSocket, services } = loaded.config;
    await removeDefaultPaths(chosen.baseId, [apiSocket, ...Object.values(services).map(({ stateDir }) => stateDir)]);
  }
  return code;
}

/** Whether each unusable bootstrap and binary has served before, so that the start can fall back to the last good plan. */
async function hasCopiesOfMissingFiles({ services }: RunConfig): Promise<boolean> {
  const { JournalFile } = await import("../adapters/rollback/journal_file.ts");
  const { hasSavedContent } = await import("../adapters/rollback/saved_plans.ts");
  for (const config of Object.values(services)) {
    const { envoyConfig, envoyPath, stateDir } = config;
    const journal = await new JournalFile(stateDir).read();
    const problems = checkBootstrapAndBinaryPaths(
      envoyConfig,
      isAbsolute(envoyPath) ? envoyPath : undefined,
      envoyPath,
      (key) => key,
    );
    const missing = problems.map(({ where }) => where === "envoy_config" ? "bootstrap" as const : "binary" as const);
    if (!missing.every((name) => hasSavedContent(journal, name, config))) return false;
  }
  return true;
}
