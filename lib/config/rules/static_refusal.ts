/**
 * Explains why a setting cannot be changed at run time, and what to do instead.
 *
 * @module
 */

import type { StaticField } from "./change.ts";
import type { FieldChange } from "./lifecycle.ts";
import { sectionFields, type SectionName } from "../fields/schema.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";
import { shown } from "../fields/format_value.ts";
import type { Written } from "../fields/serialize.ts";

/** Adds the reason and the remedy to a refused change of a static setting. */
export function staticField(change: FieldChange): StaticField {
  const { field, service, running, asked } = change;
  const [section, key] = [field.slice(0, field.indexOf(".")), field.slice(field.lastIndexOf(".") + 1)];
  const fields = service === undefined ? sectionFields[section as SectionName] : serviceFieldDescriptions;
  const why = fields.find((one) => one.key === key)?.staticWhy ?? "it is fixed at startup";
  const remedy = service === undefined
    ? "start a new supervisor with the new value"
    : "start a new supervisor with the new value, or remove the service and add it under another name";
  return { field, ...values(running, asked), why, remedy };
}

/**
 * Explains a refused change to a setting that the flag or variable `by` sets, which overrides epochd.yaml and the API.
 */
export function pinnedField(field: string, by: string, running: Written | undefined, asked: unknown): StaticField {
  const given = typeof asked === "string" || typeof asked === "number" || typeof asked === "boolean"
    ? asked
    : JSON.stringify(asked);
  return {
    field,
    ...values(running, given),
    why: `it is set by ${by}, which overrides epochd.yaml and the API`,
    remedy: `start a new supervisor without ${by}`,
  };
}

/** Formats refused changes as a one-line error message. */
export function staticDetail(fields: readonly StaticField[]): string {
  const texts = fields.map(({ field, running, asked, why, remedy }) =>
    `${field} is ${shown(running)} and cannot be changed to ${shown(asked)}: ${why}; ${remedy}`
  );
  return `nothing was changed: ${texts.join(". ")}`;
}

function values(running: Written | undefined, asked: Written | undefined) {
  return { ...(running === undefined ? {} : { running }), ...(asked === undefined ? {} : { asked }) };
}
