/**
 * Finds the Envoy binary and checks that the configured files exist. Preflight checks their content later.
 *
 * @module
 */

import { formatProblemValue, type Problem } from "./problem.ts";
import { describeError } from "../../base/errors.ts";
import { readTextSync } from "../../base/content.ts";
import { parsePublicKey } from "../../base/minisign.ts";

/** Searched when PATH is unset or empty. */
const DEFAULT_SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/**
 * Looks up a name without a slash in `searchPath` (the value of PATH), skipping epochd itself, which may be installed as
 * `envoy`. Empty and relative entries are ignored, because they would run a file from the working directory.
 *
 * @returns The path, the name itself if it has a slash, or undefined if there is no such executable.
 */
export function findExecutable(name: string, searchPath: string): string | undefined {
  if (name.includes("/")) return name;
  const directories = (searchPath || DEFAULT_SEARCH_PATH).split(":").filter((entry) => entry.startsWith("/"));
  return directories.map((directory) => `${directory}/${name}`).find((candidate) => {
    const info = tryStat(candidate);
    return typeof info === "object" && info.isFile && isExecutable(info) && !isEpochdBinary(info);
  });
}

/**
 * Checks that the bootstrap is a regular file and that the Envoy binary is executable.
 *
 * @param executable The resolved binary, or undefined if it was not found in PATH.
 * @param configuredPath The value of `envoy_path`, for the error message.
 */
export function checkBootstrapAndBinaryPaths(
  bootstrap: string,
  executable: string | undefined,
  configuredPath: string,
  nameOf: (key: string) => string,
): readonly Problem[] {
  const problems: Problem[] = [];
  const bootstrapWrong = checkRegularFile(bootstrap);
  if (bootstrapWrong !== undefined) {
    const expected = `${bootstrapWrong}, expected Envoy's bootstrap file`;
    problems.push({ where: nameOf("envoy_config"), value: formatProblemValue(bootstrap), expected });
  }
  const executableWrong = executable === undefined ? "is not in PATH" : checkExecutableFile(executable);
  if (executableWrong !== undefined) {
    const expected = `${executableWrong}, expected Envoy's executable`;
    problems.push({ where: nameOf("envoy_path"), value: formatProblemValue(configuredPath), expected });
  }
  return problems;
}

function checkRegularFile(path: string): string | undefined {
  const info = tryStat(path);
  if (typeof info === "string") return info;
  if (info.isFile) return undefined;
  return info.isDirectory ? "is a directory" : "is not a regular file";
}

function checkExecutableFile(path: string): string | undefined {
  const wrong = checkRegularFile(path);
  if (wrong !== undefined) return wrong;
  const info = tryStat(path);
  if (typeof info === "string") return info;
  if (!isExecutable(info)) return "is not executable";
  return isEpochdBinary(info) ? "is epochd itself" : undefined;
}

function isEpochdBinary({ dev, ino }: Deno.FileInfo): boolean {
  const own = tryStat(Deno.execPath());
  return typeof own === "object" && own.dev === dev && own.ino === ino;
}

function tryStat(path: string): Deno.FileInfo | string {
  try {
    return Deno.statSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return "does not exist";
    if (error instanceof Deno.errors.PermissionDenied) return "cannot be accessed (permission denied)";
    return describeError(error);
  }
}

function isExecutable(info: Deno.FileInfo): boolean {
  return ((info.mode ?? 0o111) & 0o111) !== 0;
}

/** Size limit of a minisign public key file, which holds only a comment and 56 characters. */
const MAX_KEY_FILE_BYTES = 4_096;

/** Checks that each value is a base64 minisign public key or the path of a file that contains one. */
export function checkPublicKeys(values: readonly string[], where: string): readonly Problem[] {
  return values.flatMap((value) => {
    const wrong = parsePublicKey(value) === undefined ? checkPublicKeyFile(value) : undefined;
    if (wrong === undefined) return [];
    const expected = `${wrong}, expected a minisign public key, as base64 (RW...) or in a file`;
    return [{ where, value: formatProblemValue(value), expected }];
  });
}

function checkPublicKeyFile(path: string): string | undefined {
  try {
    return parsePublicKey(readTextSync(path, MAX_KEY_FILE_BYTES)) === undefined
      ? "contains no minisign public key"
      : undefined;
  } catch (error) {
    return describeError(error);
  }
}
