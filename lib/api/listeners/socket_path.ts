// Owns: the directory of the API's unix socket, the link to it, and stale sockets beside it.
// Must not: remove what another process holds, or listen itself.

import {
  checkSocketPath,
  parseSocketLocation,
  type SocketLocation,
  supervisorSocketPath,
} from "../../config/api_socket.ts";
import { currentTrustContext, findUntrustedParent } from "../../adapters/files/trusted_path.ts";
import { reason } from "../../base/errors.ts";

/**
 * Creates the directory (0700) where it is missing; else it must be this user's and not writable for others. A user who could replace it would
 * answer commands in epochd's place.
 */
export function prepareDirectory(place: SocketLocation): string | undefined {
  const above = findUntrustedParent(place.directory, currentTrustContext());
  if (above !== undefined) return above;
  try {
    Deno.mkdirSync(place.directory, { recursive: true, mode: 0o700 });
    // Again: another user may have created a missing part first.
    const replaced = findUntrustedParent(place.directory, currentTrustContext());
    if (replaced !== undefined) return replaced;
    const { uid, mode, isDirectory } = Deno.statSync(place.directory);
    if (!isDirectory) return `${place.directory} is not a directory`;
    if (uid !== Deno.uid()) {
      return `${place.directory} belongs to uid ${uid} and epochd runs as ${Deno.uid()}: expected a directory of its own`;
    }
    if (((mode ?? 0) & 0o022) !== 0) {
      const shown = ((mode ?? 0) & 0o7777).toString(8).padStart(4, "0");
      return `${place.directory} has mode ${shown}, others may write to it: expected 0700`;
    }
    return undefined;
  } catch (error) {
    return `${place.directory} can't be used: ${reason(error)}`;
  }
}

/** Why no API can be had there, found out before anything else is started; nothing is left of it. */
export function socketProblem(path: string): string | undefined {
  const place = parseSocketLocation(path);
  const wrong = checkSocketPath(path) ?? prepareDirectory(place) ?? linkProblem(place);
  if (wrong !== undefined) return wrong;
  const socket = supervisorSocketPath(place, Deno.pid, 0);
  try {
    Deno.listen({ transport: "unix", path: socket }).close();
    // Deno 2.9.8 has removed it by then, 2.6.10 leaves it.
    if (lstat(socket) !== undefined) Deno.removeSync(socket);
    return undefined;
  } catch (error) {
    // Of another supervisor that has this pid in its own namespace: this one will take another name.
    return error instanceof Deno.errors.AddrInUse ? undefined : `${socket} can't be bound: ${reason(error)}`;
  }
}

function linkProblem(place: SocketLocation): string | undefined {
  const info = lstat(place.link);
  if (info === undefined || info.isSymlink) return undefined;
  return `${place.link} exists and is no link of epochd: remove it or choose another path`;
}

/** Where the link leads, if that is `own` or a socket on which a process accepts. */
export async function livingHolder(place: SocketLocation, own: string): Promise<string | undefined> {
  const target = linkTarget(place.link);
  if (target === undefined) return undefined;
  const socket = target.startsWith("/") ? target : `${place.directory}/${target}`;
  return socket === own || await isServed(socket) ? socket : undefined;
}

/** Moves the link onto `target`, atomically: at every moment it leads to one supervisor or the other. */
export function moveLink(place: SocketLocation, target: string): string | undefined {
  try {
    const wrong = linkProblem(place);
    if (wrong !== undefined) return wrong;
    const fresh = `${target}.link`;
    if (lstat(fresh) !== undefined) Deno.removeSync(fresh);
    Deno.symlinkSync(target.slice(target.lastIndexOf("/") + 1), fresh);
    Deno.renameSync(fresh, place.link);
    return undefined;
  } catch (error) {
    return `${place.link} can't be made: ${reason(error)}`;
  }
}

/** A socket that was bound this recently may not listen yet, although its owner lives. */
const YOUNG_MS = 5_000;

/** Removes sockets whose supervisor has ended: no process accepts on them. */
export async function removeStale(place: SocketLocation): Promise<readonly string[]> {
  const removed: string[] = [];
  for (const { name, isFile, isDirectory, isSymlink } of Deno.readDirSync(place.directory)) {
    if (isFile || isDirectory || isSymlink || !name.startsWith(`${place.stem}-`) || !name.endsWith(".sock")) continue;
    const path = `${place.directory}/${name}`;
    const born = lstat(path)?.mtime?.getTime() ?? Date.now();
    if (Date.now() - born < YOUNG_MS || await accepts(path)) continue;
    try {
      Deno.removeSync(path);
      removed.push(path);
    } catch { /* Another supervisor was faster. */ }
  }
  return removed;
}

async function accepts(path: string): Promise<boolean> {
  try {
    (await Deno.connect({ transport: "unix", path })).close();
    return true;
  } catch (error) {
    return !(error instanceof Deno.errors.ConnectionRefused);
  }
}

/** Only a proof that no process accepts counts as a no: this process may lack file descriptors, or the other be busy. */
async function isServed(path: string): Promise<boolean> {
  try {
    (await Deno.connect({ transport: "unix", path })).close();
    return true;
  } catch (error) {
    const { ConnectionRefused, NotFound, NotADirectory, FilesystemLoop } = Deno.errors;
    return ![ConnectionRefused, NotFound, NotADirectory, FilesystemLoop].some((kind) => error instanceof kind);
  }
}

/** Undefined where no link is there. */
function linkTarget(path: string): string | undefined {
  try {
    return Deno.readLinkSync(path);
  } catch {
    // Another supervisor may have made the link since then.
    return lstat(path)?.isSymlink ? Deno.readLinkSync(path) : undefined;
  }
}

function lstat(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.lstatSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}
