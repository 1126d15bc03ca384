import type { SerializedValue } from "./serialize.ts";

/** Formats a setting's value for a message. It has its own module so that commands can use it without loading zod. */
export function formatSettingValue(value: SerializedValue | undefined): string {
  return value === undefined ? "unset" : typeof value === "string" ? value : JSON.stringify(value);
}
