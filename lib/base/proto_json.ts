/**
 * Helpers for reading parsed JSON or YAML that follows protobuf's JSON mapping, such as an Envoy bootstrap.
 *
 * @module
 */

/** A parsed JSON or YAML object. */
export type JsonObject = Record<string, unknown>;

/** Returns the value if it is an object other than an array, else undefined. */
export function asJsonObject(value: unknown): JsonObject | undefined {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? value as JsonObject : undefined;
}

/** Returns the objects in a repeated field. Envoy also accepts a single object in place of the list. */
export function asObjectList(value: unknown): readonly JsonObject[] {
  return [value].flat(2).map(asJsonObject).filter((tree) => tree !== undefined);
}

/** Reads a field by its snake_case name or the camelCase equivalent, since proto JSON accepts both. */
export function getProtoField(tree: JsonObject | undefined, name: string): unknown {
  return tree?.[name] ?? tree?.[name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase())];
}

/**
 * Reads a `bool` or `BoolValue` field, which Envoy also accepts as `"false"` or `{value: false}`. Returns undefined if
 * it is not set.
 */
export function getProtoBool(tree: JsonObject | undefined, name: string): boolean | undefined {
  const field = getProtoField(tree, name) ?? undefined;
  if (field === undefined) return undefined;
  return String((asJsonObject(field) ?? { value: field }).value) === "true";
}

/** Whether an enum field has the given value. Envoy accepts its name in any case, and its number, quoted or not. */
export function isProtoEnum(field: unknown, name: string, number: number): boolean {
  return [name, String(number)].includes(String(field).toUpperCase());
}

/**
 * Reads a `Duration` field in milliseconds. Envoy accepts `"1.5s"`, and also `{seconds: 1, nanos: 500000000}` with
 * either part quoted or omitted. Returns undefined if the field is not set or is no duration.
 */
export function getProtoDurationMs(tree: JsonObject | undefined, name: string): number | undefined {
  const field = getProtoField(tree, name);
  const parts = asJsonObject(field);
  const ms = parts === undefined
    ? Number(/^(-?\d+(?:\.\d+)?)s$/.exec(String(field))?.[1]) * 1_000
    : Number(parts.seconds ?? 0) * 1_000 + Number(parts.nanos ?? 0) / 1_000_000;
  return Number.isFinite(ms) ? ms : undefined;
}

/** Returns the values of every field with this name, at any depth. The tree may contain cycles (YAML aliases). */
export function collectProtoFields(tree: unknown, name: string, seen = new Set<unknown>()): unknown[] {
  if (typeof tree !== "object" || tree === null || seen.has(tree)) return [];
  seen.add(tree);
  const own = getProtoField(asJsonObject(tree), name);
  const nested = Object.values(tree).flatMap((value) => collectProtoFields(value, name, seen));
  return own === undefined ? nested : [own, ...nested];
}

/** Returns the snake_case name of a field that is written in either spelling. */
export function toSnakeCase(field: string): string {
  return field.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
