import type { ConfigDiff } from "../rules/lifecycle.ts";
import type { Sections } from "../load.ts";

export interface Edit {
  readonly dottedKey: readonly string[];
  /** The new value. If undefined, the key is deleted so that its default applies. */
  readonly value?: unknown;
}

/**
 * Returns the edits that make epochd.yaml match the new configuration.
 *
 * @param diff The differences from the file to the new configuration.
 * @param document The new configuration as it was submitted, without defaults.
 */
export function computeEdits(diff: ConfigDiff, document: Sections): readonly Edit[] {
  const fields = diff.changes.map(({ field, service }): Edit => {
    const path = splitFieldPath(field, service);
    const given = getValueAtPath(document, path);
    return { dottedKey: path, ...(given === undefined ? {} : { value: given }) };
  });
  const removed = diff.removed.map((name): Edit => ({ dottedKey: ["services", name] }));
  const added = diff.added.map((name): Edit => ({
    dottedKey: ["services", name],
    value: getValueAtPath(document, ["services", name]) ?? {},
  }));
  return [...removed, ...fields, ...added];
}

/** Splits a dotted setting name into keys. The service name stays one key, even if it were to contain a dot. */
export function splitFieldPath(field: string, service: string | undefined): readonly string[] {
  return service === undefined ? field.split(".") : ["services", service, field.slice(`services.${service}.`.length)];
}

/** Returns the value at a path of own keys in nested objects, or undefined if there is none. */
export function getValueAtPath(sections: unknown, path: readonly string[]): unknown {
  let value = sections;
  for (const key of path) {
    if (typeof value !== "object" || value === null || !Object.hasOwn(value, key)) return undefined;
    value = (value as Readonly<Record<string, unknown>>)[key];
  }
  return value;
}
