/**
 * Reads YAML as Envoy does, and fast enough that a 1 MB bootstrap does not stall the event loop. epochd.yaml uses
 * another parser, which supports editing and detailed errors (see lib/config and ADR 16).
 *
 * js-yaml supplies only the syntax. The values follow Envoy's rules, measured on 1.38.3 to 1.40.0, which match no YAML
 * schema. Envoy also accepts some syntax that js-yaml refuses, so a refusal here does not make a file invalid.
 *
 * @module
 */

import { type Event, EVENT_ID, getScalarValue, parseEvents, SCALAR_STYLE, YAMLException } from "js-yaml";

/** The result of parsing a bootstrap as YAML. */
export type BootstrapYaml =
  /** `value` is the first YAML document. Aliases share one object, but there are no cycles. */
  | { readonly kind: "read"; readonly value: unknown }
  | { readonly kind: "refused"; readonly problem: string };

/** The nesting limit. It is well above protobuf's limit of 100 and well below a stack overflow. */
const MAX_DEPTH = 1_000;

/**
 * Parses YAML into the JSON value that Envoy passes to protobuf. Never throws: a syntax error is returned with its line
 * and column.
 *
 * A key tagged `!ignore` is dropped, the last of two equal keys wins, and `<<` is an ordinary key.
 */
export function parseBootstrapYaml(text: string): BootstrapYaml {
  try {
    return { kind: "read", value: buildFirstDocument(text, parseEvents(text, { maxDepth: MAX_DEPTH })) };
  } catch (error) {
    if (!(error instanceof YAMLException)) return { kind: "refused", problem: String(error) };
    const { reason, mark } = error;
    const at = mark === undefined ? "" : ` at line ${mark.line + 1}, column ${mark.column + 1}`;
    return { kind: "refused", problem: `${reason}${at}` };
  }
}

interface YamlNode {
  readonly value: unknown;
  readonly tag: string;
  /** The node's text when it is used as a key. Absent for a collection. */
  readonly key?: string;
}

function buildFirstDocument(text: string, events: readonly Event[]): unknown {
  const anchors = new Map<string, YamlNode>();
  // The first event starts the document.
  let next = 1;
  const isAtEnd = () => (events[next]?.type ?? EVENT_ID.POP) === EVENT_ID.POP;
  const slice = (start: number, end: number) => start < 0 ? "" : text.slice(start, end);
  const readNode = (): YamlNode => {
    const event = events[next++]!;
    if (event.type === EVENT_ID.DOCUMENT || event.type === EVENT_ID.POP) throw new Error("expected a YAML node");
    const anchor = slice(event.anchorStart, event.anchorEnd);
    if (event.type === EVENT_ID.ALIAS) {
      return anchors.get(anchor) ?? YAMLException.throwAt(text, event.anchorStart, "unknown or recursive alias");
    }
    const tag = slice(event.tagStart, event.tagEnd);
    let node: YamlNode;
    if (event.type === EVENT_ID.SCALAR) {
      const source = getScalarValue(text, event);
      const value = resolveScalar(source, tag, event.style === SCALAR_STYLE.PLAIN);
      node = { value, tag, key: value === null ? "null" : source };
    } else {
      const items: YamlNode[] = [];
      while (!isAtEnd()) items.push(readNode());
      next++;
      const isList = event.type === EVENT_ID.SEQUENCE;
      node = { value: isList ? items.map(({ value }) => value) : buildMap(items, text, event.start), tag };
    }
    if (anchor !== "") anchors.set(anchor, node);
    return node;
  };
  return isAtEnd() ? undefined : readNode().value;
}

/** Builds an object from alternating keys and values. `position` is the map's offset in `text`, for errors. */
function buildMap(items: readonly YamlNode[], text: string, position: number): Record<string, unknown> {
  const entries: [string, unknown][] = [];
  for (let i = 0; i < items.length; i += 2) {
    const { tag, key } = items[i]!;
    if (tag === "!ignore") continue;
    entries.push([key ?? YAMLException.throwAt(text, position, "a key is not a scalar"), items[i + 1]!.value]);
  }
  return Object.fromEntries(entries);
}

const NULL = /^(?:|~|null|Null|NULL)$/;
const TRUE = /^(?:y|Y|yes|Yes|YES|true|True|TRUE|on|On|ON)$/;
const FALSE = /^(?:n|N|no|No|NO|false|False|FALSE|off|Off|OFF)$/;
const INTEGER = /^([-+]?)(?:(0[xX][\da-fA-F]+|[1-9]\d*)|(0[0-7]*))$/;

/**
 * Returns a scalar's value. Only quotes or the tag `!` make a string: under any other tag, even `!!str`, Envoy looks
 * for a boolean or an integer. Fractions and integers beyond 32 bits are strings.
 */
function resolveScalar(source: string, tag: string, isPlain: boolean): unknown {
  if (tag === "!" || (tag === "" && !isPlain)) return source;
  if (tag === "" && NULL.test(source)) return null;
  if (TRUE.test(source)) return true;
  if (FALSE.test(source)) return false;
  const match = INTEGER.exec(source);
  if (match === null) return source;
  const [, sign, decimalOrHex, octal] = match;
  const integer = BigInt(decimalOrHex ?? `0o${octal}`) * (sign === "-" ? -1n : 1n);
  if (BigInt.asIntN(32, integer) === integer) return Number(integer);
  return BigInt.asIntN(64, integer) === integer ? String(integer) : source;
}
