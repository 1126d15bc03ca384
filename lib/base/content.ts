/**
 * Reads small regular files safely, and identifies their content by SHA-256 or by stat.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { describeError, isNotFoundError } from "./errors.ts";
import { readWhenWritten, STILL_OPEN } from "./open_writes.ts";

/** A file's content and its SHA-256 in hex, or the reason why the file cannot be used. */
export type FileContent =
  | { readonly kind: "read"; readonly bytes: Uint8Array<ArrayBuffer>; readonly digest: string }
  | { readonly kind: "unusable"; readonly why: "missing" | "unreadable" | "empty"; readonly problem: string };

/**
 * The default file size limit, 256 MiB. No real bootstrap is larger, since Envoy holds several copies of it in memory.
 */
const MAX_BYTES = 268_435_456;

/**
 * Reads and hashes a regular file, after waiting for its writer ({@link readWhenWritten}). Never rejects: a missing,
 * unreadable, empty or unfinished file is returned as `unusable`.
 */
export async function readAndHashFile(path: string, maxBytes = MAX_BYTES): Promise<FileContent> {
  return await readWhenWritten(path, () => readAndHashNow(path, maxBytes)) ??
    { kind: "unusable", why: "unreadable", problem: `read ${path}: ${STILL_OPEN}` };
}

async function readAndHashNow(path: string, maxBytes: number): Promise<FileContent> {
  const unusable = (why: "missing" | "unreadable" | "empty", text: string): FileContent => {
    return { kind: "unusable", why, problem: `read ${path}: ${text}` };
  };
  try {
    const info = await Deno.stat(path);
    const problem = explainWhyUnreadable(info, maxBytes);
    if (problem !== undefined) return unusable("unreadable", problem);
    const bytes = await Deno.readFile(path);
    if (bytes.length === 0) return unusable("empty", "is empty");
    return { kind: "read", bytes, digest: sha256(bytes) };
  } catch (error) {
    return unusable(isNotFoundError(error) ? "missing" : "unreadable", describeError(error));
  }
}

/** Like {@link readAndHashFile}, for a file that may be too large to hold in memory. An empty file is usable. */
export async function hashFile(
  path: string,
  maxBytes = 4 * MAX_BYTES,
): Promise<{ readonly digest: string } | { readonly problem: string }> {
  const read = async () => {
    const problem = explainWhyUnreadable(await Deno.stat(path), maxBytes);
    if (problem !== undefined) throw new Error(problem);
    using file = await Deno.open(path);
    const [hash, buffer] = [createHash("sha256"), new Uint8Array(65_536)];
    for (let count, totalBytes = 0; (count = await file.read(buffer)) !== null;) {
      // A file can grow during the read, and those in /proc report a size of 0.
      if ((totalBytes += count) > maxBytes) throw new Error(`has more than ${maxBytes} bytes`);
      hash.update(buffer.subarray(0, count));
    }
    return { digest: hash.digest("hex") };
  };
  const toProblem = (text: string) => ({ problem: `read ${path}: ${text}` });
  return await readWhenWritten(path, () => read().catch((error) => toProblem(describeError(error)))) ??
    toProblem(STILL_OPEN);
}

/**
 * Synchronously reads a regular file of at most `maxBytes` as UTF-8. Other file types are rejected, because a FIFO
 * would block and /dev/zero never ends.
 *
 * @throws Deno's errors, or an Error for anything but a regular file within the limit.
 */
export function readTextSync(path: string, maxBytes = MAX_BYTES): string {
  const problem = explainWhyUnreadable(Deno.statSync(path), maxBytes);
  if (problem !== undefined) throw new Error(problem);
  return Deno.readTextFileSync(path);
}

/**
 * Reads a regular file of at most `maxBytes`. Use it instead of `Deno.readFile`, which waits forever on a FIFO and
 * never finishes on /dev/zero.
 *
 * @throws Deno's errors, or an Error for anything but a regular file within the limit.
 */
export async function readBytes(path: string, maxBytes = MAX_BYTES): Promise<Uint8Array<ArrayBuffer>> {
  const problem = explainWhyUnreadable(await Deno.stat(path), maxBytes);
  if (problem !== undefined) throw new Error(problem);
  return await Deno.readFile(path);
}

/** Like {@link readBytes}, but decodes the file as UTF-8. A byte order mark is kept, as `Deno.readTextFile` does. */
export async function readText(path: string, maxBytes = MAX_BYTES): Promise<string> {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(await readBytes(path, maxBytes));
}

/** Returns why a file must not be read (it is not a regular file, or is too large), or undefined if it may be. */
export function explainWhyUnreadable(
  { isFile, isDirectory, size }: Deno.FileInfo,
  maxBytes = MAX_BYTES,
): string | undefined {
  if (isDirectory) return "is a directory, expected a file";
  if (!isFile) return "is not a regular file";
  return size > maxBytes ? `has ${size} bytes, more than ${maxBytes}` : undefined;
}

/** Returns the SHA-256 of the content in lower-case hex. */
export function sha256(content: Uint8Array | string): string {
  return createHash("sha256").update(content).digest("hex");
}

/**
 * Builds a key from a file's stat. Equal keys imply equal content, unless the file is being written at that moment. The
 * mode is included to detect a chmod, because Deno's ctime has only whole seconds (2.9.8).
 */
export function buildStatKey(info: Deno.FileInfo): string {
  return [info.dev, info.ino, info.mode, info.size, info.mtime?.getTime(), info.ctime?.getTime()].join("-");
}

/** Returns a string that is equal for all paths that lead to the same file, or undefined if the path leads to none. */
export function identifyFile(path: string): string | undefined {
  try {
    // An inode number is reused as soon as it is free.
    const { dev, ino, birthtime } = Deno.statSync(path);
    return [dev, ino, birthtime?.getTime()].join("-");
  } catch {
    return undefined;
  }
}

/** Returns a string that changes whenever one of the files is modified, created or removed. */
export async function fingerprintFileStats(paths: readonly string[]): Promise<string> {
  const stats = await Promise.all(paths.map(async (path) => {
    try {
      const info = await Deno.stat(path);
      return info.isFile ? `${path} ${buildStatKey(info)}` : `${path} other`;
    } catch {
      return `${path} absent`;
    }
  }));
  return stats.join("\n");
}
