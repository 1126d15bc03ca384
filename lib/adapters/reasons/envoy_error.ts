/**
 * Condenses the error that Envoy prints before it exits into one line that does not reveal the bootstrap's content.
 *
 * @module
 */

import { readText } from "../../base/content.ts";
import type { Plan } from "../../core/model/epoch.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import type { EpochFlags } from "../envoy/argv.ts";
import { stripLogFormat } from "./log_format.ts";
import { createSecretMasker } from "./mask.ts";

/**
 * Returns a function that masks the bootstrap's values in a message. If the saved copy of the bootstrap cannot be read,
 * the secrets are unknown, so the function returns an empty string.
 */
export async function loadSecretMasker(plan: Plan, flags: EpochFlags): Promise<(message: string) => string> {
  const configYaml = findFlagValue(flags.userArgs, "--config-yaml");
  try {
    return createSecretMasker([await readText(plan.bootstrapPath), ...(configYaml === undefined ? [] : [configYaml])]);
  } catch {
    return () => "";
  }
}

const MAX_REASON_LENGTH = 600;

/**
 * Extracts the error from the stderr of an Envoy that has exited (1.38 to 1.40), as one line truncated to 600
 * characters.
 *
 * @param mask Removes secrets from the message.
 */
export function extractEnvoyError(stderr: string, mask = (message: string) => message): string {
  const text = stripLogFormat(stderr).split(/^(?:error initializing configuration '[^']*': |error: )/m).at(-1) ?? "";
  // For a constraint violation, Envoy prints the whole protobuf message, then `\n: ` and the actual error.
  const message = collapseWhitespace(text.slice(text.lastIndexOf("\n: ") + 1).replace(/^: /, ""));
  // Truncate before masking: it searches for every bootstrap value, and Envoy may have printed 64 kB.
  const short = mask(collapseValidationChain(stripBootstrapDump(message)).slice(0, 2 * MAX_REASON_LENGTH));
  return short.length > MAX_REASON_LENGTH ? `${short.slice(0, MAX_REASON_LENGTH)}...` : short;
}

/**
 * Cuts the bootstrap, which may contain secrets, off an error like `Unable to parse JSON as proto (REASON):
 * {bootstrap}`.
 */
function stripBootstrapDump(text: string): string {
  if (!text.includes("{")) return text;
  return text.replace(/\{.*$/s, "").replace(/(?<![\s:])[\s:]+$/, "") ||
    "Envoy's error message is omitted because it contains the bootstrap";
}

/**
 * Collapses Envoy's chain of nested validation errors into a field path. For example, `(AError.B: embedded message
 * failed validation | caused by CError.D[0]: ... | caused by EError.F: too large)` becomes `(B.D[0].F: too large)`.
 */
function collapseValidationChain(text: string): string {
  const causes = text.split(" | caused by ");
  const path: string[] = [];
  for (const [i, cause] of causes.slice(0, -1).entries()) {
    const field = /(?:^|\()\w+ValidationError\.([\w[\]]+): embedded message failed validation$/.exec(cause);
    if (field?.[1] === undefined || (i > 0 && field.index > 0)) return text;
    path.push(field[1]);
  }
  if (path.length === 0) return text;
  const last = /^\w+ValidationError\.([\w[\]]+): (.*)$/.exec(causes.at(-1) ?? "");
  const start = text.slice(0, text.indexOf("(") + 1);
  return last === null
    ? `${start}${path.join(".")}: ${causes.at(-1)}`
    : `${start}${[...path, last[1]].join(".")}: ${last[2]}`;
}

/** Collapses all whitespace, including line breaks, into single spaces. */
export function collapseWhitespace(text: string): string {
  return text.replace(/\s+/g, " ").trim();
}
