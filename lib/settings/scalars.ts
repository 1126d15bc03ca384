/**
 * Zod schemas for the value types of settings, with error messages for users.
 *
 * @module
 */

import * as z from "zod/mini";
import { type ListenAddress, listenAddressExamples, parseListenAddress } from "./address.ts";
import { type ClientRole, clientRoleExamples, parseClientRole } from "./client_role.ts";
import {
  durationExamples,
  durationPattern,
  formatDuration,
  MAX_DURATION_MS,
  parseDurationMs,
} from "../base/duration.ts";

declare const milliseconds: unique symbol;
/** A parsed duration. The brand lets `ServiceConfig` add the suffix `Ms` to the names of duration settings. */
export type Milliseconds = number & { readonly [milliseconds]: true };

export interface DurationLimits {
  readonly minMs?: number;
  readonly maxMs?: number;
  /** The reason for the minimum, added to the error message. */
  readonly minReason?: string;
  readonly maxReason?: string;
  /** Rejects fractions of a second, for durations that are passed to Envoy's flags. */
  readonly wholeSeconds?: boolean;
}

// Settings share these immutable schemas. Building them per setting adds several milliseconds to startup (zod 4.6.7).
const DURATION_ERROR = { error: `expected a duration such as ${durationExamples}` };
const DURATION = z.union(
  [z.string().check(z.regex(durationPattern, DURATION_ERROR)), z.literal(0), z.literal("0")],
  DURATION_ERROR,
);
const SWITCH = z.boolean({ error: "expected true or false" });
const PATH = z.string({ error: "expected a path" }).check(
  z.minLength(1, { error: "expected a path, not an empty string" }),
  z.refine(
    (value) => !value.includes("\0"),
    { error: "expected a path without a NUL character" },
  ),
);

/** Returns a schema that parses a duration such as `10s` into milliseconds. */
export function duration(limits: DurationLimits = {}) {
  const { minMs = 0, maxMs = MAX_DURATION_MS } = limits;
  return z.pipe(
    DURATION,
    z.transform((value, context): Milliseconds => {
      const ms = parseDurationMs(String(value));
      const problem = ms === undefined
        ? `${DURATION_ERROR.error} (whole milliseconds, each unit once, larger units first)`
        : ms < minMs
        ? appendReason(`expected at least ${formatDuration(minMs)}`, limits.minReason)
        : ms > maxMs
        ? appendReason(`expected at most ${formatDuration(maxMs)}`, limits.maxReason)
        : limits.wholeSeconds && ms % 1000 !== 0
        ? "expected whole seconds, as Envoy requires"
        : undefined;
      if (problem === undefined) return ms as Milliseconds;
      context.issues.push({ code: "custom", message: problem, input: value });
      return z.NEVER;
    }),
  );
}

/** Returns a schema for an integer from `min` to `max`, inclusive. */
export function integer(min: number, max: number) {
  const error = `expected a whole number from ${min} to ${max}`;
  return z.int({ error }).check(z.minimum(min, { error }), z.maximum(max, { error }));
}

/** Returns a schema for one of the given strings. */
export function oneOf<const T extends readonly string[]>(...choices: T) {
  return z.enum(choices, { error: `expected ${joinAlternatives(choices)}` });
}

/** Returns the schema of an on/off setting. */
export function boolean() {
  return SWITCH;
}

/** Returns the schema of a non-empty file system path. */
export function path() {
  return PATH;
}

/** Returns a schema that parses a TCP address. */
export function listenAddress() {
  return parsedStringSchema<ListenAddress>(parseListenAddress, `expected ${listenAddressExamples}`);
}

/** Returns a schema that parses a `ROLE:NAME` rule for client certificates. */
export function clientRole() {
  return parsedStringSchema<ClientRole>(parseClientRole, `expected ${clientRoleExamples}`);
}

function parsedStringSchema<T>(parse: (text: string) => T | undefined, error: string) {
  return z.pipe(
    z.string({ error }),
    z.transform((text: string, context): T => {
      const value = parse(text);
      if (value !== undefined) return value;
      context.issues.push({ code: "custom", message: error, input: text });
      return z.NEVER;
    }),
  );
}

export interface CrashBudget {
  readonly restarts: number;
  readonly windowMs: number;
}

/** Returns a schema that parses a restart count and a time window, such as `5 in 10m`. */
export function crashBudget() {
  const error = "expected a number of restarts and a time, such as `5 in 10m`";
  return parsedStringSchema((text): CrashBudget | undefined => {
    const [, restarts, window = ""] = /^(\d{1,4}) in (\S+)$/.exec(text) ?? [];
    const windowMs = parsePositiveMs(window);
    return windowMs === undefined ? undefined : { restarts: Number(restarts), windowMs };
  }, error);
}

/** A percentage from 0 to 100. */
export interface Percentage {
  readonly percent: number;
}

/** Returns a schema that parses a percentage such as `2%`. */
export function percentage() {
  const error = "expected a percentage such as 2% or 0.5%";
  return parsedStringSchema((text): Percentage | undefined => {
    const [, digits] = /^(\d{1,3}(?:\.\d{1,3})?) ?%$/.exec(text) ?? [];
    return digits !== undefined && Number(digits) <= 100 ? { percent: Number(digits) } : undefined;
  }, error);
}

function parsePositiveMs(text: string): number | undefined {
  const ms = parseDurationMs(text);
  return ms !== undefined && ms > 0 && ms <= MAX_DURATION_MS ? ms : undefined;
}

/** Joins alternatives for a message: `a, b or c`. */
function joinAlternatives(choices: readonly string[]): string {
  return choices.length < 2 ? choices.join("") : `${choices.slice(0, -1).join(", ")} or ${choices.at(-1)}`;
}

function appendReason(expected: string, reason: string | undefined): string {
  return reason === undefined ? expected : `${expected} (${reason})`;
}
