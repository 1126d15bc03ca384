/**
 * `epochd validate`: runs the preflight for the flags of `epochd run`, without the checks that depend on this machine
 * (free addresses, the running Envoy, the binary store).
 *
 * @module
 */

import type { Command } from "commander";
import { basename } from "node:path";
import { readText } from "../base/content.ts";
import { describeHealthCheckPauses } from "../adapters/bootstrap/health_checks.ts";
import { type BootstrapSummary, hasListeners } from "../adapters/preflight/bootstrap.ts";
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
    // A path in epochd.yaml is the one that the service uses, so its extension must be right.
    const extension = "envoy-config" in flags ? await inferMissingExtension(config.envoyConfig) : undefined;
    const warnings: string[] = [];
    const outcome = await runStandalonePreflight(config, {
      defaultConcurrency: countUsableCpus(),
      extension,
      onPassed: (_, bootstrap) => warnings.push(...listWarnings(bootstrap)),
    });
    ok &&= outcome.kind === "passed";
    services[name] = outcome.kind === "passed"
      ? {
        outcome: "valid",
        bootstrapDigest: outcome.plan.bootstrap,
        extension,
        warnings,
        filesUnchecked: outcome.filesUnchecked,
      }
      : { outcome: "refused", refusal: outcome.refusal.name, detail: outcome.refusal.detail };
    if (json === true) continue;
    printOutcome(config, outcome, terminal, extension);
    for (const warning of warnings) terminal.err(`${sanitiseLine(`${config.envoyConfig}: warning: ${warning}`)}\n`);
  }
  if (json === true) terminal.out(`${JSON.stringify({ ok, services }, undefined, 2)}\n`);
  return ok ? exitCode.ok : exitCode.refused;
}

function listWarnings(bootstrap: BootstrapSummary): readonly string[] {
  const pause = describeHealthCheckPauses(bootstrap.healthCheckPauses, bootstrap.namedFiles);
  return [
    ...hasListeners(bootstrap)
      ? []
      : ["it has neither static listeners nor LDS, so a service that has some refuses it"],
    ...pause === undefined ? [] : [`${pause.problem}: ${pause.fix}`],
  ];
}

/**
 * Returns the extension that a file under a temporary name needs, or undefined if Envoy reads it correctly as it is.
 * Puppet appends to the final name, and Ansible replaces it.
 */
async function inferMissingExtension(path: string): Promise<string | undefined> {
  const [, extension, suffix] = /^.*(\.(?:ya?ml|json|pb_text|pb$))(?![a-z])(.*)$/i.exec(basename(path)) ?? [];
  if (extension !== undefined) return suffix === "" ? undefined : extension;
  const text = await readText(path).catch(() => "");
  if (/^\s*\{\s*"/.test(text)) return undefined;
  if (/[^\P{Cc}\s]/u.test(text)) return ".pb";
  // In YAML a colon follows the name of a top-level field.
  return /^\w+ *\{/m.test(text) ? ".pb_text" : ".yaml";
}

function printOutcome(
  { envoyConfig, envoyPath }: ServiceConfig,
  outcome: PreflightOutcome,
  terminal: Terminal,
  extension: string | undefined,
): void {
  const toLine = (text: string) => `${sanitiseLine(`${envoyConfig}: ${text}`)}\n`;
  if (outcome.kind === "refused") {
    return terminal.err(toLine(`refused (${outcome.refusal.name}): ${outcome.refusal.detail}`));
  }
  const condition = extension === undefined ? "" : `, under a name that ends in ${extension}`;
  terminal.out(toLine(`bootstrap ${shortDigest(outcome.plan.bootstrap)} is valid for ${envoyPath}${condition}`));
  if (outcome.filesUnchecked !== undefined) {
    terminal.err(toLine(`warning: file-based xDS was not fully checked: ${outcome.filesUnchecked}`));
  }
}

const examples = `
Examples:
  epochd validate --envoy-config envoy.yaml
  epochd validate --envoy-config envoy.yaml --envoy-path ./envoy-1.40.0
  epochd validate --config epochd.yaml --json

It takes the flags of \`epochd run\`, binds no address and does not contact a supervisor. The file in --envoy-config
may have any name, as Ansible's \`validate\` and Puppet's \`validate_cmd\` need. Log files that Envoy creates are removed.

Exit codes: 0 valid, 1 refused or Envoy could not validate it, 2 usage or configuration error.`;
