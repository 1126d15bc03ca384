/**
 * `epochd validate`: runs the preflight for the flags of `epochd run`, without the checks that depend on this machine
 * (free addresses, the running Envoy, the binary store).
 *
 * @module
 */

import type { Command } from "commander";
import { runStandalonePreflight } from "../adapters/preflight/standalone_preflight.ts";
import { countUsableCpus } from "../adapters/system/cpus.ts";
import { exitCode } from "../cli/exit_code.ts";
import type { Terminal } from "../cli/output/terminal.ts";
import { addRunOptions, getFlagValues, loadConfigFromFlags } from "../cli/run_options.ts";
import { formatProblem } from "../config/rules/problem.ts";
import { sanitiseLine, shortDigest } from "../observe/format.ts";
import type { PreflightOutcome } from "../runtime/service/ports.ts";
import type { ServiceConfig } from "../settings/service_config.ts";
import { replacePipeWithCopy } from "./run_command.ts";

/** Defines the flags and the action of `epochd validate`. */
export function defineValidateCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  command.option("--json", "print the result as JSON");
  addRunOptions(command);
  command.addHelpText("after", examples).action(async () => setExitCode(await validateServices(command, terminal)));
}

async function validateServices(command: Command, terminal: Terminal): Promise<number> {
  const { json, ...flags } = getFlagValues(command);
  const piped = await replacePipeWithCopy(flags, "--envoy-config");
  const loaded = piped.kind === "refused"
    ? piped
    : (await loadConfigFromFlags(piped.flags, Deno.env.toObject())).loaded;
  if (loaded.kind === "refused") {
    for (const problem of loaded.problems) terminal.err(`error: ${sanitiseLine(formatProblem(problem))}\n`);
    return exitCode.usage;
  }
  const services: Record<string, object> = {};
  let ok = true;
  for (const [name, config] of Object.entries(loaded.config.services)) {
    const outcome = await runStandalonePreflight(config, { defaultConcurrency: countUsableCpus() });
    ok &&= outcome.kind === "passed";
    services[name] = outcome.kind === "passed"
      ? { outcome: "valid", bootstrapDigest: outcome.plan.bootstrap, filesUnchecked: outcome.filesUnchecked }
      : { outcome: "refused", refusal: outcome.refusal.name, detail: outcome.refusal.detail };
    if (json !== true) printOutcome(config, outcome, terminal);
  }
  if (json === true) terminal.out(`${JSON.stringify({ ok, services }, undefined, 2)}\n`);
  return ok ? exitCode.ok : exitCode.refused;
}

function printOutcome({ envoyConfig, envoyPath }: ServiceConfig, outcome: PreflightOutcome, terminal: Terminal): void {
  const toLine = (text: string) => `${sanitiseLine(`${envoyConfig}: ${text}`)}\n`;
  if (outcome.kind === "refused") {
    return terminal.err(toLine(`refused (${outcome.refusal.name}): ${outcome.refusal.detail}`));
  }
  terminal.out(toLine(`bootstrap ${shortDigest(outcome.plan.bootstrap)} is valid for ${envoyPath}`));
  if (outcome.filesUnchecked !== undefined) {
    terminal.err(toLine(`warning: file-based xDS was not fully checked: ${outcome.filesUnchecked}`));
  }
}

const examples = `
Examples:
  epochd validate --envoy-config envoy.yaml
  epochd validate --envoy-config envoy.yaml --envoy-path ./envoy-1.40.0
  epochd validate --config epochd.yaml --json

It takes the flags of \`epochd run\`, binds no address and does not contact a supervisor.

Exit codes: 0 valid, 1 refused or Envoy could not validate it, 2 usage or configuration error.`;
