/**
 * Reads a message as protobuf prints it in Envoy's errors: one field on each line, indented by two spaces for each
 * level. That is a small subset of the text format, so this cannot read a .pb_text file that a person has written.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import type { JsonObject } from "../../base/proto_json.ts";

const LINE = /^ *(?:(\w+) \{|\[([^\]]+)\] \{|(\w+): (.+)|\})$/s;
const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/**
 * Converts a printed message into a tree for the helpers in proto_json.ts. Returns undefined if it is malformed.
 *
 * The text has no schema, so a repeated field with one element is not a list, and wrappers, durations, maps and
 * structs stay messages. Of the fields of type `bytes`, only `buf_value` is converted to base64.
 */
export function parsePrintedMessage(text: string): JsonObject | undefined {
  const open: JsonObject[] = [{}];
  for (const line of text.split("\n")) {
    if (line === "") continue;
    const [match, messageName, typeUrl, scalarName, scalar] = LINE.exec(line) ?? [];
    const parent = open.at(-1);
    if (match === undefined || parent === undefined) return undefined;
    if (scalarName !== undefined) addField(parent, scalarName, parseScalar(scalarName, scalar!));
    else if (typeUrl !== undefined) open.push(Object.assign(parent, { "@type": typeUrl }));
    else if (messageName !== undefined) open.push(addField(parent, messageName, {}));
    else open.pop();
  }
  return open.length === 1 ? open[0] : undefined;
}

function addField<T>(message: JsonObject, name: string, value: T): T {
  const earlier = Object.hasOwn(message, name) ? message[name] : undefined;
  if (Array.isArray(earlier)) earlier.push(value);
  else message[name] = earlier === undefined ? value : [earlier, value];
  return value;
}

function parseScalar(name: string, text: string): unknown {
  if (text === "true" || text === "false") return text === "true";
  if (!text.startsWith('"')) return Number.isSafeInteger(Number(text)) ? Number(text) : text;
  // An octal escape stands for one byte, so decode with one character for each byte.
  const bytes = Buffer.from(text.slice(1, -1)).toString("latin1").replace(
    /\\(?:([0-7]{1,3})|(.))/g,
    (_, octal: string | undefined, letter: string) =>
      octal === undefined ? ESCAPES[letter] ?? letter : String.fromCharCode(parseInt(octal, 8)),
  );
  return Buffer.from(bytes, "latin1").toString(name === "buf_value" ? "base64" : "utf8");
}
