/**
 * Converts a parsed configuration back into the form that users write, such as `30s` for 30000 ms.
 *
 * @module
 */

import type { AdminAddress } from "../../core/model/epoch.ts";
import { formatDuration } from "../../base/duration.ts";
import type { FieldDescription } from "../../settings/field.ts";
import type { CrashBudget, Rollback } from "../../settings/scalars.ts";
import { type ConfigFields, sectionFields } from "./schema.ts";
import { stateDirOf } from "../../settings/service_config.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";
import { addressText } from "../../base/address.ts";

/** A setting's value as it appears in YAML or JSON. */
export type Written = string | number | boolean | readonly string[];
export type WrittenFields = Readonly<Record<string, Written>>;

/** The configuration as the API returns it, including defaults. A PUT request accepts it unchanged. */
export interface WrittenConfig {
  readonly services: Readonly<Record<string, WrittenFields>>;
  readonly api: WrittenFields;
  readonly metrics: WrittenFields;
  readonly upgrade: WrittenFields;
  readonly log: WrittenFields;
}

/** Serializes a parsed configuration, including every default value. */
export function writtenConfig(fields: ConfigFields): WrittenConfig {
  const services = Object.entries(fields.services).map(([name, service]) => {
    const whole = { ...service, state_dir: stateDirOf(name, service) };
    return [name, writtenFields(serviceFieldDescriptions, whole)] as const;
  });
  return {
    services: Object.fromEntries(services),
    api: writtenFields(sectionFields.api, fields.api),
    metrics: writtenFields(sectionFields.metrics, fields.metrics),
    upgrade: writtenFields(sectionFields.upgrade, fields.upgrade),
    log: writtenFields(sectionFields.log, fields.log),
  };
}

/** Serializes the settings of one section, omitting those that are unset. */
function writtenFields(
  descriptions: readonly FieldDescription[],
  values: Readonly<Record<string, unknown>>,
): WrittenFields {
  const entries = descriptions.flatMap(({ key, unit }) =>
    values[key] === undefined ? [] : [[key, writtenValue(unit, values[key])] as const]
  );
  return Object.fromEntries(entries);
}

function writtenValue(unit: "ms" | undefined, value: unknown): Written {
  if (typeof value === "number") return unit === "ms" ? formatDuration(value) : value;
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (Array.isArray(value)) return value.map((one) => String(writtenValue(undefined, one)));
  return writtenObject(value as object);
}

function writtenObject(value: object): Written {
  if ("withinMs" in value || ("kind" in value && value.kind === "off")) return writtenRollback(value as Rollback);
  if ("percent" in value) return `${value.percent}%`;
  if ("windowMs" in value) {
    const { restarts, windowMs } = value as CrashBudget;
    return `${restarts} in ${formatDuration(windowMs)}`;
  }
  if ("text" in value) return String(value.text);
  return addressText(value as AdminAddress);
}

function writtenRollback(rule: Rollback): string {
  return rule.kind === "off" ? "off" : `on-crash-within ${formatDuration(rule.withinMs)}`;
}
