/**
 * `epochd envoy`, a drop-in replacement for the Envoy binary.
 *
 * @module
 */

import { prepareStateDir } from "../../adapters/files/state_dir.ts";
import { predecessor } from "../../adapters/peers/successor_supervisor.ts";
import { exec } from "../../adapters/system/exec.ts";
import { reason } from "../../base/errors.ts";
import { absolutePath } from "../../base/start_directory.ts";
import type { Terminal } from "../../cli/output/terminal.ts";
import { chooseBaseId, loadChosen } from "../../cli/run_options.ts";
import { type FlagValues, variableOf } from "../../config/fields/flags.ts";
import { findExecutable } from "../../config/rules/paths.ts";
import { type Problem, problemLine, shown } from "../../config/rules/problem.ts";
import { oneLine } from "../../observe/words.ts";
import { runLoaded } from "../run_command.ts";
import { bootstrapFlags, type OnExit } from "./bootstrap_flags.ts";
import { type Supervised, translate } from "./command_line.ts";
import { type DefaultPaths, findDefaultPaths } from "./default_paths.ts";

/** The exit code with which Envoy reports a failed start. */
const FAILED = 1;

/**
 * An environment variable inherited by the process started as Envoy. If it is already set, that process is epochd
 * itself, which would recurse.
 */
const INSIDE = "EPOCHD_INSIDE";

/**
 * Runs Envoy with the given arguments, under a supervisor or directly (as for `--version`). Resolves to the exit code.
 */
export async function envoyCommand(args: readonly string[], terminal: Terminal): Promise<number> {
  const refuse = (problem: Problem) => {
    terminal.err(`error: ${oneLine(problemLine(problem))}\n`);
    return FAILED;
  };
  const asked = variable("envoy-path") ?? "envoy";
  const refuseEnvoy = (why: string, path = asked) =>
    refuse({
      where: variableOf("envoy-path"),
      value: shown(path),
      expected: `${why}, expected Envoy's own executable`,
    });
  if (Deno.env.get(INSIDE) !== undefined && predecessor() === undefined) return refuseEnvoy("is epochd");
  Deno.env.set(INSIDE, "1");
  const envoyPath = findExecutable(asked, Deno.env.get("PATH") ?? "");
  const translated = translate(args, variable("base-id") !== undefined);
  if (translated.kind === "refused") return refuse(translated.problem);
  if (translated.kind === "supervised") {
    const cleanUps: (() => Promise<void>)[] = [];
    try {
      const outcome = await supervise(translated, envoyPath, terminal, (cleanUp) => cleanUps.unshift(cleanUp));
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
function variable(flag: string): string | undefined {
  return Deno.env.get(variableOf(flag)) || undefined;
}

/**
 * Runs Envoy under a supervisor. Resolves to the exit code, or to the problem that prevented the start. If `envoyPath`
 * is undefined, epochd.yaml must set it.
 */
async function supervise(
  asked: Supervised,
  envoyPath: string | undefined,
  terminal: Terminal,
  onExit: OnExit,
): Promise<number | Problem> {
  // Environment variables override flags here: the user sets them for epochd, but cannot change the launcher's flags.
  const flags: Supervised["flags"] = Object.fromEntries(
    Object.entries(asked.flags).filter(([flag]) => variable(flag) === undefined),
  );
  const config = flags["envoy-config"] ?? variable("envoy-config");
  if ((config ?? flags.config ?? variable("config") ?? asked.configYaml) === undefined) {
    return { where: "--config-path", expected: "missing, and so is --config-yaml" };
  }
  const variables = Deno.env.toObject();
  const chosen = await chooseBaseId(flags, variables);
  const baseId = String(chosen ?? flags["base-id"] ?? variable("base-id") ?? 0);
  const [given, socket] = [variable("state-dir"), variable("api-socket")];
  // Look for default paths only if one is needed, because the search creates a directory.
  const paths: DefaultPaths = given !== undefined && socket !== undefined
    ? { stateDir: given, apiSocket: socket }
    : await findDefaultPaths(baseId);
  const { warning, temporaryDir } = paths;
  if (warning !== undefined) terminal.err(`epochd: ${oneLine(warning)}\n`);
  if (temporaryDir !== undefined) onExit(() => Deno.remove(temporaryDir, { recursive: true }));
  const stateDir = given === undefined ? paths.stateDir : absolutePath(given);
  // The base ID was chosen automatically, so no later run will reuse this state directory.
  if (chosen !== undefined && given === undefined && warning === undefined) {
    onExit(() => Deno.remove(stateDir, { recursive: true }));
  }
  const isInline = config === undefined && asked.configYaml !== undefined;
  const untrusted = isInline ? await prepareStateDir(stateDir) : undefined;
  if (untrusted !== undefined) return { where: variableOf("state-dir"), expected: `cannot ${untrusted}` };
  const more = (variable("envoy-arg") ?? "").split("\n").filter((line) => line !== "");
  let bootstrap: FlagValues;
  try {
    bootstrap = await bootstrapFlags(asked, config, [...asked.passed, ...more], stateDir, onExit);
  } catch (error) {
    return { where: variableOf("state-dir"), value: shown(stateDir), expected: reason(error) };
  }
  const asGiven = await loadChosen({ ...flags, ...bootstrap }, variables, chosen, {
    names: asked.names,
    defaults: {
      ...asked.defaults,
      ...(envoyPath === undefined ? {} : { "envoy-path": envoyPath }),
      "state-dir": stateDir,
      "api-socket": paths.apiSocket,
    },
  });
  return await runLoaded(asGiven, terminal) === 0 ? 0 : FAILED;
}
