/**
 * Builds the flags of `epochd run` from the settings schema, and loads the configuration that they describe.
 *
 * @module
 */

import { type Command, InvalidArgumentError, Option } from "commander";
import { chooseDefaultPaths } from "../adapters/files/default_paths.ts";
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

/** A base ID that epochd selected. */
export interface ChosenBaseId {
  readonly baseId: number;
  /** `auto` selects a random ID. With `zero_taken`, no ID was set and another user has the default. */
  readonly why: "auto" | "zero_taken";
}

export interface ConfigFromFlags {
  readonly loaded: LoadedConfig;
  readonly chosen?: ChosenBaseId;
}

/** Loads the configuration from flags, environment variables and epochd.yaml, with this user's default paths. */
export async function loadConfigFromFlags(given: FlagValues, variables: Variables): Promise<ConfigFromFlags> {
  return await loadConfigWithBaseId(given, variables, await chooseBaseId(given, variables));
}

/** Like {@link loadConfigFromFlags}, for a caller that has already called {@link chooseBaseId}. */
export async function loadConfigWithBaseId(
  given: FlagValues,
  variables: Variables,
  chosen: ChosenBaseId | undefined,
  dialect?: FlagDialect,
): Promise<ConfigFromFlags> {
  const flags = chosen === undefined ? given : { ...given, "base-id": String(chosen.baseId) };
  const loaded = await loadRunConfig(flags, variables, dialect, chooseDefaultPaths);
  const problems = loaded.kind === "refused" || chosen?.why !== "auto" ? [] : checkAutoBaseIdAllowed(loaded);
  return { loaded: problems.length > 0 ? { kind: "refused", problems } : loaded, chosen };
}

/** Flags that set the base ID, or with which it must match that of another supervisor. */
const BASE_ID_FLAGS = ["base-id", "config", "cross-pod", "slot"];

/** Selects a base ID for `--base-id auto`, or if none is set and this user cannot use 0. */
export async function chooseBaseId(given: FlagValues, variables: Variables): Promise<ChosenBaseId | undefined> {
  const read = (flag: string) => given[flag] ?? (variables[flagToEnvVarName(flag)] || undefined);
  const isAuto = read("base-id") === "auto";
  if (!isAuto && BASE_ID_FLAGS.some((flag) => read(flag) !== undefined)) return undefined;
  const { findFreeBaseId, findSubstituteForBaseIdZero } = await import("../adapters/envoy/free_base_id.ts");
  const baseId = await (isAuto ? findFreeBaseId() : findSubstituteForBaseIdZero());
  return baseId === undefined ? undefined : { baseId, why: isAuto ? "auto" : "zero_taken" };
}

function checkAutoBaseIdAllowed({ config }: Extract<LoadedConfig, { kind: "loaded" }>): readonly Problem[] {
  if (Object.values(config.services).every(({ crossPod }) => !crossPod)) return [];
  const expected = "expected a number: with --cross-pod, all supervisors must use the same base ID";
  return [{ where: "--base-id", value: "auto", expected }];
}

function settingToCliOptions(field: FieldDescription): readonly Option[] {
  const described = formatFlagHelp(field);
  if (field.form !== "switch") {
    // Envoy's own short flag.
    const short = field.flag === "envoy-config" ? "-c, " : "";
    return [
      rejectRepeatsUnlessList(
        new Option(`${short}--${field.flag} <${field.placeholder ?? "VALUE"}>`, described),
        field,
      ),
    ];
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
