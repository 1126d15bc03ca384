/**
 * Maps the flags of `epochd run` and the EPOCHD_* environment variables to settings. The schema validates the values
 * afterwards.
 *
 * @module
 */

import { findClosestMatch } from "../../base/closest_match.ts";
import type { FieldDescription } from "../../settings/field.ts";
import { sectionFields, type SectionName, sectionNames } from "./schema.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";

const PREFIX = "EPOCHD_";
/** The environment variable for `--config`, which is a flag but not a setting. */
export const CONFIG_VARIABLE = "EPOCHD_CONFIG";

/** Parsed flags by name, without leading dashes. `--no-NAME` gives false, and a repeatable flag gives an array. */
export type FlagValues = Readonly<Record<string, string | boolean | readonly string[]>>;

export type Section = "service" | SectionName;

export interface Flag {
  readonly section: Section;
  readonly field: FieldDescription;
}

export const runFlags: readonly Flag[] = [
  ...serviceFieldDescriptions.map((field): Flag => ({ section: "service", field })),
  ...sectionNames.flatMap((section) => sectionFields[section].map((field): Flag => ({ section, field }))),
];

export interface GivenFlag extends Flag {
  readonly value: unknown;
  /** The flag or variable that the user set, such as `--drain-time` or `EPOCHD_DRAIN_TIME`. */
  readonly source: string;
}

export type Variables = Readonly<Record<string, string | undefined>>;

/** Returns the environment variable for a flag: `EPOCHD_DRAIN_TIME` for `drain-time`. */
export function flagToEnvVarName(flag: string): string {
  return `${PREFIX}${flag.toUpperCase().replaceAll("-", "_")}`;
}

/**
 * Returns the settings that are set by a flag or an environment variable. A flag overrides its variable. Flags that are
 * not settings, such as `--config`, are ignored.
 *
 * @param names The spelling to use in error messages, for flags that the user gave under another name.
 */
export function collectSettingsFromFlagsAndEnv(
  values: FlagValues,
  variables: Variables,
  names: Readonly<Record<string, string>> = {},
): readonly GivenFlag[] {
  return runFlags.flatMap((flag) => {
    const { field } = flag;
    const value = values[field.flag];
    if (value !== undefined) {
      return [{
        ...flag,
        value: convertToNumberIfIntegerSetting(field, value),
        source: names[field.flag] ?? `--${field.flag}`,
      }];
    }
    const source = flagToEnvVarName(field.flag);
    const text = variables[source];
    // An empty variable counts as unset, because that is how a container spec clears one.
    return text === undefined || text === ""
      ? []
      : [{ ...flag, value: convertToNumberIfIntegerSetting(field, parseEnvVarValue(field, text)), source }];
  });
}

/**
 * Parses an environment variable: `true` or `false` for a boolean, one item per line for a list. An invalid value is
 * returned unchanged for the schema to reject.
 */
function parseEnvVarValue({ form }: FieldDescription, text: string): string | boolean | readonly string[] {
  if (form === "list") return text.split("\n").filter((line) => line !== "");
  return form === "switch" && (text === "true" || text === "false") ? text === "true" : text;
}

export interface MistypedVariable {
  readonly name: string;
  readonly suggestion: string;
}

/** Matches the variables that Kubernetes injects into every container if a Service is named `epochd`. */
const SERVICE_LINK = /_(?:SERVICE_HOST|SERVICE_PORT|PORT)(?:_|$)/;

/**
 * Returns the unknown EPOCHD_* variables whose names are close to a setting's. Other unknown variables are assumed to
 * belong to another program.
 */
export function findMisspelledEnvVars(variables: Variables): readonly MistypedVariable[] {
  const known = [...runFlags.map(({ field }) => flagToEnvVarName(field.flag)), CONFIG_VARIABLE];
  return Object.keys(variables).flatMap((name) => {
    if (!name.startsWith(PREFIX) || known.includes(name) || SERVICE_LINK.test(name)) return [];
    const meant = findClosestMatch(name.slice(PREFIX.length), known.map((one) => one.slice(PREFIX.length)));
    return meant === undefined ? [] : [{ name, suggestion: PREFIX + meant }];
  });
}

/**
 * Converts the value of an integer setting to a number. An invalid value stays a string, so that the error can quote
 * it.
 */
function convertToNumberIfIntegerSetting(
  field: FieldDescription,
  value: string | boolean | readonly string[],
): unknown {
  return field.form === "integer" && typeof value === "string" && /^[+-]?\d{1,15}$/.test(value) ? Number(value) : value;
}
