import * as z from "zod";
import type { FieldDescription, FieldMeta } from "../../settings/field.ts";
import { configSchema, sectionFields, sectionNames } from "./schema.ts";
import { serviceFieldDescriptions } from "../../settings/service_schema.ts";

type JsonSchema = z.core.JSONSchema.BaseSchema;

const EXTENSION_NAMES = { lifecycle: "x-lifecycle", unit: "x-unit", defaultText: "x-default" } as const;
const UNPUBLISHED_KEYS: readonly (keyof FieldMeta)[] = ["group", "placeholder", "flag", "expected", "staticReason"];
const INTERNAL_KEYS = [...UNPUBLISHED_KEYS, ...Object.keys(EXTENSION_NAMES)];

/** Returns the JSON Schema of epochd.yaml, with the extensions `x-lifecycle`, `x-flag`, `x-unit` and `x-default`. */
export function configJsonSchema(): JsonSchema {
  const schema = z.toJSONSchema(configSchema, {
    io: "input",
    override: ({ zodSchema, jsonSchema }) => convertMetaToSchemaExtensions(jsonSchema, z.globalRegistry.get(zodSchema)),
  });
  const { services, ...sections } = schema.properties as Readonly<Record<string, JsonSchema>>;
  annotateWithFlagNames(services!.additionalProperties as JsonSchema, serviceFieldDescriptions);
  for (const name of sectionNames) annotateWithFlagNames(sections[name]!, sectionFields[name]);
  return { title: "epochd.yaml", ...schema };
}

function annotateWithFlagNames({ properties = {} }: JsonSchema, fields: readonly FieldDescription[]): void {
  for (const { key, flag } of fields) (properties[key] as JsonSchema)["x-flag"] = `--${flag}`;
}

/**
 * Cleans up the setting metadata that zod copies into a JSON Schema: public keys get an `x-` name, and internal keys
 * are removed.
 */
export function convertMetaToSchemaExtensions(jsonSchema: JsonSchema, meta: unknown): void {
  const { ...given } = (meta ?? {}) as Partial<FieldMeta>;
  for (const [key, name] of Object.entries(EXTENSION_NAMES)) {
    const value = given[key as keyof typeof EXTENSION_NAMES];
    if (value !== undefined) jsonSchema[name] = value;
  }
  for (const key of INTERNAL_KEYS) delete jsonSchema[key];
}
