/**
 * Builds the flags of `epochd run` from the settings schema, and loads the configuration that they describe.
 *
 * @module
 */

import { type Command, InvalidArgumentError, Option } from "commander";
import type { FieldDescription, FieldGroup } from "../settings/field.ts";
import { flagToEnvVarName, type FlagValues, runFlags, type Variables } from "../config/fields/flags.ts";
import { type FlagDialect, type LoadedConfig, loadRunConfig } from "../config/load.ts";
import type { Problem } from "../config/rules/problem.ts";

/** The settings that --help shows, in addition to --config. The others appear only in --help-all. */
const COMMON_FLAGS: ReadonlySet<string> = new Set([
  "envoy-path",
  "envoy-config",
  "envoy-arg",
  "base-id",
  "drain-time",
  "parent-shutdown-time",
  "ready-marker",
  "state-dir",
  "on-crash",
  "api-socket",
  "log-level",
]);

/** Adds --config, --help-all and a flag for every setting to a command. */
export function addRunOptions(command: Command): void {
  command.addOption(
    rejectRepeatsUnlessList(
      new Option("--config <FILE>", "Path of epochd.yaml. Flags and environment variables override its settings"),
    ),
  );
  const noWatch = new Option(
    "--no-watch-epochd-yaml",
    "Do not reload the --config file when it changes, only on SIGHUP, `epochd reload` or an API request",
  );
  const groups = new Map<Option, FieldGroup>();
  for (const { field } of runFlags) for (const option of settingToCliOptions(field)) groups.set(option, field.group);
  groups.set(noWatch, "File watching");
  for (const option of groups.keys()) command.addOption(option);

  let showAll = false;
  command.option("--help-all", "print help for all flags, grouped by subject, and exit").on("option:help-all", () => {
    showAll = true;
    command.help();
  });
  // Hide flags only when help is printed, because shell completion and "Did you mean" skip hidden flags too.
  command.on("beforeHelp", () => {
    for (const [option, group] of groups) {
      if (showAll) option.helpGroup(`${group}:`);
      else if (!COMMON_FLAGS.has(option.name())) option.hideHelp();
    }
  });
}

export interface ConfigFromFlags {
  readonly loaded: LoadedConfig;
  /** The unused base ID that `--base-id auto` selected. */
  readonly chosenBaseId?: number;
}

/** Loads the configuration from flags, environment variables and epochd.yaml, resolving `--base-id auto` first. */
export async function loadConfigFromFlags(given: FlagValues, variables: Variables): Promise<ConfigFromFlags> {
  return await loadConfigWithBaseId(given, variables, await findFreeBaseIdIfAuto(given, variables));
}

/** Loads the configuration, using `chosenBaseId` (if defined) in place of `--base-id auto`. */
export async function loadConfigWithBaseId(
  given: FlagValues,
  variables: Variables,
  chosenBaseId: number | undefined,
  dialect?: FlagDialect,
): Promise<ConfigFromFlags> {
  if (chosenBaseId === undefined) return { loaded: await loadRunConfig(given, variables, dialect) };
  const loaded = await loadRunConfig({ ...given, "base-id": String(chosenBaseId) }, variables, dialect);
  const problems = loaded.kind === "refused" ? [] : checkAutoBaseIdAllowed(loaded);
  return { loaded: problems.length > 0 ? { kind: "refused", problems } : loaded, chosenBaseId };
}

/** Returns an unused base ID if the base ID is set to `auto`, and otherwise undefined. */
export async function findFreeBaseIdIfAuto(given: FlagValues, variables: Variables): Promise<number | undefined> {
  if ((given["base-id"] ?? variables[flagToEnvVarName("base-id")]) !== "auto") return undefined;
  const { findFreeBaseId } = await import("../adapters/envoy/free_base_id.ts");
  return await findFreeBaseId();
}

function checkAutoBaseIdAllowed({ config }: Extract<LoadedConfig, { kind: "loaded" }>): readonly Problem[] {
  if (Object.values(config.services).every(({ crossPod }) => !crossPod)) return [];
  const expected =
    "expected a number: with --cross-pod or --on-supervisor-death serve, all supervisors must use the same base ID";
  return [{ where: "--base-id", value: "auto", expected }];
}

function settingToCliOptions(field: FieldDescription): readonly Option[] {
  const described = formatFlagHelp(field);
  if (field.form !== "switch") {
    return [rejectRepeatsUnlessList(new Option(`--${field.flag} <${field.placeholder ?? "VALUE"}>`, described), field)];
  }
  return [new Option(`--${field.flag}`, described), new Option(`--no-${field.flag}`).hideHelp()];
}

function formatFlagHelp(field: FieldDescription): string {
  const notes = [
    ...(field.choices === undefined ? [] : [field.choices.join(" | ")]),
    ...(field.required ? ["required"] : []),
    ...(field.form === "list" ? ["repeatable"] : []),
    ...(field.default === undefined ? [] : [`default ${field.default}`]),
    ...(field.defaultText === undefined ? [] : [`default ${field.defaultText}`]),
    ...(field.form === "switch" && field.default === true ? [`disable with --no-${field.flag}`] : []),
  ];
  return notes.length === 0 ? field.description : `${field.description} (${notes.join("; ")})`;
}

/**
 * Makes an option reject a second value, which would otherwise silently replace the first. A list setting collects its
 * values instead.
 */
function rejectRepeatsUnlessList(option: Option, field?: FieldDescription): Option {
  return option.argParser((value: string, previous: unknown) => {
    if (field?.form === "list") return [...(previous as string[] | undefined ?? []), value];
    if (previous !== undefined) {
      throw new InvalidArgumentError(`The option was already given with the value ${previous}.`);
    }
    return value;
  });
}

/** Returns the flags that the user gave, by name without leading dashes. */
export function getFlagValues(command: Command): FlagValues {
  const values: Record<string, string | boolean | readonly string[]> = {};
  for (const option of command.options) {
    const value: unknown = command.getOptionValue(option.attributeName());
    // Skip commander's implicit default of true for a `--no-` option.
    if (value === undefined || command.getOptionValueSource(option.attributeName()) === "default") continue;
    values[option.name().replace(/^no-/, "")] = value as string | boolean | readonly string[];
  }
  return values;
}
