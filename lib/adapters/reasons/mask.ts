/**
 * Masks a bootstrap's values in error messages from Envoy or a parser. The values may be secrets, and the messages
 * appear in the log, the handoff history and read-only API responses. Names of resources stay visible, so that the
 * messages remain useful.
 *
 * @module
 */

import { decodeBase64 } from "../../base/base64.ts";
import { parseBootstrapYaml } from "../bootstrap/bootstrap_yaml.ts";
import { isEnvoyWord } from "./envoy_words.ts";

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

/** Matches the name of a protobuf type or of an extension. */
const TYPE_NAME = /\b(?:type\.googleapis\.com\/)?(?:envoy|google\.protobuf|udpa|xds)\.[\w.]+/g;

/**
 * Returns a function that masks the values of the given configurations in a message.
 *
 * @param texts The bootstrap and `--config-yaml`. In a text that cannot be parsed, everything may be a secret.
 */
export function createSecretMasker(texts: readonly string[]): (message: string) => string {
  return (message) => {
    const strings = texts.flatMap((text) => {
      const yaml = parseBootstrapYaml(text);
      const isTree = yaml.kind === "read" && typeof yaml.value === "object" && yaml.value !== null;
      return isTree ? [...collectStrings(yaml.value)] : guessValues(text).map((text) => ({ text, isSecret: true }));
    });
    const select = (isSecret: boolean) => strings.filter((one) => one.isSecret === isSecret).map(({ text }) => text);
    return maskValues(message, select(true), select(false));
  };
}

/** Returns the whole text, and each part that looks like a value, so that short and encoded values are masked too. */
function guessValues(text: string): string[] {
  const values = text.matchAll(/"([^"\n]*)"|'([^'\n]*)'|: +([^\s"'[\]{},]+)/g);
  return [text, ...values.map(([, double, single, plain]) => double ?? single ?? plain ?? "")];
}

/**
 * Replaces each of `values`, and any recognizable fragment of one, with `***` in a message. A match is kept if it is
 * Envoy's own wording, or if it lies within a type name or one of `publicNames`.
 */
export function maskValues(message: string, values: readonly string[], publicNames: readonly string[] = []): string {
  const publicRanges = findPublicRanges(message, publicNames);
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
    for (const [from, to] of findNonZeroRanges(found)) {
      if (!shouldMaskRange(message, from, to) || isEnvoyWording(message, from, to, value)) continue;
      const [first, last] = trimPunctuation(message, from, to);
      if (!publicRanges.some(([start, end]) => start <= first && last <= end)) hidden.fill(1, from, to);
    }
  }
  let [shown, end] = ["", 0];
  for (const [from, to] of findNonZeroRanges(hidden)) {
    shown += message.slice(end, from) + MASK;
    end = to;
  }
  return shown + message.slice(end);
}

type Range = readonly [from: number, to: number];

function findPublicRanges(message: string, names: readonly string[]): Range[] {
  const present = [...new Set(names)].filter((name) => name !== "" && message.includes(name));
  const patterns = [TYPE_NAME, ...present.map((name) => new RegExp(`(?<!\\w)${RegExp.escape(name)}(?!\\w)`, "g"))];
  return patterns.flatMap((pattern) =>
    [...message.matchAll(pattern)].map(({ index, 0: text }): Range => [index, index + text.length])
  );
}

/** Removes one space, quote or separator from each end of a range. */
function trimPunctuation(message: string, from: number, to: number): Range {
  const width = (at: number) => /[ '":.,]/.test(message[at] ?? "") ? 1 : 0;
  return [from + width(from), to - width(to - 1)];
}

/**
 * Whether a range that matches `value` is part of Envoy's sentence: it touches only Envoy's words, and is not where
 * Envoy prints a value, which is in quotes or alone after a colon.
 */
function isEnvoyWording(message: string, from: number, to: number, value: string): boolean {
  const matched = message.slice(from, to);
  if (!/^[A-Za-z_ .,:]+$/.test(matched) || (matched === value && value.includes(" "))) return false;
  const before = message.slice(0, from).replace(/(?<!\w)\w+$/, (word) => /^\w/.test(matched) ? "" : word);
  const after = message.slice(to).replace(/^\w+/, (word) => /\w$/.test(matched) ? "" : word);
  if (/['"`]$/.test(before) || (before.endsWith(": ") && /^(?:$|[.,)](?!\w))/.test(after))) return false;
  const words = message.slice(before.length, message.length - after.length).match(/\w+/g);
  return words !== null && words.every(isEnvoyWord);
}

function* findNonZeroRanges(marks: Uint8Array): Generator<Range> {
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

/** Yields the keys and the values of a parsed configuration. */
function* collectStrings(
  tree: unknown,
  field = "",
  seen = new Set<unknown>(),
): Generator<{ readonly text: string; readonly isSecret: boolean }> {
  if (typeof tree === "string") yield { text: tree, isSecret: !isSafeToShow(field, tree) };
  else if (typeof tree === "number") {
    // Treat a number with seven or more digits as a secret, since it may be a token or a PIN. Smaller ones, such as
    // ports, are not masked.
    if (Math.abs(tree) > 999_999) yield { text: String(tree), isSecret: true };
  } else if (typeof tree === "object" && tree !== null && !seen.has(tree)) {
    seen.add(tree);
    for (const [key, value] of Object.entries(tree)) {
      if (!Array.isArray(tree) && /^[A-Za-z_]+$/.test(key)) yield { text: key, isSecret: false };
      yield* collectStrings(value, Array.isArray(tree) ? field : key, seen);
    }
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
