/**
 * A fast, lenient YAML parser for Envoy bootstraps, so that a 1 MB bootstrap does not stall the event loop. epochd.yaml
 * uses another parser, which supports editing and detailed errors (see lib/config and ADR 16).
 *
 * @module
 */

import {
  CORE_SCHEMA,
  defineMappingTag,
  defineScalarTag,
  defineSequenceTag,
  loadAll,
  mapTag,
  YAMLException,
} from "js-yaml";

/** The result of parsing a bootstrap as YAML. */
export type BootstrapYaml =
  /** `value` is the first YAML document. Aliases share one object, so it may contain cycles. */
  | { readonly kind: "read"; readonly value: unknown }
  | { readonly kind: "refused"; readonly problem: string };

/** The nesting limit. It is well above protobuf's limit of 100 and well below a stack overflow. */
const MAX_DEPTH = 1_000;

// Envoy supports the `!ignore` tag and tolerates unknown tags (1.38 to 1.40), so this parser ignores all custom tags.
const neverDumped = { matchByTagPrefix: true, identify: () => false };
const definePassThroughTags = (prefix: string) => [
  defineScalarTag(prefix, { ...neverDumped, resolve: (source: string) => source }),
  defineSequenceTag(prefix, {
    ...neverDumped,
    create: (): unknown[] => [],
    addItem: (items: unknown[], item: unknown) => void items.push(item),
  }),
  defineMappingTag(prefix, { ...mapTag, ...neverDumped }),
];
const schema = CORE_SCHEMA.withTags(...definePassThroughTags("!"));

/** Parses YAML or JSON text. Never throws: a syntax error is returned with its line and column. */
export function parseBootstrapYaml(text: string): BootstrapYaml {
  try {
    return { kind: "read", value: loadAll(text, { schema, json: true, maxDepth: MAX_DEPTH })[0] };
  } catch (error) {
    if (!(error instanceof YAMLException)) return { kind: "refused", problem: String(error) };
    const { reason, mark } = error;
    const at = mark === undefined ? "" : ` at line ${mark.line + 1}, column ${mark.column + 1}`;
    return { kind: "refused", problem: `${reason}${at}` };
  }
}
