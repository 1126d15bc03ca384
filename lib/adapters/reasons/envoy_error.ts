/**
 * Condenses the error that Envoy prints before it exits into one line that says where the error is and does not reveal
 * the bootstrap's values. The formats are those of Envoy 1.38 to 1.40.
 *
 * @module
 */

import { readText } from "../../base/content.ts";
import type { Plan } from "../../core/model/epoch.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import type { EpochFlags } from "../bootstrap/argv.ts";
import { type Clue, type ConfigDocument, describeLocation, parseDocument } from "./error_location.ts";
import { stripLogFormat } from "./log_format.ts";
import { createSecretMasker } from "./mask.ts";

/**
 * Explains why Envoy rejected a plan's bootstrap. If the saved copy of the bootstrap cannot be read, the secrets are
 * unknown, so the result is an empty string.
 */
export async function explainBootstrapError(
  stderr: string,
  plan: Pick<Plan, "bootstrapPath">,
  flags: EpochFlags,
): Promise<string> {
  const text = await readText(plan.bootstrapPath).catch(() => undefined);
  if (text === undefined) return "";
  const configYaml = findFlagValue(flags.userArgs, "--config-yaml");
  const isYaml = /\.ya?ml$/i.test(plan.bootstrapPath);
  const documents = [
    { ...parseDocument(text), isJson: !isYaml },
    ...(configYaml === undefined ? [] : [{ ...parseDocument(configYaml), label: "--config-yaml" }]),
  ];
  return extractEnvoyError(stderr, createSecretMasker(documents.map(({ text }) => text)), documents);
}

const MAX_REASON_LENGTH = 600;

/**
 * Extracts the error from the stderr of an Envoy that has exited, as one line: up to 600 characters of reason, then the
 * line and the field path if they can be determined.
 *
 * @param mask Removes secrets from the message.
 * @param documents The configuration in which to locate the error.
 */
export function extractEnvoyError(
  stderr: string,
  mask = (message: string) => message,
  documents: readonly ConfigDocument[] = [],
): string {
  const text = stripLogFormat(stderr).split(/^(?:error initializing configuration '[^']*': |error: )/m).at(-1) ?? "";
  const { fixed, free, clue } = parseSyntaxError(text) ?? parseFieldError(text) ?? parseConstraintError(text) ??
    parseOtherError(text);
  // Truncate before masking: it searches for every bootstrap value, and Envoy may have printed 64 kB.
  const reason = fixed + (free === "" ? "" : mask(free.slice(0, 2 * MAX_REASON_LENGTH)));
  const short = reason.length > MAX_REASON_LENGTH ? `${reason.slice(0, MAX_REASON_LENGTH)}...` : reason;
  const location = clue && describeLocation(clue, documents);
  return location ? `${short} (${location})` : short;
}

/** An error of Envoy, split by whether it can hold a value from the configuration. */
interface ParsedError {
  /** The start of the reason. It consists of Envoy's words and field names, so it is not masked. */
  readonly fixed: string;
  /** The rest of the reason, which must be masked. */
  readonly free: string;
  readonly clue?: Clue;
}

function parseSyntaxError(text: string): ParsedError | undefined {
  // Envoy appends the whole file to this error.
  if (text.startsWith("Unable to convert YAML as JSON")) {
    return { fixed: "Unable to convert YAML as JSON: the document is empty or not a map", free: "" };
  }
  // yaml-cpp quotes the input only after a colon.
  const found = /^(yaml-cpp: error at line \d+, column \d+: [^:]*)(.*)$/.exec(collapseWhitespace(text));
  return found === null ? undefined : { fixed: found[1]!, free: found[2]! };
}

/** Protobuf's reasons that quote only a field name, a type name or a single character. */
const REASON_WITHOUT_VALUE = new RegExp(
  "^(?:no such field: '[A-Za-z_@.-]*(?:\\d\\d?[A-Za-z_.-]*)?'|unexpected character: '.'; expected '.'|expected '.'|" +
    "unexpected EOF|'\\w+' has already been set [a-z ()]*|duration must [a-z ']*|in legacy mode, missing @type [A-Za-z ]*)$",
);

/** Parses an error from protobuf's JSON parser, which Envoy also uses for YAML: an unknown field or a wrong value. */
function parseFieldError(text: string): ParsedError | undefined {
  // The first form is followed by the whole configuration.
  const wrapped =
    /^Unable to parse JSON as proto \((?:INVALID_ARGUMENT: ?)?(.*?)(?:(?<!offset\s+\d+)\): |$)/s.exec(text) ??
      /^Protobuf message \(type \S+ reason INVALID_ARGUMENT: ?(.*)\) has unknown fields/s.exec(text);
  if (wrapped === null) return undefined;
  const status = collapseWhitespace(wrapped[1]!);
  const [, type, path = "", expected, line, reason = status] =
    /^invalid JSON(?: in ([\w.]+)(?: @ (\S+): (?:message )?([\w. ]+))?)?,? near (\d+):\d+ \(offset \d+\): (.*)$/
      .exec(status) ?? [];
  const [fixed, free] = REASON_WITHOUT_VALUE.test(reason) ? [reason, ""] : ["", reason];
  if (type === undefined) return { fixed, free, clue: { kind: "message", message: reason } };
  const unknownField = /^no such field: '([\w@.-]*)'$/.exec(reason)?.[1];
  const steps = [...splitPath(path), ...(unknownField === undefined ? [] : [unknownField])];
  // "unexpected character" is about the JSON that Envoy generated, so it means little without the field's type.
  const prefix = expected !== undefined && reason.startsWith("unexpected character") ? `not a valid ${expected}: ` : "";
  return { fixed: prefix + fixed, free, clue: { kind: "field", type, steps, jsonLine: Number(line) } };
}

/**
 * Parses a constraint violation. Envoy prints the whole protobuf message, then `\n: ` and a chain such as
 * `(AValidationError.B[0]: embedded message failed validation | caused by CValidationError.D: too large)`.
 */
function parseConstraintError(text: string): ParsedError | undefined {
  const found = /(?:^|\n: )Proto constraint validation failed \((.*)\)/.exec(text);
  if (found === null) return undefined;
  let [type, steps, reason]: [string | undefined, string[], string] = [undefined, [], ""];
  for (const cause of found[1]!.split(" | caused by ")) {
    const link = /^(\w+)ValidationError\.(\w+(?:\[[^\]]*\])?): (.*)$/.exec(cause);
    reason = link?.[3] ?? cause;
    if (link === null) break;
    type ??= link[1];
    steps = [...steps, ...splitPath(link[2]!.replace(/^\w+/, (name) => toSnakeCase(name)))];
  }
  // These reasons come from the field's rule in Envoy's API, not from its value.
  const isFixed = /^(?:value |field: "\w+", reason: is required$)/.test(reason);
  return {
    fixed: `Proto constraint validation failed: ${isFixed ? reason : ""}`,
    free: isFixed ? "" : reason,
    clue: type === undefined ? undefined : { kind: "field", type, steps, dump: text.slice(0, found.index) },
  };
}

function parseOtherError(text: string): ParsedError {
  const line = collapseWhitespace(text.slice(text.lastIndexOf("\n: ") + 1).replace(/^: /, ""));
  const message = stripConfigDump(line.replace(/goo\.gle\/debug\w+ ?/, ""));
  return { fixed: "", free: message, clue: { kind: "message", message: line.slice(0, 2 * MAX_REASON_LENGTH) } };
}

/** Cuts off a protobuf message or a JSON object that Envoy appended to an error, since it may contain secrets. */
function stripConfigDump(text: string): string {
  const at = text.search(/(?<!')\{|\{(?!')/);
  if (at < 0) return text;
  return text.slice(0, at).replace(/(?<![\s:])[\s:]+$/, "") ||
    "Envoy's error message is omitted because it contains the bootstrap";
}

/** Splits `a[0].<any>.b` into `a`, `[0]` and `b`. */
function splitPath(path: string): string[] {
  return (path.match(/\[[^\]]*\]|[^.[]+/g) ?? []).filter((step) => step !== "<any>");
}

function toSnakeCase(name: string): string {
  return name.replace(/(?<=[a-z\d])(?=[A-Z])/g, "_").toLowerCase();
}

/** Collapses all whitespace, including line breaks, into single spaces. */
export function collapseWhitespace(text: string): string {
  return text.replace(/\s+/g, " ").trim();
}
