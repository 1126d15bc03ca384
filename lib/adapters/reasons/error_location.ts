/**
 * Finds the line and the field that an error of Envoy is about. Envoy converts YAML to JSON before it reads it, so it
 * reports no usable line, and many of its errors have only part of a path or just quote a value.
 *
 * @module
 */

import { EVENT_ID, getScalarValue, parseEvents } from "js-yaml";
import { asJsonObject } from "../../base/proto_json.ts";
import { parseBootstrapYaml } from "../bootstrap/bootstrap_yaml.ts";
import { isEnvoyWord } from "./envoy_words.ts";

/** The keys and list indexes that lead to a value. */
export type FieldPath = readonly (string | number)[];

/** A configuration that Envoy was given. */
export interface ConfigDocument {
  /** The text that line numbers refer to. */
  readonly text: string;
  /** The values that Envoy read. Undefined if epochd cannot parse the text. */
  readonly tree: unknown;
  /** The name of the document in a message, unless it is the main file. */
  readonly label?: string;
  /** Whether Envoy parsed exactly this text as JSON, so that its line numbers apply. */
  readonly isJson?: boolean;
  /** Maps a path in `tree` to a path in `text`, if epochd generated `tree`. Undefined for what is not from `text`. */
  readonly toTextPath?: (path: FieldPath) => FieldPath | undefined;
}

/** What an error of Envoy reveals about its location. */
export type Clue =
  | {
    readonly kind: "field";
    /** The protobuf message in which the path starts, with or without its package. */
    readonly type: string;
    /** Field names, and indexes or map keys in brackets. */
    readonly steps: readonly string[];
    /** The line in the JSON that Envoy parsed. */
    readonly jsonLine?: number;
    /** The message as Envoy printed it, which tells messages of the same type apart. */
    readonly dump?: string;
  }
  /** A message that may quote a value. */
  | { readonly kind: "message"; readonly message: string };

interface Node {
  readonly path: FieldPath;
  readonly value: unknown;
}

const MAX_LISTED_LOCATIONS = 3;

/** Parses YAML or JSON text for `describeLocation`. */
export function parseDocument(text: string): ConfigDocument {
  const read = parseBootstrapYaml(text);
  return { text, tree: read.kind === "read" ? read.value : undefined };
}

/**
 * Describes where an error is, for example `line 7, static_resources.clusters[0].type`. If the location is inferred
 * from a quoted value or is ambiguous, the text starts with "see" and lists up to three candidates.
 */
export function describeLocation(clue: Clue, documents: readonly ConfigDocument[]): string | undefined {
  const found = documents.flatMap((document) => {
    const nodes = clue.kind === "field" ? findField(clue, document.tree) : findQuotedValue(clue.message, document.tree);
    const paths = nodes.map(({ path }) => document.toTextPath ? document.toTextPath(path) : path)
      .filter((path) => path !== undefined);
    return [...new Map(paths.map((path) => [path.join("\n"), path])).values()].map((path) => ({ document, path }));
  });
  if (found.length === 0) return clue.kind === "field" ? describeUnresolvedField(clue, documents) : undefined;
  const listed = found.slice(0, MAX_LISTED_LOCATIONS).map(({ document, path }) => {
    const { label, text } = document;
    const line = getJsonLine(clue, document) ?? findLine(text, path);
    const place = [label, line && `line ${line}`].filter((part) => part !== undefined).join(" ");
    return [place, formatPath(path)].filter((part) => part !== "").join(", ");
  });
  if (found.length > listed.length) listed.push(`and ${found.length - listed.length} more`);
  return `${clue.kind === "field" && found.length === 1 ? "" : "see "}${listed.join("; ")}`;
}

type FieldClue = Extract<Clue, { kind: "field" }>;

/** Falls back to what Envoy reported. */
function describeUnresolvedField(clue: FieldClue, documents: readonly ConfigDocument[]): string | undefined {
  const { type, steps } = clue;
  const isRoot = isBootstrapType(type);
  const line = getJsonLine(clue, documents[0]);
  const path = formatPath([
    ...(isRoot ? [] : [type]),
    ...steps.map((step) => /^\[\d+\]$/.test(step) ? Number(step.slice(1, -1)) : step.replace(/^\[(.*)\]$/, "$1")),
  ]);
  return [line && `line ${line}`, path].filter((part) => part).join(", ") || undefined;
}

/** Returns the line that Envoy reported, if it refers to the document's text. */
function getJsonLine(clue: Clue, document: ConfigDocument | undefined): number | undefined {
  return clue.kind === "field" && isBootstrapType(clue.type) && document?.isJson === true ? clue.jsonLine : undefined;
}

function isBootstrapType(type: string): boolean {
  return /(?:^|\.)Bootstrap$/.test(type);
}

function findField({ type, steps, dump }: FieldClue, tree: unknown): readonly Node[] {
  const root = { path: [], value: tree };
  const starts = isBootstrapType(type) ? [root] : [...walk(root)].flatMap((node) => selectMessageOfType(node, type));
  const found = starts.flatMap((start) => follow(start, steps).map((end) => ({ start, ...end })));
  // A violated constraint may be about a field that is not set. Other errors are about one that is.
  const plausible = found.filter(({ missing }) => missing <= (dump === undefined ? 0 : 1));
  if (dump === undefined || plausible.length < 2) return plausible;
  return selectHighest(plausible, ({ start }) => scoreSimilarity(start, dump));
}

/** Returns the message in an Any or a TypedStruct, if it has the given type. */
function selectMessageOfType({ path, value }: Node, type: string): Node[] {
  const message = asJsonObject(value);
  const hasType = (url: unknown) => typeof url === "string" && (url.endsWith(`.${type}`) || url.endsWith(`/${type}`));
  if (hasType(message?.["@type"])) return [{ path, value }];
  return hasType(message?.type_url ?? message?.typeUrl) ? [{ path: [...path, "value"], value: message?.value }] : [];
}

/** Follows a path from Envoy. `missing` counts the steps at its end that do not exist in the configuration. */
function follow(node: Node, steps: readonly string[]): (Node & { readonly missing: number })[] {
  const [step, ...rest] = steps;
  if (step === undefined) return [{ ...node, missing: 0 }];
  const children = listChildren(node);
  const key = /^\[(.*)\]$/.exec(step)?.[1];
  const normalize = (name: unknown) => String(name).replaceAll("_", "").toLowerCase();
  const named = children.filter(({ path }) => path.at(-1) === step);
  let next = named.length > 0
    ? named
    : children.filter(({ path }) => normalize(path.at(-1)) === normalize(key ?? step));
  if (next.length === 0 && !Array.isArray(node.value)) {
    // An index into an object is either a repeated field written without a list, or a map entry in Envoy's own order.
    if (key !== undefined) next = [node, ...children];
    // Envoy omits the index if the first element of a list is wrong.
  } else if (next.length === 0 && key === undefined) return children.slice(0, 1).flatMap((one) => follow(one, steps));
  if (next.length > 0) return selectHighest(next.flatMap((child) => follow(child, rest)), ({ missing }) => -missing);
  return [{ path: [...node.path, step], value: undefined, missing: steps.length }];
}

/** Scores how well a message's strings agree with those in Envoy's dump of a message. Higher is better. */
function scoreSimilarity(message: Node, dump: string): number {
  const printed = new Set([...dump.matchAll(/: "(.*)"$/gm)].map(([, text]) => text));
  const written = new Set([...walk(message)].map(({ value }) => value).filter((value) => typeof value === "string"));
  // Types, enums and durations are not printed as strings.
  const comparable = new Set([...written].filter((text) => !/^(?:|type\.google.*|[A-Z_\d]+|[\d.]+s)$/.test(text)));
  return -comparable.difference(printed).size - printed.difference(written).size;
}

/** Finds the value that a message is most likely about: one in quotes, or else the longest one that it contains. */
function findQuotedValue(message: string, tree: unknown): readonly Node[] {
  const isNegativeDuration = message.includes("Expected positive duration");
  const score = ({ value }: Node): number => {
    if (typeof value !== "string") return 0;
    if (isNegativeDuration) return /^-[\d.]+s$/.test(value) ? 1 : 0;
    const text = value.replace(/^type\.googleapis\.com\//, "");
    if (text === "" || !message.includes(text)) return 0;
    const escaped = RegExp.escape(text);
    if (new RegExp(`['"](?:type\\.googleapis\\.com/)?${escaped}['"]`).test(message)) {
      return message.length + text.length;
    }
    const isDistinct = text.length >= 3 && !isEnvoyWord(text);
    return isDistinct && new RegExp(`(?<![\\w.])${escaped}(?!\\.?\\w)`).test(message) ? text.length : 0;
  };
  const found = selectHighest([...walk({ path: [], value: tree })].filter((node) => score(node) > 0), score);
  // A duplicate is about the definitions of a name, not about references to it.
  const definitions = found.filter(({ path }) => path.at(-1) === "name");
  return /duplicate/i.test(message) && definitions.length > 1 ? definitions : found;
}

function selectHighest<T>(items: readonly T[], score: (item: T) => number): T[] {
  const scores = items.map(score);
  const highest = scores.reduce((a, b) => Math.max(a, b), -Infinity);
  return items.filter((_, i) => scores[i] === highest);
}

function listChildren({ path, value }: Node): Node[] {
  const entries = Array.isArray(value) ? [...value.entries()] : Object.entries(asJsonObject(value) ?? {});
  return entries.map(([key, child]) => ({ path: [...path, key], value: child }));
}

/** Yields a node and its descendants. An object that YAML aliases share is visited once. */
function* walk(node: Node, seen = new Set<unknown>()): Generator<Node> {
  if (typeof node.value === "object" && seen.has(node.value)) return;
  yield node;
  if (typeof node.value !== "object") return;
  seen.add(node.value);
  for (const child of listChildren(node)) yield* walk(child, seen);
}

/** Formats a path as `a[0].b`. A map key that does not look like a name may be a secret, and is masked. */
function formatPath(path: FieldPath): string {
  const isName = (key: string) => /^@?[A-Za-z_.-]*(?:\d{1,2}[A-Za-z_.-]*)?$/.test(key);
  return path.map((step) => typeof step === "number" ? `[${step}]` : `.${isName(step) ? step : "***"}`).join("")
    .replace(/^\./, "");
}

/**
 * Returns the line of a path in YAML or JSON text, starting at 1. If the path ends in an absent field or leads through
 * an alias, this is the line of its last step that is written there.
 */
function findLine(text: string, path: FieldPath): number | undefined {
  let events: ReturnType<typeof parseEvents>;
  try {
    events = parseEvents(text, { maxDepth: 1_000 });
  } catch {
    return undefined;
  }
  /** Returns the index of the event after the node that starts at `at`. */
  const skip = (at: number): number => {
    let depth = 0;
    do {
      const type = events[at++]?.type ?? EVENT_ID.POP;
      if (type === EVENT_ID.MAPPING || type === EVENT_ID.SEQUENCE) depth++;
      else if (type === EVENT_ID.POP) depth--;
    } while (depth > 0);
    return at;
  };
  let [at, offset] = [1, -1];
  for (const step of path) {
    const isMap = events[at]?.type === EVENT_ID.MAPPING;
    if (!isMap && events[at]?.type !== EVENT_ID.SEQUENCE) break;
    let match: number | undefined;
    // Of duplicate keys, the last one counts.
    for (let [item, index] = [at + 1, 0]; (events[item]?.type ?? EVENT_ID.POP) !== EVENT_ID.POP; index++) {
      const event = events[item]!;
      if (isMap ? event.type === EVENT_ID.SCALAR && getScalarValue(text, event) === step : index === step) match = item;
      item = isMap ? skip(skip(item)) : skip(item);
    }
    if (match === undefined) break;
    const event = events[match]!;
    offset = "valueStart" in event ? event.valueStart : "start" in event ? event.start : offset;
    at = isMap ? match + 1 : match;
  }
  return offset < 0 ? undefined : text.slice(0, offset).split("\n").length;
}
