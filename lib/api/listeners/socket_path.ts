/**
 * Manages the directory of the API's unix socket, the symlink to the socket, and stale sockets.
 *
 * @module
 */

import {
  checkSocketPath,
  parseSocketLocation,
  type SocketLocation,
  supervisorSocketPath,
} from "../../config/api_socket.ts";
import { currentTrustContext, findUntrustedParent } from "../../adapters/files/trusted_path.ts";
import { describeError } from "../../base/errors.ts";

/**
 * Creates the socket directory with mode 0700 if it is missing. Returns an error message unless it belongs to this user
 * and is not writable by others, who could otherwise replace the socket and impersonate epochd.
 */
export function ensurePrivateSocketDirectory(location: SocketLocation): string | undefined {
  const above = findUntrustedParent(location.directory, currentTrustContext());
  if (above !== undefined) return above;
  try {
    Deno.mkdirSync(location.directory, { recursive: true, mode: 0o700 });
    // Check again, because another user may have created a missing parent directory first.
    const replaced = findUntrustedParent(location.directory, currentTrustContext());
    if (replaced !== undefined) return replaced;
    const { uid, mode, isDirectory } = Deno.statSync(location.directory);
    if (!isDirectory) return `${location.directory} is not a directory`;
    if (uid !== Deno.uid()) {
      return `${location.directory} belongs to uid ${uid} and epochd runs as ${Deno.uid()}: expected a directory of its own`;
    }
    if (((mode ?? 0) & 0o022) !== 0) {
      const shown = ((mode ?? 0) & 0o7777).toString(8).padStart(4, "0");
      return `${location.directory} has mode ${shown} and is writable by other users: expected 0700`;
    }
    return undefined;
  } catch (error) {
    return `cannot use ${location.directory}: ${describeError(error)}`;
  }
}

/**
 * Checks at startup that the API socket can be created, by binding and removing one. Returns an error message on
 * failure.
 */
export function checkSocketCanBeCreated(path: string): string | undefined {
  const location = parseSocketLocation(path);
  const problem = checkSocketPath(path) ?? ensurePrivateSocketDirectory(location) ?? checkLinkReplaceable(location);
  if (problem !== undefined) return problem;
  const socket = supervisorSocketPath(location, Deno.pid, 0);
  try {
    Deno.listen({ transport: "unix", path: socket }).close();
    // Deno 2.9.8 removes the socket file on close, but 2.6.10 does not.
    if (lstatIfExists(socket) !== undefined) Deno.removeSync(socket);
    return undefined;
  } catch (error) {
    // AddrInUse means that a supervisor in another PID namespace has the same PID. The listener will pick another name.
    return error instanceof Deno.errors.AddrInUse ? undefined : `cannot bind ${socket}: ${describeError(error)}`;
  }
}

function checkLinkReplaceable(location: SocketLocation): string | undefined {
  const info = lstatIfExists(location.link);
  if (info === undefined || info.isSymlink) return undefined;
  return `${location.link} exists and is not a symlink created by epochd: remove it or choose another path`;
}

/**
 * Returns the target of the API socket symlink if it is this supervisor's socket or a socket that some process is
 * listening on.
 */
export async function findLiveSymlinkTarget(location: SocketLocation, ownSocket: string): Promise<string | undefined> {
  const target = readLinkTarget(location.link);
  if (target === undefined) return undefined;
  const socket = target.startsWith("/") ? target : `${location.directory}/${target}`;
  return socket === ownSocket || await mayHaveListener(socket) ? socket : undefined;
}

/**
 * Atomically points the API socket symlink at `target`, so that clients always find a supervisor. Returns an error
 * message on failure.
 */
export function repointSymlink(location: SocketLocation, target: string): string | undefined {
  try {
    const problem = checkLinkReplaceable(location);
    if (problem !== undefined) return problem;
    const fresh = `${target}.link`;
    if (lstatIfExists(fresh) !== undefined) Deno.removeSync(fresh);
    Deno.symlinkSync(target.slice(target.lastIndexOf("/") + 1), fresh);
    Deno.renameSync(fresh, location.link);
    return undefined;
  } catch (error) {
    return `cannot create ${location.link}: ${describeError(error)}`;
  }
}

/** A socket younger than this is never stale, because its owner may have bound it without listening yet. */
const MIN_STALE_AGE_MS = 5_000;

/** Removes the sockets of exited supervisors, which refuse connections. */
export async function removeStaleSockets(location: SocketLocation): Promise<void> {
  for (const { name, isFile, isDirectory, isSymlink } of Deno.readDirSync(location.directory)) {
    if (isFile || isDirectory || isSymlink || !name.startsWith(`${location.stem}-`) || !name.endsWith(".sock")) {
      continue;
    }
    const path = `${location.directory}/${name}`;
    const modifiedAtMs = lstatIfExists(path)?.mtime?.getTime() ?? Date.now();
    if (Date.now() - modifiedAtMs < MIN_STALE_AGE_MS || await mayAcceptConnections(path)) continue;
    try {
      Deno.removeSync(path);
    } catch { /* Another supervisor removed it first. */ }
  }
}

async function mayAcceptConnections(path: string): Promise<boolean> {
  try {
    (await Deno.connect({ transport: "unix", path })).close();
    return true;
  } catch (error) {
    return !(error instanceof Deno.errors.ConnectionRefused);
  }
}

/**
 * Returns false only if the socket certainly has no listener. Other errors may mean that this process is out of file
 * descriptors or the other one is busy.
 */
async function mayHaveListener(path: string): Promise<boolean> {
  try {
    (await Deno.connect({ transport: "unix", path })).close();
    return true;
  } catch (error) {
    const { ConnectionRefused, NotFound, NotADirectory, FilesystemLoop } = Deno.errors;
    return ![ConnectionRefused, NotFound, NotADirectory, FilesystemLoop].some((kind) => error instanceof kind);
  }
}

/** Returns a symlink's target, or undefined if the path is not a symlink. */
function readLinkTarget(path: string): string | undefined {
  try {
    return Deno.readLinkSync(path);
  } catch {
    // Another supervisor may have created the symlink in the meantime.
    return lstatIfExists(path)?.isSymlink ? Deno.readLinkSync(path) : undefined;
  }
}

function lstatIfExists(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.lstatSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}
