/**
 * Prepares a hostPath directory for the user that epochd runs as.
 *
 * @module
 */

import { closeSync, constants, fchmodSync, openSync } from "node:fs";
import { lchown } from "node:fs/promises";
import { describeError } from "../base/errors.ts";

export interface DirectoryOwner {
  readonly uid: number;
  readonly gid: number;
}

/** Parses `UID:GID`. Returns undefined if the text is malformed or an id is out of range. */
export function parseUidGid(text: string): DirectoryOwner | undefined {
  const [, uid, gid] = /^(\d{1,10}):(\d{1,10})$/.exec(text) ?? [];
  const [u, g] = [Number(uid), Number(gid)];
  return uid !== undefined && u < 2 ** 32 - 1 && g < 2 ** 32 - 1 ? { uid: u, gid: g } : undefined;
}

export type HostDirResult =
  | { readonly kind: "prepared"; readonly path: string; readonly changed: boolean }
  | { readonly kind: "failed"; readonly problem: string };

/** Only the owner gets access, so that other users can neither read bootstrap snapshots nor plant their own. */
const MODE = 0o700;

/**
 * Creates a directory if needed and gives it to `owner` with mode 0700, because kubelet creates hostPath directories as
 * root. The directory's contents are not changed.
 */
export async function createAndChownHostDir(path: string, owner: DirectoryOwner): Promise<HostDirResult> {
  const failed = (detail: string): HostDirResult => ({ kind: "failed", problem: `cannot prepare ${path}: ${detail}` });
  try {
    await Deno.mkdir(path, { recursive: true, mode: MODE });
    const info = await Deno.lstat(path);
    // Refuse a symlink: a user who can write to the parent directory could make root chown any path.
    if (info.isSymlink) return failed("it is a symbolic link, expected a directory");
    if (!info.isDirectory) return failed("it is not a directory");
    const isOwned = info.uid === owner.uid && info.gid === owner.gid;
    const hasPrivateMode = ((info.mode ?? 0) & 0o7777) === MODE;
    // Run chmod while root still owns the directory. After the chown it would need an additional capability.
    if (!hasPrivateMode) chmodDirectory(path, MODE);
    // Use lchown instead of fchown: with only CAP_CHOWN, root cannot open another user's private directory.
    if (!isOwned) await lchown(path, owner.uid, owner.gid);
    return { kind: "prepared", path, changed: !isOwned || !hasPrivateMode };
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return failed("it is not a directory");
    return failed(describeError(error));
  }
}

/** Changes a directory's mode. Fails if the directory has been replaced by a symlink. */
function chmodDirectory(path: string, mode: number): void {
  const directory = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    fchmodSync(directory, mode);
  } finally {
    closeSync(directory);
  }
}
