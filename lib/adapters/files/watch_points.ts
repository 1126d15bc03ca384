/**
 * Finds the directories that inotify must watch to see every change to a path, including changes to its symlinks.
 *
 * @module
 */

import { dirname, join, resolve } from "node:path";

export interface WatchPoints {
  /**
   * Maps each directory to watch to its device and inode, so that a replaced directory is detected and watched again.
   */
  readonly directories: ReadonlyMap<string, string>;
  /** The paths whose events matter: each symlink, and the final file or the first missing component. */
  readonly paths: ReadonlySet<string>;
  /** The last of `paths`. */
  readonly target?: string;
}

/** The kernel's limit on symlinks in one path resolution (ELOOP). */
const MAX_LINKS = 40;

/**
 * Resolves `path` and returns the directory of each symlink and of the final file. If a component is missing, returns
 * its parent. Symlinks matter because a ConfigMap file links to `..data/NAME`, and kubelet updates it by swapping the
 * `..data` symlink.
 */
export async function findWatchPoints(path: string): Promise<WatchPoints> {
  const directories = new Map<string, string>();
  const paths = new Set<string>();
  const watch = async (point: string) => {
    paths.add(point);
    const directory = dirname(point);
    const info = await Deno.stat(directory).catch(() => undefined);
    if (info !== undefined) directories.set(directory, `${info.dev}-${info.ino}`);
  };
  let parts = resolve(path).split("/").slice(1);
  let at = "/";
  for (let links = 0; parts.length > 0;) {
    const [part = "", ...rest] = parts;
    const here = join(at, part);
    const info = await Deno.lstat(here).catch(() => undefined);
    const target = info?.isSymlink === true ? await Deno.readLink(here).catch(() => undefined) : undefined;
    if (target !== undefined && ++links <= MAX_LINKS) {
      await watch(here);
      parts = [...resolve(at, target).split("/").slice(1).filter((name) => name !== ""), ...rest];
      at = "/";
      continue;
    }
    if (info === undefined || rest.length === 0 || target !== undefined) {
      await watch(here);
      break;
    }
    at = here;
    parts = rest;
  }
  return { directories, paths, target: [...paths].at(-1) };
}

/** Returns whether both sets contain the same directories, by path and by inode. */
export function hasSameDirectories(one: WatchPoints, other: WatchPoints): boolean {
  return one.directories.size === other.directories.size &&
    [...one.directories].every(([path, id]) => other.directories.get(path) === id);
}
