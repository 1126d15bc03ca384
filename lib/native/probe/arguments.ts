/**
 * Parses the command line of epochd-probe, exactly as probe.c does. It uses no library, because kubelet starts the
 * probe every 2 s.
 *
 * @module
 */

import { parseDurationMs } from "../../base/duration.ts";
import { defaultMaxAge, maxAgeExpected, pathMissing } from "./messages.ts";

export type Arguments =
  | { readonly kind: "probe"; readonly path: string; readonly maxAgeMs: number }
  | { readonly kind: "hold" }
  | { readonly kind: "help" }
  | { readonly kind: "version" }
  | { readonly kind: "misuse"; readonly problem: string };

/** Parses the probe's arguments. Invalid ones produce a `misuse` result instead of an exception. */
export function parseArguments(args: readonly string[]): Arguments {
  const values = new Map<string, string>();
  for (let at = 0; at < args.length; at++) {
    const argument = args[at]!;
    if (argument === "--help" || argument === "-h") return { kind: "help" };
    if (argument === "--hold") return { kind: "hold" };
    if (argument === "--version") return { kind: "version" };
    const equals = argument.indexOf("=");
    const flag = equals < 0 ? argument : argument.slice(0, equals);
    if (flag !== "--ready-marker" && flag !== "--max-age") return usageError(`unknown argument ${argument}`);
    if (values.has(flag)) return usageError(`${flag} is given twice`);
    const value = equals < 0 ? args[++at] : argument.slice(equals + 1);
    if (value === undefined || value === "") return usageError(`${flag} has no value`);
    values.set(flag, value);
  }
  const path = values.get("--ready-marker");
  if (path === undefined) return usageError(pathMissing);
  const maxAge = values.get("--max-age") ?? defaultMaxAge;
  const maxAgeMs = parseDurationMs(maxAge);
  if (maxAgeMs === undefined || maxAgeMs === 0) {
    return usageError(`--max-age ${maxAge}${maxAgeExpected}`);
  }
  return { kind: "probe", path, maxAgeMs };
}

function usageError(problem: string): Arguments {
  return { kind: "misuse", problem };
}
