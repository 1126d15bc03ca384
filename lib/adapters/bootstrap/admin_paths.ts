/**
 * Checks that a bootstrap's `admin.allow_paths` permits every admin endpoint that epochd uses.
 *
 * @module
 */

import { asTree, field, type Tree } from "../../base/proto_json.ts";

/**
 * The admin endpoints that epochd uses, each with a sample request. Envoy matches `allow_paths` against the path
 * including its query string (1.38 to 1.40), so the samples have queries like those in admin.ts.
 */
export const adminPaths: readonly { readonly path: string; readonly asked: string }[] = [
  { path: "/server_info", asked: "/server_info" },
  { path: "/stats", asked: "/stats?format=json&filter=x&type=Gauges" },
  { path: "/config_dump", asked: "/config_dump?resource=x" },
  { path: "/drain_listeners", asked: "/drain_listeners?graceful" },
  { path: "/healthcheck/fail", asked: "/healthcheck/fail" },
];

/**
 * Returns the admin endpoints that epochd needs but `admin.allow_paths` blocks. Without `allow_paths`, none is blocked.
 *
 * @param trees The parsed bootstrap file and the `--config-yaml` that Envoy merges over it.
 */
export function missingAdminPaths(trees: readonly Tree[]): readonly string[] {
  const matchers = trees.flatMap((tree) => {
    const paths = field(asTree(tree.admin), "allow_paths");
    return (Array.isArray(paths) ? paths : []).map(asTree).filter((matcher) => matcher !== undefined);
  });
  if (matchers.length === 0) return [];
  return adminPaths.filter(({ asked }) => !matchers.some((matcher) => matches(matcher, asked))).map(({ path }) => path);
}

/** Evaluates an Envoy `StringMatcher`. A matcher that epochd cannot interpret counts as a match. */
function matches(matcher: Tree, text: string): boolean {
  const ignoreCase = field(matcher, "ignore_case") === true;
  const fold = (value: string) => ignoreCase ? value.toLowerCase() : value;
  const of = (name: string) => {
    const value = field(matcher, name);
    return typeof value === "string" ? fold(value) : undefined;
  };
  const [exact, prefix, suffix, contains] = [of("exact"), of("prefix"), of("suffix"), of("contains")];
  if (exact !== undefined) return fold(text) === exact;
  if (prefix !== undefined) return fold(text).startsWith(prefix);
  if (suffix !== undefined) return fold(text).endsWith(suffix);
  if (contains !== undefined) return fold(text).includes(contains);
  const regex = field(asTree(field(matcher, "safe_regex")), "regex");
  if (typeof regex !== "string") return true;
  try {
    return new RegExp(`^(?:${regex})$`, "s").test(text);
  } catch {
    return true;
  }
}
