/**
 * `epochd envoy`, a drop-in replacement for the Envoy binary.
 *
 * @module
 */

import { chooseDefaultPaths } from "../../adapters/files/default_paths.ts";
import { prepareStateDir } from "../../adapters/files/state_dir.ts";
import { findRunningPredecessor } from "../../adapters/peers/predecessor_supervisors.ts";
import { exec } from "../../adapters/system/libc.ts";
import { describeError } from "../../base/errors.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import type { Terminal } from "../../cli/output/terminal.ts";
import { chooseBaseId, loadConfigWithBaseId } from "../../cli/run_options.ts";
import { flagToEnvVarName, type FlagValues } from "../../config/fields/flags.ts";
import { findExecutable } from "../../config/rules/paths.ts";
import { formatProblem, formatProblemValue, type Problem } from "../../config/rules/problem.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { replacePipeWithCopy, runSupervisorIfConfigValid } from "../run_command.ts";
import { buildBootstrapFlags, type OnExit } from "./bootstrap_flags.ts";
import { type SupervisedArgs, translateEnvoyArgs } from "./command_line.ts";

/** The exit code with which Envoy reports a failed start. */
const EXIT_FAILED = 1;

/**
 * An environment variable inherited by the process started as Envoy. If it is already set, that process is epochd
 * itself, which would recurse.
 */
const RECURSION_GUARD = "EPOCHD_INSIDE";

/**
 * Runs Envoy with the given arguments, under a supervisor or directly (as for `--version`). Resolves to the exit code.
 */
export async function runAsEnvoyDropIn(args: readonly string[], terminal: Terminal): Promise<number> {
  const refuse = (problem: Problem) => {
    terminal.err(`error: ${sanitiseLine(formatProblem(problem))}\n`);
    return EXIT_FAILED;
  };
  const configuredPath = readEnvVarForFlag("envoy-path") ?? "envoy";
  const refuseEnvoy = (why: string, path = configuredPath) =>
    refuse({
      where: flagToEnvVarName("envoy-path"),
      value: formatProblemValue(path),
      expected: `${why}, expected Envoy's own executable`,
    });
  if (Deno.env.get(RECURSION_GUARD) !== undefined && findRunningPredecessor() === undefined) {
    return refuseEnvoy("is epochd");
  }
  Deno.env.set(RECURSION_GUARD, "1");
  const envoyPath = findExecutable(configuredPath, Deno.env.get("PATH") ?? "");
  const translated = translateEnvoyArgs(args, readEnvVarForFlag("base-id") !== undefined);
  if (translated.kind === "refused") return refuse(translated.problem);
  if (translated.kind === "supervised") {
    const cleanUps: (() => Promise<void>)[] = [];
    try {
      const outcome = await superviseEnvoy(translated, envoyPath, terminal, (cleanUp) => cleanUps.unshift(cleanUp));
      return typeof outcome === "number" ? outcome : refuse(outcome);
    } finally {
      for (const cleanUp of cleanUps) await cleanUp().catch(() => {});
    }
  }
  if (envoyPath === undefined) return refuseEnvoy("is not in PATH");
  if (translated.why !== undefined) terminal.err(`epochd: ${translated.why}\n`);
  return refuseEnvoy(`cannot be executed (errno ${exec(envoyPath, args)})`, envoyPath);
}

/** Returns the value of the EPOCHD_* variable for a flag. An empty variable counts as unset. */
function readEnvVarForFlag(flag: string): string | undefined {
  return Deno.env.get(flagToEnvVarName(flag)) || undefined;
}

/**
 * Runs Envoy under a supervisor. Resolves to the exit code, or to the problem that prevented the start. If `envoyPath`
 * is undefined, epochd.yaml must set it.
 */
async function superviseEnvoy(
  translated: SupervisedArgs,
  envoyPath: string | undefined,
  terminal: Terminal,
  onExit: OnExit,
): Promise<number | Problem> {
  // Environment variables override flags here: the user sets them for epochd, but cannot change the launcher's flags.
  const piped = await replacePipeWithCopy(
    Object.fromEntries(
      Object.entries(translated.flags).filter(([flag]) => readEnvVarForFlag(flag) === undefined),
    ),
    "--config-path",
  );
  if (piped.kind === "refused") return piped.problems[0]!;
  const { flags } = piped;
  const config = flags["envoy-config"] ?? readEnvVarForFlag("envoy-config");
  if ((config ?? flags.config ?? readEnvVarForFlag("config") ?? translated.configYaml) === undefined) {
    return { where: "--config-path", expected: "missing, and so is --config-yaml" };
  }
  const variables = Deno.env.toObject();
  const chosen = await chooseBaseId(flags, variables);
  const baseId = chosen?.baseId ?? (Number(flags["base-id"] ?? readEnvVarForFlag("base-id")) || 0);
  const hasConfigFile = (flags.config ?? readEnvVarForFlag("config")) !== undefined;
  const stateDir = resolveFromStartDirectory(
    readEnvVarForFlag("state-dir") ?? chooseDefaultPaths(baseId, hasConfigFile).stateDir,
  );
  const isInline = config === undefined && translated.configYaml !== undefined;
  const untrusted = isInline ? await prepareStateDir(stateDir) : undefined;
  if (untrusted !== undefined) return { where: flagToEnvVarName("state-dir"), expected: untrusted };
  const more = (readEnvVarForFlag("envoy-arg") ?? "").split("\n").filter((line) => line !== "");
  let bootstrap: FlagValues;
  try {
    bootstrap = await buildBootstrapFlags(translated, config, [...translated.passed, ...more], stateDir, onExit);
  } catch (error) {
    return {
      where: flagToEnvVarName("state-dir"),
      value: formatProblemValue(stateDir),
      expected: describeError(error),
    };
  }
  const asGiven = await loadConfigWithBaseId({ ...flags, ...bootstrap }, variables, chosen, {
    names: translated.names,
    defaults: {
      ...translated.defaults,
      ...(envoyPath === undefined ? {} : { "envoy-path": envoyPath }),
      "state-dir": stateDir,
    },
  });
  return await runSupervisorIfConfigValid(asGiven, terminal) === 0 ? 0 : EXIT_FAILED;
}
