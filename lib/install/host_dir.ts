// Owns: handing a directory of the node to the user that epochd runs as. Must not: touch what lies in it.

import { closeSync, constants, fchmodSync, fchownSync, fstatSync, openSync } from "node:fs";
import { reason } from "../base/errors.ts";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

export function parseOwner(text: string): Owner | undefined {
  const [, uid, gid] = /^(\d{1,10}):(\d{1,10})$/.exec(text) ?? [];
  const [u, g] = [Number(uid), Number(gid)];
  return uid !== undefined && u < 2 ** 32 - 1 && g < 2 ** 32 - 1 ? { uid: u, gid: g } : undefined;
}

export type Prepared =
  | { readonly kind: "prepared"; readonly path: string; readonly changed: boolean }
  | { readonly kind: "failed"; readonly problem: string };

/** kubelet makes host paths for root; others may neither read snapshots of bootstraps there nor plant their own. */
const MODE = 0o700;

export async function prepareHostDir(path: string, owner: Owner): Promise<Prepared> {
  const failed = (why: string): Prepared => ({ kind: "failed", problem: `prepare ${path}: ${why}` });
  try {
    await Deno.mkdir(path, { recursive: true, mode: MODE });
    // Through a link, a user who may write to the parent directory would choose what root gives away.
    if ((await Deno.lstat(path)).isSymlink) return failed("it is a symbolic link, expected a directory");
    const directory = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    try {
      const info = fstatSync(directory);
      const isOwned = info.uid === owner.uid && info.gid === owner.gid;
      const isClosed = (info.mode & 0o7777) === MODE;
      // While it still belongs to root: afterwards chmod would need one more capability.
      if (!isClosed) fchmodSync(directory, MODE);
      if (!isOwned) fchownSync(directory, owner.uid, owner.gid);
      return { kind: "prepared", path, changed: !isOwned || !isClosed };
    } finally {
      closeSync(directory);
    }
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return failed("it is not a directory");
    return failed(reason(error));
  }
}
