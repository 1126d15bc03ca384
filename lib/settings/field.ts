/**
 * Attaches documentation and other metadata to the zod schema of a setting, and reads it back.
 *
 * @module
 */

import * as z from "zod/mini";

/** When a change to a setting takes effect: immediately, with the next epoch, or only after epochd is restarted. */
export type Lifecycle = "dynamic" | "hot-restart" | "static";

/** The heading under which `epochd run --help-all` lists a setting. */
export type FieldGroup =
  | "Envoy"
  | "Hot restart"
  | "File watching"
  | "Binary store"
  | "Rollback"
  | "Pods and slots"
  | "Fleet"
  | "Readiness and shutdown"
  | "Failure handling"
  | "API"
  | "Logging and metrics";

export interface FieldMeta {
  /** The text for --help and the reference docs. Starts with a capital letter and has no final full stop. */
  readonly description: string;
  readonly group: FieldGroup;
  readonly lifecycle: Lifecycle;
  /** The name of the flag's value in --help, such as `DURATION`. Boolean settings have none. */
  readonly placeholder?: string;
  readonly unit?: "ms";
  /** The flag's name, if it is not the setting's key with dashes for underscores. */
  readonly flag?: string;
  /** Describes the default in words, if the schema has no constant default. */
  readonly defaultText?: string;
  /** Describes a valid value for error messages, in place of the schema's own message. */
  readonly expected?: string;
  /**
   * Why a static setting cannot change at run time. A clause for the error message: `the file is opened at startup`.
   */
  readonly staticReason?: string;
}

/** Attaches metadata to a setting's schema. Call it last: wrapping the result in another schema loses the metadata. */
export function defineField<S extends z.ZodMiniType>(schema: S, meta: FieldMeta): S {
  // Settings share the bare schemas in scalars.ts, so those must be cloned. Cloning every schema would add several
  // milliseconds to startup (zod 4.6.7).
  const isOwn = ["optional", "prefault"].includes(schema.def.type) && !z.globalRegistry.has(schema);
  const described = isOwn ? schema : schema.clone();
  z.globalRegistry.add(described, { ...meta });
  return described;
}

export type FieldForm = "switch" | "list" | "integer" | "text";

/** Everything about one setting that --help, flag parsing, error messages and the generated docs need. */
export interface FieldDescription extends FieldMeta {
  /** The key in epochd.yaml, such as `drain_time`. */
  readonly key: string;
  /** The flag without its leading dashes, such as `drain-time`. */
  readonly flag: string;
  readonly form: FieldForm;
  readonly required: boolean;
  /** The default value as a user would write it, such as `30s`. */
  readonly default?: string | number | boolean;
  readonly choices?: readonly string[];
}

/**
 * Returns the description of each setting in `shape`.
 *
 * @throws {Error} If a schema was not passed through `defineField`.
 */
export function describeFields(shape: Readonly<Record<string, z.ZodMiniType>>): readonly FieldDescription[] {
  return Object.entries(shape).map(([key, schema]) => describeField(key, schema));
}

function describeField(key: string, schema: z.ZodMiniType): FieldDescription {
  const meta = z.globalRegistry.get(schema) as FieldMeta | undefined;
  if (meta === undefined) throw new Error(`field ${key} has no description`);
  const unwrapped = unwrapSchema(schema);
  const choices = unwrapped.inner instanceof z.ZodMiniEnum ? unwrapped.inner.options.map(String) : undefined;
  return {
    ...meta,
    key,
    flag: meta.flag ?? key.replaceAll("_", "-"),
    form: detectValueKind(unwrapped.inner),
    required: unwrapped.required,
    default: unwrapped.default,
    choices,
  };
}

interface Unwrapped {
  readonly inner: unknown;
  readonly required: boolean;
  readonly default?: string | number | boolean;
}

function unwrapSchema(schema: unknown): Unwrapped {
  if (schema instanceof z.ZodMiniPrefault || schema instanceof z.ZodMiniDefault) {
    const value = schema.def.defaultValue;
    const plain = typeof value === "string" || typeof value === "number" || typeof value === "boolean";
    return { inner: unwrapSchema(schema.def.innerType).inner, required: false, default: plain ? value : undefined };
  }
  if (schema instanceof z.ZodMiniOptional) return { ...unwrapSchema(schema.def.innerType), required: false };
  return { inner: schema, required: true };
}

function detectValueKind(schema: unknown): FieldForm {
  if (schema instanceof z.ZodMiniBoolean) return "switch";
  if (schema instanceof z.ZodMiniArray) return "list";
  if (schema instanceof z.ZodMiniNumber) return "integer";
  return "text";
}
