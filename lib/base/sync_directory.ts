/**
 * Writes files and directory entries so that they survive a power failure.
 *
 * @module
 */

import { getErrno } from "./errors.ts";
import { getTemporaryPath } from "./temporary_name.ts";

const EINVAL = 22;

/**
 * Calls fsync on a directory, which makes renames in it durable. Does nothing if the file system does not support that.
 *
 * @throws If the directory cannot be opened or the sync fails.
 */
export async function syncDirectory(path: string): Promise<void> {
  using directory = await Deno.open(path);
  try {
    await directory.sync();
  } catch (error) {
    if (getErrno(error) !== EINVAL) throw error;
  }
}

/**
 * Atomically replaces a file with a new one of mode 0600. The content is synced, but the rename is durable only after
 * `syncDirectory`.
 *
 * @throws If the file cannot be written. The old file is then unchanged.
 */
export async function replaceFile(path: string, text: string): Promise<void> {
  const temporary = getTemporaryPath(path);
  try {
    await Deno.remove(temporary).catch(() => {});
    {
      using file = await Deno.open(temporary, { write: true, createNew: true, mode: 0o600 });
      const bytes = new TextEncoder().encode(text);
      for (let done = 0; done < bytes.length;) done += await file.write(bytes.subarray(done));
      await file.sync();
    }
    await Deno.rename(temporary, path);
  } catch (error) {
    await Deno.remove(temporary).catch(() => {});
    throw error;
  }
}
