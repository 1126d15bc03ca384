import { open } from "node:fs/promises";

/** The mode and the owner of a file that `writeNewFile` creates. */
export interface NewFileOptions {
  /** The exact file mode, regardless of the umask. */
  readonly mode: number;
  /** The file's owner. Default: the user and group of this process. */
  readonly owner?: { readonly uid: number; readonly gid: number };
}

/**
 * Creates a file with the given content, owner and mode, and syncs it to disk.
 *
 * Owner and mode are set through the descriptor. Another user could replace the path with a symbolic link in the
 * meantime, and a chown by path would then change the link's target.
 *
 * @throws If the path exists or the file cannot be written. The caller removes a partial file.
 */
export async function writeNewFile(
  path: string,
  content: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  { mode, owner }: NewFileOptions,
): Promise<void> {
  const file = await open(path, "wx", 0o600);
  try {
    for await (const chunk of content) {
      for (let offset = 0; offset < chunk.length;) {
        offset += (await file.write(chunk, offset, chunk.length - offset)).bytesWritten;
      }
    }
    const { uid, gid } = await file.stat();
    if (owner !== undefined && (owner.uid !== uid || owner.gid !== gid)) await file.chown(owner.uid, owner.gid);
    await file.chmod(mode);
    await file.sync();
  } finally {
    await file.close();
  }
}
