/**
 * The `epochd run` command: loads the configuration and starts the supervisor.
 *
 * @module
 */

import type { Command } from "commander";
import { exitCode } from "../cli/exit_code.ts";
import type { Terminal } from "../cli/output/terminal.ts";
import { type ConfigFromFlags, getFlagValues, loadConfigFromFlags } from "../cli/run_options.ts";
import { formatProblem } from "../config/rules/problem.ts";
import { sanitiseLine } from "../observe/format.ts";

export const runExamples = `
Examples:
  epochd run --envoy-config envoy.yaml
  epochd run --envoy-config /etc/envoy/envoy.yaml --drain-time 10s --parent-shutdown-time 15s
  epochd run --envoy-config envoy.yaml --envoy-arg --component-log-level --envoy-arg upstream:debug
  epochd run --config epochd.yaml

Signals: SIGHUP hot restarts Envoy. SIGTERM and SIGINT drain and exit. SIGUSR1 reopens the logs of Envoy and epochd.
Exit codes: 0 epochd or Envoy was asked to stop, 1 the serving epoch crashed, 2 usage or configuration error,
3 preflight failed at startup, 4 no epoch became LIVE in time, 70 internal error.`;

/** Runs `epochd run` with the parsed flags and resolves to the exit code. */
export async function loadConfigAndRunSupervisor(command: Command, terminal: Terminal): Promise<number> {
  return await runSupervisorIfConfigValid(
    await loadConfigFromFlags(getFlagValues(command), Deno.env.toObject()),
    terminal,
  );
}

/** Prints the configuration's problems, or runs the supervisor if there are none. Resolves to the exit code. */
export async function runSupervisorIfConfigValid(
  { loaded, chosenBaseId }: ConfigFromFlags,
  terminal: Terminal,
): Promise<number> {
  if (loaded.kind === "refused") {
    for (const problem of loaded.problems) terminal.err(`error: ${sanitiseLine(formatProblem(problem))}\n`);
    return exitCode.usage;
  }
  const { runSupervisor } = await import("./run.ts");
  const code = await runSupervisor(loaded, chosenBaseId);
  if (chosenBaseId !== undefined) {
    await (await import("../adapters/envoy/free_base_id.ts")).removeSharedMemoryIfUnused(chosenBaseId);
  }
  return code;
}
