import { type NamedFile, namedFiles } from "../adapters/bootstrap/named_files.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import { oneLine, plural } from "../observe/words.ts";
import type { CheckedService } from "./checked_service.ts";
import { type Found, ok, warn } from "./finding.ts";

/**
 * Reports which files referenced by the bootstrap Envoy reloads by itself, and warns about symbolic links whose updates
 * it misses.
 */
export function checkNamedFiles({ config }: CheckedService): readonly Found[] {
  const { envoyConfig, envoyArgs, watchFiles } = config;
  const files = namedFiles(envoyConfig, findFlagValue(envoyArgs, "--config-yaml"));
  if (files.length === 0) return [ok("the bootstrap refers to no files")];
  if (watchFiles) {
    return [
      ok(`epochd watches ${plural(files.length, "file")} and hot restarts for changes that Envoy does not reload`),
    ];
  }
  const once = files.filter(({ readAgain }) => readAgain === "never");
  const unmoved = files.filter(({ path, readAgain }) => readAgain === "moved_over" && isLink(path));
  const others = files.filter((file) => !once.includes(file) && !unmoved.includes(file));
  return [
    ...(once.length === 0 ? [] : [
      ok(
        `Envoy reads ${
          names(once)
        } only at startup: a change takes effect with the next epoch (--watch-files triggers one)`,
      ),
    ]),
    ...(unmoved.length === 0 ? [] : [warn(
      `Envoy never reloads ${
        names(unmoved)
      }: it is a symbolic link and only its target changes, as in a ConfigMap mount`,
      "add watched_directory to its path_config_source, or set --watch-files",
    )]),
    ...(others.length === 0 ? [] : [ok(`Envoy reloads ${names(others)} when a new file is renamed into place`)]),
  ];
}

const MOST_NAMES = 5;

function names(files: readonly NamedFile[]): string {
  const first = files.slice(0, MOST_NAMES).map(({ path }) => oneLine(path)).join(", ");
  return files.length <= MOST_NAMES ? first : `${first} and ${files.length - MOST_NAMES} more`;
}

function isLink(path: string): boolean {
  try {
    return Deno.lstatSync(path).isSymlink;
  } catch {
    return false;
  }
}
