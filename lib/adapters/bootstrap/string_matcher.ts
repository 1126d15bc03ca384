import { asJsonObject, getProtoBool, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/**
 * Evaluates an Envoy `StringMatcher`. Returns undefined if epochd cannot interpret it: a custom matcher, or RE2 syntax
 * that JavaScript lacks.
 */
export function evaluateStringMatcher(matcher: JsonObject, text: string): boolean | undefined {
  const ignoreCase = getProtoBool(matcher, "ignore_case") === true;
  const fold = (value: string) => ignoreCase ? value.toLowerCase() : value;
  const [exact, prefix, suffix, contains] = ["exact", "prefix", "suffix", "contains"].map((name) => {
    const value = matcher[name];
    return typeof value === "string" ? fold(value) : undefined;
  });
  if (exact !== undefined) return fold(text) === exact;
  if (prefix !== undefined) return fold(text).startsWith(prefix);
  if (suffix !== undefined) return fold(text).endsWith(suffix);
  if (contains !== undefined) return fold(text).includes(contains);
  const regex = asJsonObject(getProtoField(matcher, "safe_regex"))?.regex;
  if (typeof regex !== "string" || RE2_ONLY_SYNTAX.test(regex)) return undefined;
  try {
    return new RegExp(`^(?:${regex})$`, "s").test(text);
  } catch {
    return undefined;
  }
}

/** RE2 syntax that JavaScript accepts with another meaning, such as `[[:alpha:]]` and `\z`. */
const RE2_ONLY_SYNTAX = /\[:\^?[a-z]+:\]|\\[ACQpPz]/;
