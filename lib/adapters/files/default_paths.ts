/**
 * Chooses the default state directory and API socket for the current user, and finds that socket again for clients.
 *
 * Both are in /run/epochd if the user may write there, and otherwise in a private directory `epochd-UID` in /tmp or
 * /dev/shm. XDG_RUNTIME_DIR is not used: it differs between shells, and is removed when the user logs out.
 *
 * @module
 */

import { basename, dirname, join } from "node:path";
import type { DefaultPaths } from "../../config/load.ts";
import { libc, toCString } from "../system/libc.ts";
import { isListening } from "../system/unix_socket_names.ts";
import { currentTrustContext, findUntrustedComponent, findUntrustedParent } from "./trusted_path.ts";

export interface SearchPath {
  /** The directory of the system's supervisor. Only root can create it. */
  readonly systemDir: string;
  /** Directories in which every user can create files, in order of preference. */
  readonly sharedDirs: readonly string[];
}

/** TMPDIR comes last, because a client in another shell may not have it. */
function getSearchPath(): SearchPath {
  const tempDir = Deno.env.get("TMPDIR") ?? "";
  return { systemDir: "/run/epochd", sharedDirs: ["/tmp", "/dev/shm", ...(tempDir.startsWith("/") ? [tempDir] : [])] };
}

const SOCKET_NAME = "api.sock";
const BASE_ID_PREFIX = "base-id-";
/** Appended to `epochd-UID` if another user has taken that name. */
const RANDOM_SUFFIX = `-${crypto.randomUUID().slice(0, 8)}`;

/**
 * Returns the default paths of a supervisor. Creates nothing: the code that creates them checks their owners again.
 * If no directory is usable, the paths are in /run/epochd, and that code reports why they cannot be used.
 *
 * A base id other than 0 gets a subdirectory, so that one user can run several supervisors.
 *
 * @param hasConfigFile A supervisor with an epochd.yaml, such as the systemd unit's, uses /run/epochd itself whatever
 *   its base id.
 */
export function chooseDefaultPaths(baseId: number, hasConfigFile: boolean, search = getSearchPath()): DefaultPaths {
  const { systemDir } = search;
  const subdirectory = baseId === 0 ? "" : `${BASE_ID_PREFIX}${baseId}`;
  const system = hasConfigFile ? systemDir : join(systemDir, subdirectory);
  // The two paths are chosen separately. A pod's volume at /run/epochd belongs to root, so it can hold a state
  // directory but not the socket.
  const choose = (ownDir: string) => {
    if (canUsePrivateDir(ownDir)) return system;
    const userDir = chooseUserDir(search);
    return userDir === undefined ? system : join(userDir, subdirectory);
  };
  return { stateDir: join(choose(join(system, "state")), "state"), apiSocket: join(choose(system), SOCKET_NAME) };
}

/** Removes the subdirectories that {@link chooseDefaultPaths} chose for a base id, given the paths that were used. */
export async function removeDefaultPaths(baseId: number, used: readonly string[]): Promise<void> {
  const defaults = Object.values({ ...chooseDefaultPaths(baseId, false) });
  for (const directory of new Set(used.filter((path) => defaults.includes(path)).map((path) => dirname(path)))) {
    if (basename(directory).startsWith(BASE_ID_PREFIX)) {
      await Deno.remove(directory, { recursive: true }).catch(() => {});
    }
  }
}

export type FoundApiSocket =
  /** The socket to connect to. If no supervisor runs, it is the path that gives the most useful error. */
  | { readonly kind: "found"; readonly path: string }
  | { readonly kind: "ambiguous"; readonly paths: readonly string[] };

/**
 * Finds the API socket of a supervisor that uses the default paths. In order of preference: the one with `baseId`, the
 * system's, this user's with base id 0, or the only other one. Other users' directories in /tmp are never searched.
 */
export function findDefaultApiSocket(baseId: number | undefined, search = getSearchPath()): FoundApiSocket {
  const directories = [search.systemDir, ...listUserDirs(search)];
  const socketsIn = (directory: string, isWanted: (name: string) => boolean) =>
    listNames(directory).filter(isWanted).map((name) => join(directory, name, SOCKET_NAME));
  const main = directories.map((directory) => join(directory, SOCKET_NAME));
  if (baseId !== undefined && baseId !== 0) {
    const named = directories.flatMap((directory) => socketsIn(directory, (name) => name === BASE_ID_PREFIX + baseId));
    return { kind: "found", path: named.find(isListening) ?? chooseDefaultPaths(baseId, false, search).apiSocket };
  }
  const others = baseId === 0
    ? []
    : directories.flatMap((directory) => socketsIn(directory, (name) => name.startsWith(BASE_ID_PREFIX)));
  const preferred = main.find(isListening);
  const paths = preferred === undefined ? others.filter(isListening) : [preferred];
  if (paths.length > 1) return { kind: "ambiguous", paths };
  // A system directory that this user cannot use suggests a supervisor of another user.
  const isSystemForeign = lstat(search.systemDir) !== undefined && !canUsePrivateDir(search.systemDir);
  const fallback = isSystemForeign ? main[0]! : chooseDefaultPaths(0, false, search).apiSocket;
  return { kind: "found", path: paths[0] ?? fallback };
}

/** Returns this user's existing directory, so that every run uses the same one, or else one that can be created. */
function chooseUserDir(search: SearchPath): string | undefined {
  const newDirs = search.sharedDirs.map((shared) => {
    const path = join(shared, `epochd-${Deno.uid()}`);
    return lstat(path) === undefined ? path : path + RANDOM_SUFFIX;
  });
  return [...listUserDirs(search), ...newDirs].find(canUsePrivateDir);
}

/** Lists the directories `epochd-UID` and `epochd-UID-*` that belong to this user and that no other can modify. */
function listUserDirs({ sharedDirs }: SearchPath): readonly string[] {
  const name = `epochd-${Deno.uid()}`;
  const paths = sharedDirs.flatMap((shared) =>
    // The plain name is added in case the shared directory cannot be listed.
    [name, ...listNames(shared).filter((other) => other.startsWith(`${name}-`))].map((one) => join(shared, one))
  );
  return [...new Set(paths)].filter(isPrivateDir);
}

/** Whether `path` is a directory, not a symlink, that belongs to this user and that no other user can modify. */
export function isPrivateDir(path: string): boolean {
  const info = lstat(path);
  return info?.isDirectory === true && info.uid === Deno.uid() &&
    findUntrustedComponent(path, currentTrustContext()) === undefined;
}

/** Whether `path` is a writable directory of this user, or can be created, below directories that can be trusted. */
function canUsePrivateDir(path: string): boolean {
  if (findUntrustedParent(path, currentTrustContext()) !== undefined) return false;
  let existing = path;
  while (lstat(existing) === undefined && existing !== "/") existing = dirname(existing);
  if (existing === path && lstat(path)?.uid !== Deno.uid()) return false;
  // Unlike the mode bits, access(2) also reports a read-only file system.
  return libc().access(toCString(`${existing}/.`), WRITE_AND_SEARCH) === 0;
}

/** W_OK | X_OK. */
const WRITE_AND_SEARCH = 3;

/** Returns the sorted names in a directory, or none if it cannot be read. */
export function listNames(directory: string): readonly string[] {
  try {
    return [...Deno.readDirSync(directory)].map(({ name }) => name).sort();
  } catch {
    return [];
  }
}

function lstat(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.lstatSync(path);
  } catch {
    return undefined;
  }
}
