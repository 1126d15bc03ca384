import type { Written } from "./serialize.ts";

/** Formats a setting's value for a message. It has its own module so that commands can use it without loading zod. */
export function shown(value: Written | undefined): string {
  return value === undefined ? "unset" : typeof value === "string" ? value : JSON.stringify(value);
}
