/**
 * Masks a bootstrap's values in error messages from Envoy or a parser. The values may be secrets, and the messages
 * appear in the log, the handoff history and read-only API responses. Names of resources stay visible, so that the
 * messages remain useful.
 *
 * @module
 */

import { decodeBase64 } from "../../base/base64.ts";
import { parseBootstrapYaml } from "../envoy/bootstrap_yaml.ts";

/**
 * A run of this many characters that also occurs in a bootstrap value is masked, if it starts and ends at word
 * boundaries.
 */
const MIN_MATCH_LENGTH = 6;
/** A matching run of this many characters is masked even in the middle of a word. */
const MIN_MID_WORD_MATCH_LENGTH = 10;
const MASK = "***";

/**
 * Bootstrap fields whose values are never masked. They name or refer to a resource, and hold no secret anywhere in the
 * API of Envoy 1.38 to 1.40.
 */
export const UNMASKED_FIELDS: ReadonlySet<string> = new Set([
  "@type",
  "address",
  "alt_stat_name",
  "cluster",
  "cluster_name",
  "filename",
  "name",
  "route_config_name",
  "stat_prefix",
  "type_url",
]);

/**
 * Returns a function that masks the values of the given configurations in a message.
 *
 * @param texts The bootstrap and `--config-yaml`. A text that is not YAML or JSON is treated as one secret value.
 */
export function createSecretMasker(texts: readonly string[]): (message: string) => string {
  return (message) => {
    const read = texts.map((text) => {
      const yaml = parseBootstrapYaml(text);
      return yaml.kind === "read" && typeof yaml.value === "object" ? [...collectSecretValues(yaml.value)] : [text];
    });
    return maskValues(message, read.flat());
  };
}

/** Replaces each of `values`, and any recognizable fragment of one, with `***` in a message. */
export function maskValues(message: string, values: readonly string[]): string {
  const hidden = new Uint8Array(message.length);
  const offsetsByFragment = Map.groupBy(
    Array.from({ length: Math.max(0, message.length - MIN_MATCH_LENGTH + 1) }, (_, at) => at),
    (at) => message.slice(at, at + MIN_MATCH_LENGTH),
  );
  for (const value of new Set(values.flatMap(listEncodedVariants))) {
    const found = new Uint8Array(message.length);
    if (value.length >= MIN_MATCH_LENGTH) {
      for (let at = 0; at + MIN_MATCH_LENGTH <= value.length; at++) {
        for (const offset of offsetsByFragment.get(value.slice(at, at + MIN_MATCH_LENGTH)) ?? []) {
          found.fill(1, offset, offset + MIN_MATCH_LENGTH);
        }
      }
    } else if (value.length >= 2) {
      for (let at = message.indexOf(value); at >= 0; at = message.indexOf(value, at + 1)) {
        found.fill(1, at, at + value.length);
      }
    }
    for (const [from, to] of findNonZeroRanges(found)) if (shouldMaskRange(message, from, to)) hidden.fill(1, from, to);
  }
  let [shown, end] = ["", 0];
  for (const [from, to] of findNonZeroRanges(hidden)) {
    shown += message.slice(end, from) + MASK;
    end = to;
  }
  return shown + message.slice(end);
}

function* findNonZeroRanges(marks: Uint8Array): Generator<readonly [from: number, to: number]> {
  for (let from = marks.indexOf(1); from >= 0;) {
    const end = marks.indexOf(0, from);
    const to = end < 0 ? marks.length : end;
    yield [from, to];
    from = marks.indexOf(1, to);
  }
}

/**
 * Whether a matching range is long enough or lies on word boundaries. This keeps the "ration" in "duration" from being
 * masked because a value is "x-generation".
 */
function shouldMaskRange(message: string, from: number, to: number): boolean {
  if (to - from >= MIN_MID_WORD_MATCH_LENGTH) return true;
  const isLetter = (at: number) => /\w/.test(message[at] ?? "");
  const opens = !isLetter(from) || !isLetter(from - 1) || message[from - 2] === "\\";
  return opens && (!isLetter(to - 1) || !isLetter(to));
}

/** Returns the forms in which Envoy may print a value: on one line, JSON-escaped and base64-decoded. */
function listEncodedVariants(value: string): string[] {
  const line = value.replace(/\s+/g, " ").trim();
  const all = [line, JSON.stringify(line).slice(1, -1)];
  const decoded = /^[A-Za-z0-9+/]{8,}={0,2}$/.test(line) ? decodeBase64(line) : undefined;
  return decoded === undefined ? all : [...all, new TextDecoder().decode(decoded)];
}

function* collectSecretValues(tree: unknown, field = "", seen = new Set<unknown>()): Generator<string> {
  if (typeof tree === "string") {
    if (!isSafeToShow(field, tree)) yield tree;
  } else if (typeof tree === "number") {
    // Treat a number with seven or more digits as a secret, since it may be a token or a PIN. Smaller ones, such as
    // ports, are not masked.
    if (Math.abs(tree) > 999_999) yield String(tree);
  } else if (typeof tree === "object" && tree !== null && !seen.has(tree)) {
    seen.add(tree);
    if (Array.isArray(tree)) { for (const item of tree) yield* collectSecretValues(item, field, seen); }
    else for (const [key, value] of Object.entries(tree)) yield* collectSecretValues(value, key, seen);
  }
}

/**
 * Whether a value is safe to show: a resource name, an absolute file path, an enum value, or an extension or type name.
 */
function isSafeToShow(field: string, value: string): boolean {
  return UNMASKED_FIELDS.has(toSnakeCase(field)) || (field === "path" && value.startsWith("/")) ||
    /^[A-Z_]{2,40}$/.test(value) ||
    /^(envoy|type\.googleapis\.com)[./]/.test(value);
}

/** Converts a camelCase field name, which proto JSON also accepts, to snake_case. */
function toSnakeCase(field: string): string {
  return field.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
