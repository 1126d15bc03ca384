import type { FieldDescription, Lifecycle } from "../../settings/field.ts";
import { sectionFields, sectionNames } from "./schema.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";

export interface FieldRow {
  /** The setting's path in epochd.yaml, such as `services.NAME.drain_time`. */
  readonly field: string;
  readonly flag: string;
  readonly lifecycle: Lifecycle;
  readonly default: string;
  readonly description: string;
}

/** Returns one row per setting, for the reference table of epochd.yaml. */
export function configFieldRows(): readonly FieldRow[] {
  return [
    ...serviceFieldDescriptions.map((field) => row("services.NAME", field)),
    ...sectionNames.flatMap((section) => sectionFields[section].map((field) => row(section, field))),
  ];
}

function row(section: string, { key, flag, lifecycle, required, description, ...field }: FieldDescription): FieldRow {
  const value = field.default ?? field.defaultText ?? (required ? "required" : "");
  return { field: `${section}.${key}`, flag: `--${flag}`, lifecycle, default: String(value), description };
}
