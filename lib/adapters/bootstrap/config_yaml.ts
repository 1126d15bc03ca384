/**
 * Edits the value of `--config-yaml`, which Envoy merges over a bootstrap file of any format.
 *
 * @module
 */

import { asJsonObject, type JsonObject } from "../../base/proto_json.ts";
import { findFlagValue, replaceFlagValue } from "../../config/rules/envoy_args.ts";
import { mergeAddresses } from "./static_addresses.ts";
import { parseBootstrapYaml } from "./bootstrap_yaml.ts";

/** Matches the comments, directives, `---` and indentation before the first key or brace of a YAML document. */
const YAML_PREAMBLE = /^(?:\s+|[#%].*|---(?=\s))*/;

/** Returns Envoy's arguments with `address` merged into `admin.address`. */
export function mergeAdminAddressIntoArgs(
  args: readonly string[],
  address: JsonObject,
  more: JsonObject = {},
): readonly string[] {
  return editConfigYamlField(args, "admin", (value) => {
    // Envoy refuses a field that is given in both of its spellings.
    const { ignoreGlobalConnLimit: _, ...admin } = asJsonObject(value) ?? {};
    return { ...admin, address: mergeAddresses([admin.address, address]), ...more };
  });
}

/**
 * Returns Envoy's arguments with one top-level field of `--config-yaml` changed. Envoy accepts the flag only once, so a
 * value from the user is extended, and everything else in it keeps its meaning.
 */
export function editConfigYamlField(
  args: readonly string[],
  field: string,
  edit: (value: unknown) => unknown,
): readonly string[] {
  return replaceFlagValue(args, "--config-yaml", editYaml(findFlagValue(args, "--config-yaml") || "{}", field, edit));
}

function editYaml(text: string, field: string, edit: (value: unknown) => unknown): string {
  const read = parseBootstrapYaml(text);
  if (read.kind === "read") {
    const tree = asJsonObject(read.value);
    // Envoy refuses anything but a map, and should report that itself.
    if (tree === undefined) return text;
    // Envoy converts YAML into this same JSON, which is also valid YAML.
    return JSON.stringify({ ...tree, [field]: edit(tree[field]) });
  }
  // Insert a first key into text that only Envoy can parse. If the text has the same key, that one wins.
  const entry = `${field}: ${JSON.stringify(edit(undefined))}`;
  const preamble = YAML_PREAMBLE.exec(text)![0];
  const rest = text.slice(preamble.length);
  if (rest.startsWith("{")) return `${preamble}{${entry}, ${rest.slice(1)}`;
  return `${preamble}${entry}\n${preamble.slice(preamble.lastIndexOf("\n") + 1)}${rest}`;
}
