import { stringify } from "yaml";

/** Formats a value as YAML. Import this module lazily, because the YAML library takes 20 ms to load. */
export function formatYaml(value: unknown): string {
  return stringify(value, { lineWidth: 0 });
}
