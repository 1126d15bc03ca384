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

/** Returns the objects in a repeated field, or an empty list if the value is not an array. */
export function asObjectList(value: unknown): readonly JsonObject[] {
  return (Array.isArray(value) ? value : []).map(asJsonObject).filter((tree) => tree !== undefined);
}

/** Reads a field by its snake_case name or the camelCase equivalent, since proto JSON accepts both. */
export function getProtoField(tree: JsonObject | undefined, name: string): unknown {
  return tree?.[name] ?? tree?.[name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase())];
}
