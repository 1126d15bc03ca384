import { addNestedFiles, type ReferencedFile } from "../adapters/bootstrap/referenced_files.ts";
import { parseBootstrap } from "../adapters/preflight/bootstrap.ts";
import { readTextSync } from "../base/content.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import { formatCount, sanitiseLine } from "../observe/format.ts";
import { type CheckedService, type CheckResult, ok, unknown, warn } from "./check.ts";

/**
 * Reports which files referenced by the bootstrap Envoy reloads by itself, and warns about symbolic links whose updates
 * it misses.
 */
export function checkReferencedFilesAreReloaded({ config }: CheckedService): readonly CheckResult[] {
  const { envoyConfig, envoyArgs, watchFiles } = config;
  const configYaml = findFlagValue(envoyArgs, "--config-yaml");
  const parsed = parseBootstrap(readTextSync(envoyConfig), envoyConfig, configYaml);
  if (parsed.kind === "unparsed") {
    return [unknown("epochd cannot parse the bootstrap, so the files that it refers to are unknown")];
  }
  const files = addNestedFiles(parsed.namedFiles);
  if (files.length === 0) return [ok("the bootstrap refers to no files")];
  if (watchFiles) {
    return [
      ok(`epochd watches ${formatCount(files.length, "file")} and hot restarts for changes that Envoy does not reload`),
    ];
  }
  const once = files.filter(({ reloadedOn }) => reloadedOn === undefined);
  const symlinks = files.filter(({ path, reloadedOn }) => reloadedOn?.name !== undefined && isSymlink(path));
  const others = files.filter((file) => !once.includes(file) && !symlinks.includes(file));
  return [
    ...(once.length === 0 ? [] : [
      ok(
        `Envoy reads ${
          formatFileList(once)
        } only at startup: a change takes effect with the next epoch (--watch-files triggers one)`,
      ),
    ]),
    ...(symlinks.length === 0 ? [] : [warn(
      `Envoy never reloads ${
        formatFileList(symlinks)
      }: it is a symbolic link and only its target changes, as in a ConfigMap mount`,
      "add watched_directory to its path_config_source, or set --watch-files",
    )]),
    ...(others.length === 0
      ? []
      : [ok(`Envoy reloads ${formatFileList(others)} when a new file is renamed into place`)]),
  ];
}

const MAX_LISTED_FILES = 5;

function formatFileList(files: readonly ReferencedFile[]): string {
  const first = files.slice(0, MAX_LISTED_FILES).map(({ path }) => sanitiseLine(path)).join(", ");
  return files.length <= MAX_LISTED_FILES ? first : `${first} and ${files.length - MAX_LISTED_FILES} more`;
}

function isSymlink(path: string): boolean {
  try {
    return Deno.lstatSync(path).isSymlink;
  } catch {
    return false;
  }
}
