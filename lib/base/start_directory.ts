/**
 * Remembers the working directory that epochd was started in.
 *
 * That directory may be removed while epochd runs, for example by a deployment. Deno then cannot resolve relative
 * paths, or spawn a child without an explicit `cwd`. @module
 */

import { resolve } from "node:path";

const startedIn = readWorkingDirectory();

function readWorkingDirectory(): string {
  try {
    return Deno.cwd();
  } catch {
    return "/";
  }
}

/** Resolves a path relative to the directory that epochd was started in. */
export function resolveFromStartDirectory(path: string): string {
  return resolve(startedIn, path);
}

/**
 * Returns the working directory for child processes: epochd's start directory, or `/` if that is gone. It matters
 * because a bootstrap may contain relative paths.
 */
export function getChildWorkingDirectory(): string {
  try {
    return Deno.statSync(startedIn).isDirectory ? startedIn : "/";
  } catch {
    return "/";
  }
}

/**
 * Returns `Deno.Command` options that start a child in its own session, so that Ctrl-C in the terminal reaches only
 * epochd. The child inherits stdout and stderr.
 */
export function getDetachedSpawnOptions() {
  return {
    cwd: getChildWorkingDirectory(),
    detached: true,
    stdin: "null",
    stdout: "inherit",
    stderr: "inherit",
  } as const;
}
