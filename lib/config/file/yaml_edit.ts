/**
 * Edits individual values in YAML text while preserving comments, key order and formatting.
 *
 * @module
 */

import {
  type Document,
  isAlias,
  isCollection,
  isMap,
  isNode,
  isScalar,
  type Pair,
  parseDocument,
  stringify,
} from "yaml";
import type { Edit } from "./edits.ts";
import { getErrorMessage } from "../../base/errors.ts";

/** Parser options that skip the quadratic duplicate key check. file.ts has already rejected duplicates. */
const PARSE_OPTIONS = { uniqueKeys: false } as const;

/** Returns the YAML text with the edits applied, or the reason why they cannot be applied. */
export function editYaml(text: string, edits: readonly Edit[]): { readonly text: string } | { readonly why: string } {
  const document = parseDocument(text, PARSE_OPTIONS);
  if (document.errors.length > 0) return { why: document.errors[0]!.message.split("\n", 1)[0]! };
  const spliced = spliceEdits(document, text, edits);
  try {
    for (const { dottedKey: path, value } of edits) {
      if (value === undefined) document.deleteIn(path);
      else setIn(document, path, value);
    }
    const wanted: unknown = document.toJS();
    if (spliced !== undefined && parsesTo(spliced, wanted)) return { text: spliced };
    return { text: document.toString({ lineWidth: 0, ...detectIndentStyle(text) }) };
  } catch (error) {
    return { why: getErrorMessage(error) };
  }
}

interface Replacement {
  readonly from: number;
  readonly to: number;
  readonly text: string;
}

/**
 * Applies the edits as text replacements that leave all other bytes unchanged. Returns undefined if any edit cannot be
 * made that way.
 */
function spliceEdits(document: Document, text: string, edits: readonly Edit[]): string | undefined {
  const cuts: Replacement[] = [];
  for (const { dottedKey: path, value } of edits) {
    const cut = computeTextReplacementForEdit(document, text, path, value);
    if (cut === undefined) return undefined;
    cuts.push(cut);
  }
  // Apply the replacements from the end, so that earlier offsets stay valid. At equal offsets, apply the later one
  // first.
  return cuts.map((cut, index) => ({ cut, index }))
    .toSorted((a, b) => b.cut.from - a.cut.from || b.index - a.index)
    .reduce((whole, { cut: { from, to, text } }) => whole.slice(0, from) + text + whole.slice(to), text);
}

function computeTextReplacementForEdit(
  document: Document,
  text: string,
  path: readonly string[],
  value: unknown,
): Replacement | undefined {
  const map = document.getIn(path.slice(0, -1), true);
  if (!isMap(map) || map.flow === true || map.items.length === 0) return undefined;
  const pair = map.items.find(({ key }) => isScalar(key) && key.value === path.at(-1));
  const first = map.items[0]!.key;
  if (!isScalar(first) || !first.range) return undefined;
  const indent = first.range[0] - findLineStart(text, first.range[0]);
  if (value !== undefined && pair !== undefined) return computeScalarReplacement(text, pair, value);
  if (value !== undefined) {
    const end = findPairEnd(map.items.at(-1)!);
    if (end === undefined) return undefined;
    const lines = formatPair(path.at(-1)!, value).split("\n").map((line) => " ".repeat(indent) + line).join("\n");
    const at = findLineEnd(text, end);
    return text[at] === "\n"
      ? { from: at + 1, to: at + 1, text: `${lines}\n` }
      : { from: at, to: at, text: `\n${lines}\n` };
  }
  // Deleting a mapping's only key would turn the mapping into null.
  if (pair === undefined || map.items.length === 1 || !isScalar(pair.key) || !pair.key.range) return undefined;
  const end = findPairEnd(pair);
  if (end === undefined) return undefined;
  return {
    from: findLineStart(text, pair.key.range[0]),
    to: Math.min(text.length, findLineEnd(text, end) + 1),
    text: "",
  };
}

function computeScalarReplacement(text: string, { value: node }: Pair, value: unknown): Replacement | undefined {
  if (!isScalar(node) || !node.range || node.anchor !== undefined) return undefined;
  if (typeof value !== "string" && typeof value !== "number" && typeof value !== "boolean") return undefined;
  const [from, to] = node.range;
  const by = stringify(value, { lineWidth: 0 }).trimEnd();
  return from === to || by.includes("\n") || text.slice(from, to).includes("\n") ? undefined : { from, to, text: by };
}

/** Formats a key and its value as YAML. A list is written on one line. */
function formatPair(key: string, value: unknown): string {
  const shown = Array.isArray(value) ? `[${value.map((one) => JSON.stringify(one)).join(", ")}]` : undefined;
  const name = stringify(key).trimEnd();
  return shown === undefined ? stringify({ [key]: value }, { lineWidth: 0 }).trimEnd() : `${name}: ${shown}`;
}

/** Returns the offset at which a key-value pair ends, excluding trailing comments and blank lines. */
function findPairEnd({ key, value }: Pair): number | undefined {
  if (isCollection(value) && value.flow !== true && value.items.length > 0) {
    const last = value.items.at(-1);
    return isMap(value) ? findPairEnd(last as Pair) : findPairEnd({ key: last, value: last } as Pair);
  }
  const node = isNode(value) && value.range && !(isScalar(value) && value.range[0] === value.range[1]) ? value : key;
  if (isMap(node) && node.flow !== true) return findPairEnd(node.items.at(-1)!);
  if ((isNode(node) || isAlias(node)) && node.range) return node.range[1];
  return undefined;
}

function findLineStart(text: string, at: number): number {
  return text.lastIndexOf("\n", at - 1) + 1;
}

/** Returns the offset of the newline that ends the line at `at`, or the text's length if there is none. */
function findLineEnd(text: string, at: number): number {
  const end = text.indexOf("\n", at > 0 && text[at - 1] === "\n" ? at - 1 : at);
  return end < 0 ? text.length : end;
}

function parsesTo(text: string, wanted: unknown): boolean {
  const parsed = parseDocument(text, PARSE_OPTIONS);
  return parsed.errors.length === 0 && JSON.stringify(parsed.toJS()) === JSON.stringify(wanted);
}

function setIn(document: Document, path: readonly string[], value: unknown): void {
  for (let length = 0; length < path.length; length++) {
    const parentPath = path.slice(0, length);
    // A key without a value, such as `log:`, is null and must become a mapping first.
    if (!isCollection(document.getIn(parentPath, true))) document.setIn(parentPath, document.createNode({}));
  }
  document.setIn(path, typeof value === "object" ? document.createNode(value) : value);
}

/** Detects the indentation style of existing YAML text. */
function detectIndentStyle(text: string): { readonly indent?: number; readonly indentSeq: boolean } {
  const [, indent] = /^[^\s#-][^\n]*:[^\S\n]*(?:#[^\n]*)?\n(?:[^\S\n]*(?:#[^\n]*)?\n)*( {1,8})\S/m.exec(text) ?? [];
  const isFlush = /^( *)[^\s#-][^\n]*:[^\S\n]*(?:#[^\n]*)?\n\1- /m.test(text);
  return { indentSeq: !isFlush, ...(indent === undefined ? {} : { indent: indent.length }) };
}
