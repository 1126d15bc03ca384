/**
 * Checks that a bootstrap's `admin.allow_paths` permits every admin endpoint that epochd uses.
 *
 * @module
 */

import { asJsonObject, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/**
 * The admin endpoints that epochd uses, each with a sample request. Envoy matches `allow_paths` against the path
 * including its query string (1.38 to 1.40), so the samples have queries like those in admin.ts.
 */
export const REQUIRED_ADMIN_PATHS: readonly { readonly path: string; readonly sampleRequest: string }[] = [
  { path: "/server_info", sampleRequest: "/server_info" },
  { path: "/stats", sampleRequest: "/stats?format=json&filter=x&type=Gauges" },
  { path: "/config_dump", sampleRequest: "/config_dump?resource=x" },
  { path: "/drain_listeners", sampleRequest: "/drain_listeners?graceful" },
  { path: "/healthcheck/fail", sampleRequest: "/healthcheck/fail" },
];

/**
 * Returns the admin endpoints that epochd needs but `admin.allow_paths` blocks. Without `allow_paths`, none is blocked.
 *
 * @param trees The parsed bootstrap file and the `--config-yaml` that Envoy merges over it.
 */
export function findBlockedAdminPaths(trees: readonly JsonObject[]): readonly string[] {
  const matchers = trees.flatMap((tree) => {
    const paths = getProtoField(asJsonObject(tree.admin), "allow_paths");
    return (Array.isArray(paths) ? paths : []).map(asJsonObject).filter((matcher) => matcher !== undefined);
  });
  if (matchers.length === 0) return [];
  return REQUIRED_ADMIN_PATHS.filter(({ sampleRequest }) =>
    !matchers.some((matcher) => matchesStringMatcher(matcher, sampleRequest))
  ).map(({ path }) => path);
}

/** Evaluates an Envoy `StringMatcher`. A matcher that epochd cannot interpret counts as a match. */
function matchesStringMatcher(matcher: JsonObject, text: string): boolean {
  const ignoreCase = getProtoField(matcher, "ignore_case") === true;
  const fold = (value: string) => ignoreCase ? value.toLowerCase() : value;
  const getPattern = (name: string) => {
    const value = getProtoField(matcher, name);
    return typeof value === "string" ? fold(value) : undefined;
  };
  const [exact, prefix, suffix, contains] = [
    getPattern("exact"),
    getPattern("prefix"),
    getPattern("suffix"),
    getPattern("contains"),
  ];
  if (exact !== undefined) return fold(text) === exact;
  if (prefix !== undefined) return fold(text).startsWith(prefix);
  if (suffix !== undefined) return fold(text).endsWith(suffix);
  if (contains !== undefined) return fold(text).includes(contains);
  const regex = getProtoField(asJsonObject(getProtoField(matcher, "safe_regex")), "regex");
  if (typeof regex !== "string") return true;
  try {
    return new RegExp(`^(?:${regex})$`, "s").test(text);
  } catch {
    return true;
  }
}
