/**
 * Converts a parsed configuration back into the form that users write, such as `30s` for 30000 ms.
 *
 * @module
 */

import type { AdminAddress } from "../../core/model/epoch.ts";
import { formatDuration } from "../../base/duration.ts";
import type { FieldDescription } from "../../settings/field.ts";
import type { CrashBudget } from "../../settings/scalars.ts";
import { type ConfigFields, sectionFields } from "./schema.ts";
import { resolveStateDir } from "../../settings/service_config.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";
import { formatAddress } from "../../base/address.ts";

/** A setting's value as it appears in YAML or JSON. */
export type SerializedValue = string | number | boolean | readonly string[];
export type SerializedFields = Readonly<Record<string, SerializedValue>>;

/** The configuration as the API returns it, including defaults. A PUT request accepts it unchanged. */
export interface SerializedConfig {
  readonly services: Readonly<Record<string, SerializedFields>>;
  readonly api: SerializedFields;
  readonly metrics: SerializedFields;
  readonly upgrade: SerializedFields;
  readonly log: SerializedFields;
}

/** Serializes a parsed configuration, including every default value. */
export function serializeConfig(fields: ConfigFields): SerializedConfig {
  const services = Object.entries(fields.services).map(([name, service]) => {
    const withStateDir = { ...service, state_dir: resolveStateDir(name, service) };
    return [name, serializeFields(serviceFieldDescriptions, withStateDir)] as const;
  });
  return {
    services: Object.fromEntries(services),
    api: serializeFields(sectionFields.api, fields.api),
    metrics: serializeFields(sectionFields.metrics, fields.metrics),
    upgrade: serializeFields(sectionFields.upgrade, fields.upgrade),
    log: serializeFields(sectionFields.log, fields.log),
  };
}

/** Serializes the settings of one section, omitting those that are unset. */
function serializeFields(
  descriptions: readonly FieldDescription[],
  values: Readonly<Record<string, unknown>>,
): SerializedFields {
  const entries = descriptions.flatMap(({ key, unit }) =>
    values[key] === undefined ? [] : [[key, serializeValue(unit, values[key])] as const]
  );
  return Object.fromEntries(entries);
}

function serializeValue(unit: "ms" | undefined, value: unknown): SerializedValue {
  if (typeof value === "number") return unit === "ms" ? formatDuration(value) : value;
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (Array.isArray(value)) return value.map((one) => String(serializeValue(undefined, one)));
  return formatStructuredSetting(value as object);
}

function formatStructuredSetting(value: object): SerializedValue {
  if ("percent" in value) return `${value.percent}%`;
  if ("windowMs" in value) {
    const { restarts, windowMs } = value as CrashBudget;
    return `${restarts} in ${formatDuration(windowMs)}`;
  }
  if ("text" in value) return String(value.text);
  return formatAddress(value as AdminAddress);
}
