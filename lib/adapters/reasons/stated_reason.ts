// Owns: the reason that an Envoy states as it ends, as refusals show it: one line without the bootstrap's content. Must not: run an Envoy.

import { readText } from "../../base/content.ts";
import type { Plan } from "../../core/model/epoch.ts";
import { flagValue } from "../../config/rules/envoy_args.ts";
import type { EpochFlags } from "../envoy/argv.ts";
import { masker } from "./mask.ts";

/** Without the snapshot nothing is known of what must not be shown, and so nothing is shown. */
export async function maskerOf(plan: Plan, flags: EpochFlags): Promise<(said: string) => string> {
  const configYaml = flagValue(flags.userArgs, "--config-yaml");
  try {
    return masker([await readText(plan.bootstrapPath), ...(configYaml === undefined ? [] : [configYaml])]);
  } catch {
    return () => "";
  }
}

const LONGEST_REASON = 600;

/** What is wrong, out of what Envoy says as it ends (1.38 to 1.40), in one line; `mask` takes out what must not be shown. */
export function statedReason(stderr: string, mask = (said: string) => said): string {
  const text = stderr.split(/^(?:error initializing configuration '[^']*': |error: )/m).at(-1) ?? "";
  // Constraint violations print the whole message first, then `\n: ` and what is wrong with it.
  const said = oneLine(text.slice(text.lastIndexOf("\n: ") + 1).replace(/^: /, ""));
  // Each value of the bootstrap is looked for: not in the 64 kB that Envoy may say, of which the end is cut off.
  const short = mask(shortenChain(withoutContent(said)).slice(0, 2 * LONGEST_REASON));
  return short.length > LONGEST_REASON ? `${short.slice(0, LONGEST_REASON)}...` : short;
}

/** `Unable to parse JSON as proto (REASON): {the whole bootstrap}`: what is wrong comes first, what follows may hold secrets. */
function withoutContent(text: string): string {
  if (!text.includes("{")) return text;
  return text.replace(/\{.*$/s, "").replace(/(?<![\s:])[\s:]+$/, "") ||
    "Envoy's reason holds the bootstrap's content and is left out";
}

/**
 * `(AError.B: embedded message failed validation | caused by CError.D[0]: ... | caused by EError.F: too large)` is as long as the
 * bootstrap is deep; `(B.D[0].F: too large)` says the same.
 */
function shortenChain(text: string): string {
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

export function oneLine(text: string): string {
  return text.replace(/\s+/g, " ").trim();
}
