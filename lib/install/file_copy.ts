/**
 * Hashes and copies large files in chunks.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { writeNewFile } from "../base/new_file.ts";

const CHUNK_BYTES = 1_048_576;

/** Returns the SHA-256 of a file in hex, or undefined if the file does not exist. */
export async function sha256File(path: string): Promise<string | undefined> {
  try {
    using file = await Deno.open(path);
    const hash = createHash("sha256");
    for await (const chunk of readChunks(file)) hash.update(chunk);
    return hash.digest("hex");
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}

/** Copies a file to a path that must not exist, and syncs the copy to disk. */
export async function copyToNewFile(from: string, to: string, mode: number): Promise<void> {
  using source = await Deno.open(from);
  await writeNewFile(to, readChunks(source), { mode });
}

/** Reads a file in chunks. The buffer is reused, so each chunk is valid only until the next one is read. */
async function* readChunks(file: Deno.FsFile): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(CHUNK_BYTES);
  for (let count = await file.read(buffer); count !== null; count = await file.read(buffer)) {
    yield buffer.subarray(0, count);
  }
}
