/**
 * `epochd config get|set|diff|schema|validate`.
 *
 * @module
 */

import type { Command } from "commander";
import { type ConfigChangeParams, createApiClient } from "../../api/client/client.ts";
import { getValueAtPath } from "../../config/file/edits.ts";
import { resolveFromStartDirectory } from "../../base/start_directory.ts";
import { findClosestMatch } from "../../base/closest_match.ts";
import { formatSettingValue } from "../../config/fields/format_value.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import { sanitiseLine } from "../../observe/format.ts";
import { apiSocketOption, createClientWithAuditReason, getApiSocketPath } from "../options.ts";
import {
  addConfigChangeOptions,
  type ChangeFlags,
  printConfigChangeResult,
  toChangeRequest,
} from "../change_options.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import type { Terminal } from "../output/terminal.ts";

type SetExitCode = (code: number) => void;

/** Registers the subcommands of `epochd config`. */
export function addConfigCommands(parent: Command, terminal: Terminal, setExitCode: SetExitCode): void {
  parent.addHelpText("after", examples);
  parent.command("get").description("print the running configuration or one of its fields")
    .argument("[FIELD]", "dotted path, such as services.edge.drain_time or services.edge")
    .option("--json", "print the result as JSON").addOption(apiSocketOption()).addHelpText("after", examples)
    .action(async (field: string | undefined, flags: ChangeFlags) =>
      setExitCode(await printRunningConfig(field, flags, terminal))
    );
  addConfigChangeOptions(
    parent.command("set").description(
      "change settings; dynamic settings apply immediately, others trigger a hot restart",
    )
      .argument(
        "<FIELD=VALUE...>",
        "assignment such as services.edge.drain_time=20s; an empty value (FIELD=) restores the default",
      ),
    true,
  ).addOption(apiSocketOption()).addHelpText("after", examples)
    .action(async (fields: readonly string[], flags: ChangeFlags) =>
      setExitCode(await patchRunningConfig(fields, flags, terminal))
    );
  parent.command("diff").description("show what would change if epochd.yaml or another file were applied")
    .argument("[FILE]", "file to compare with (default: the supervisor's epochd.yaml)")
    .option("--json", "print the result as JSON").addOption(apiSocketOption()).addHelpText("after", diffExamples)
    .action(async (file: string | undefined, flags: ChangeFlags) =>
      setExitCode(await printDiffAgainstRunningConfig(file, flags, terminal))
    );
  parent.command("schema").description("print the JSON Schema of epochd.yaml")
    .addHelpText("after", examples)
    .action(async () => {
      const { configJsonSchema } = await import("../../config/fields/json_schema.ts");
      terminal.out(`${JSON.stringify(configJsonSchema(), undefined, 2)}\n`);
      setExitCode(exitCode.ok);
    });
  parent.command("validate").description(
    "check a configuration file and its bootstraps with Envoy, like `epochd validate --config`",
  )
    .argument("<FILE>").option("--json", "print the result as JSON").addHelpText("after", validateExamples)
    .action(async (file: string, flags: ChangeFlags) => setExitCode(await validateConfig(file, flags, terminal)));
}

async function printRunningConfig(field: string | undefined, flags: ChangeFlags, terminal: Terminal): Promise<number> {
  const response = await createApiClient(getApiSocketPath(flags)).config();
  if (response.kind !== "ok") return reportFailure(response, terminal, flags.json === true);
  const value = field === undefined ? response.value : getValueAtPath(response.value, field.split("."));
  if (value === undefined) return reportUnknownField(field!, response.value, terminal);
  if (flags.json === true) terminal.out(`${JSON.stringify(value, undefined, 2)}\n`);
  else if (typeof value !== "object") terminal.out(`${value}\n`);
  else terminal.out((await import("../output/yaml_text.ts")).formatYaml(value));
  return exitCode.ok;
}

function reportUnknownField(field: string, config: SerializedConfig, terminal: Terminal): number {
  const parts = field.split(".");
  const known = listFieldPaths(config, parts.length);
  const meant = findClosestMatch(field, known);
  const hint = meant === undefined ? "epochd config get shows all fields" : `did you mean ${meant}?`;
  terminal.err(`error: ${sanitiseLine(field)}: no such field, or it has no value; ${hint}\n`);
  return exitCode.usage;
}

function listFieldPaths(value: unknown, depth: number): readonly string[] {
  if (depth === 0 || typeof value !== "object" || value === null || Array.isArray(value)) return [""];
  return Object.entries(value).flatMap(([key, inner]) =>
    listFieldPaths(inner, depth - 1).map((rest) => rest === "" ? key : `${key}.${rest}`)
  );
}

async function patchRunningConfig(fields: readonly string[], flags: ChangeFlags, terminal: Terminal): Promise<number> {
  let patch: unknown = {};
  for (const text of fields) {
    const equals = text.indexOf("=");
    const path = text.slice(0, equals).split(".");
    if (equals < 1 || path.includes("")) {
      terminal.err(`error: ${sanitiseLine(text)}: expected FIELD=VALUE, for example services.edge.drain_time=20s\n`);
      return exitCode.usage;
    }
    const value = parseFieldValue(text.slice(equals + 1));
    patch = mergePatchKeepingNull(patch, path.reduceRight<unknown>((inner, key) => ({ [key]: inner }), value));
  }
  return printConfigChangeResult(
    await createClientWithAuditReason(flags).patchConfig(patch, toChangeRequest(flags)),
    flags.json === true,
    terminal,
  );
}

/** Combines two JSON merge patches. Nulls are kept, because the server needs them to delete fields. */
function mergePatchKeepingNull(target: unknown, patch: unknown): unknown {
  if (typeof patch !== "object" || patch === null || Array.isArray(patch)) return patch;
  const merged = { ...target as Record<string, unknown> };
  for (const [key, value] of Object.entries(patch)) merged[key] = mergePatchKeepingNull(merged[key] ?? {}, value);
  return merged;
}

/**
 * Parses the VALUE of FIELD=VALUE: null if empty, JSON if it is a boolean, integer, list or quoted string, and
 * otherwise the text itself.
 */
function parseFieldValue(text: string): unknown {
  if (text === "") return null;
  if (!/^(?:true|false|-?\d{1,15}|\[.*\]|".*")$/s.test(text)) return text;
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

const DRY_RUN: ConfigChangeParams = { wait: "accepted", dryRun: true, force: false };

async function printDiffAgainstRunningConfig(
  file: string | undefined,
  flags: ChangeFlags,
  terminal: Terminal,
): Promise<number> {
  const client = createApiClient(getApiSocketPath(flags));
  const json = flags.json === true;
  let response;
  if (file === undefined) {
    const status = await client.status();
    if (status.kind !== "ok") return reportFailure(status, terminal, json);
    if (status.value.config?.path === undefined) {
      terminal.err(
        "error: the supervisor runs without an epochd.yaml: expected config diff FILE, or run --config FILE\n",
      );
      return exitCode.usage;
    }
    response = await client.reload(DRY_RUN);
  } else {
    const [{ readConfigFile }, { replaceConfigFlagWithFileName, formatProblem }] = await Promise.all([
      import("../../config/file/file.ts"),
      import("../../config/rules/problem.ts"),
    ]);
    const read = await readConfigFile(file);
    if (read.kind === "refused") {
      for (const problem of read.problems) {
        terminal.err(`error: ${sanitiseLine(formatProblem(replaceConfigFlagWithFileName(problem)))}\n`);
      }
      return exitCode.usage;
    }
    response = await client.putConfig(read.sections, { ...DRY_RUN, persist: false });
  }
  if (response.kind !== "ok") return reportFailure(response, terminal, json);
  const { changes, services } = response.value;
  const named = Object.entries(services).filter(([, { action }]) => action === "add" || action === "remove");
  if (json) terminal.out(`${JSON.stringify(response.value)}\n`);
  else {
    if (changes.length + named.length === 0) terminal.out("no differences\n");
    for (const { field, running, asked, lifecycle } of changes) {
      terminal.out(`${field}: ${formatSettingValue(running)} -> ${formatSettingValue(asked)} (${lifecycle})\n`);
    }
    for (const [name, { action }] of named) {
      terminal.out(`services.${name}: ${action === "add" ? "added" : "removed"}\n`);
    }
  }
  return changes.length + named.length === 0 ? exitCode.ok : exitCode.refused;
}

async function validateConfig(file: string, flags: ChangeFlags, terminal: Terminal): Promise<number> {
  const [{ loadRunConfig }, { replaceConfigFlagWithFileName, formatProblem }] = await Promise.all([
    import("../../config/load.ts"),
    import("../../config/rules/problem.ts"),
  ]);
  const loaded = await loadRunConfig({ config: file }, { PATH: Deno.env.get("PATH") });
  if (loaded.kind === "refused") {
    // Show the path as the user typed it.
    const given = (text: string) => text.replace(resolveFromStartDirectory(file), file);
    const problems = loaded.problems.map(replaceConfigFlagWithFileName).map((problem) => ({
      ...problem,
      where: given(problem.where),
    }));
    if (flags.json === true) terminal.out(`${JSON.stringify({ valid: false, problems })}\n`);
    for (const problem of problems) terminal.err(`error: ${sanitiseLine(formatProblem(problem))}\n`);
    return exitCode.refused;
  }
  const { runStandalonePreflight } = await import("../../adapters/preflight/standalone_preflight.ts");
  for (const config of Object.values(loaded.config.services)) {
    const outcome = await runStandalonePreflight(config, { defaultConcurrency: 1 });
    if (outcome.kind === "passed") continue;
    const { name, detail } = outcome.refusal;
    const problem = { where: config.envoyConfig, expected: `refused (${name}): ${detail}` };
    if (flags.json === true) terminal.out(`${JSON.stringify({ valid: false, problems: [problem] })}\n`);
    terminal.err(`error: ${sanitiseLine(formatProblem(problem))}\n`);
    return exitCode.refused;
  }
  const services = Object.keys(loaded.config.services);
  terminal.out(
    flags.json === true
      ? `${JSON.stringify({ valid: true, services })}\n`
      : `valid: ${file} defines service ${services.join(", ")}\n`,
  );
  return exitCode.ok;
}

const examples = `
Examples:
  epochd config get
  epochd config get services.edge.drain_time
  epochd config set services.edge.drain_time=20s
  epochd config set log.level=debug --no-persist
  epochd config set services.edge.watchdog= --dry-run
  epochd config schema > epochd.schema.json

Exit codes: 0 success, 1 refused or no supervisor, 2 usage error.`;

const diffExamples = `
Examples:
  epochd config diff                  compare the running configuration with epochd.yaml
  epochd config diff new.yaml --json  compare it with another file

Exit codes: 0 no differences, 1 differences found, change refused or no supervisor, 2 usage error.`;

const validateExamples = `
Examples:
  epochd config validate /etc/epochd/epochd.yaml

Exit codes: 0 valid, 1 invalid, 2 usage error.`;
