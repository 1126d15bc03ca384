/**
 * Lets Envoy read a bootstrap for epochd. Envoy (1.38 to 1.40) has no option for that, but if a bootstrap violates a
 * constraint, it prints all of it, merged with `--config-yaml`, as a text protobuf. So epochd adds an invalid element.
 *
 * The output contains the bootstrap's secrets and must never be logged.
 *
 * @module
 */

import { asObjectList } from "../../base/proto_json.ts";
import { editConfigYamlField } from "./config_yaml.ts";

const START = /error initializing configuration '.*?': (?:goo\.gle\/debug\w+ *\n)?/;
const END = "\n: Proto constraint validation failed (";
const INVALID_ELEMENT = "fatal_actions {\n  config {\n  }\n}\n";
/** Protobuf prints an unknown field by its number and without its value. */
const UNKNOWN_FIELD = /^ *\d+: .*\n/gm;

/**
 * Returns Envoy's arguments with the invalid element added. It goes into a repeated field, where it replaces nothing,
 * and into one that hardly any bootstrap uses.
 */
export function addInvalidElement(userArgs: readonly string[]): readonly string[] {
  return editConfigYamlField(userArgs, "fatal_actions", (actions) => [...asObjectList(actions), { config: {} }]);
}

/** Returns the bootstrap that Envoy printed, without the invalid element, or undefined if there is none. */
export function extractMergedBootstrap(stderr: string): string | undefined {
  const [start, end] = [START.exec(stderr), stderr.lastIndexOf(END)];
  if (start === null || end < 0) return undefined;
  const text = stderr.slice(start.index + start[0].length, end + 1);
  return text.includes(INVALID_ELEMENT) ? text.replace(INVALID_ELEMENT, "").replace(UNKNOWN_FIELD, "") : undefined;
}

/** Removes `admin.socket_options` from the result of {@link extractMergedBootstrap}. */
export function removeAdminSocketOptions(text: string): string {
  return text.replace(
    /^admin \{\n[^]*?^\}\n/m,
    (admin) => admin.replace(/^ {2}socket_options \{\n[^]*?^ {2}\}\n/gm, ""),
  );
}
