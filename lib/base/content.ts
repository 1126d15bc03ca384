// Owns: reading a small file whole and naming its content. Must not: watch, or judge what it holds.

import { createHash } from "node:crypto";
import { isMissing, reason } from "./errors.ts";

export type Read =
  | { readonly kind: "read"; readonly bytes: Uint8Array<ArrayBuffer>; readonly digest: string }
  | { readonly kind: "unusable"; readonly why: "missing" | "unreadable" | "empty"; readonly problem: string };

/** More is no bootstrap; Envoy keeps its whole bootstrap in memory several times. */
const MAX_BYTES = 268_435_456;

export async function readContent(path: string): Promise<Read> {
  const unusable = (why: "missing" | "unreadable" | "empty", text: string): Read => {
    return { kind: "unusable", why, problem: `read ${path}: ${text}` };
  };
  try {
    const info = await Deno.stat(path);
    const wrong = notReadable(info);
    if (wrong !== undefined) return unusable("unreadable", wrong);
    const bytes = await Deno.readFile(path);
    if (bytes.length === 0) return unusable("empty", "is empty");
    return { kind: "read", bytes, digest: sha256(bytes) };
  } catch (error) {
    return unusable(isMissing(error) ? "missing" : "unreadable", reason(error));
  }
}

/**
 * A text that a setting names, whole and at once. Throws as Deno does, and where it is no file: a FIFO would wait for a writer, and /dev/zero has
 * no end.
 */
export function readTextNow(path: string, maxBytes = MAX_BYTES): string {
  const wrong = notReadable(Deno.statSync(path), maxBytes);
  if (wrong !== undefined) throw new Error(wrong);
  return Deno.readTextFileSync(path);
}

/**
 * Reads a regular file of at most `maxBytes`. Use it instead of `Deno.readFile`, which waits forever on a FIFO and
 * never finishes on /dev/zero.
 *
 * @throws Deno's errors, or an Error for anything but a regular file within the limit.
 */
export async function readBytes(path: string, maxBytes = MAX_BYTES): Promise<Uint8Array<ArrayBuffer>> {
  const wrong = notReadable(await Deno.stat(path), maxBytes);
  if (wrong !== undefined) throw new Error(wrong);
  return await Deno.readFile(path);
}

/** {@link readBytes}, decoded as UTF-8. A byte order mark is kept, as by `Deno.readTextFile`. */
export async function readText(path: string, maxBytes = MAX_BYTES): Promise<string> {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(await readBytes(path, maxBytes));
}

/** Before it is opened. */
export function notReadable({ isFile, isDirectory, size }: Deno.FileInfo, maxBytes = MAX_BYTES): string | undefined {
  if (isDirectory) return "is a directory, expected a file";
  if (!isFile) return "is not a regular file";
  return size > maxBytes ? `has ${size} bytes, more than ${maxBytes}` : undefined;
}

export function sha256(content: Uint8Array | string): string {
  return createHash("sha256").update(content).digest("hex");
}

/**
 * A file's state as stat tells it: equal texts are equal content, unless the file is written right now. Deno's ctime has whole
 * seconds only (2.9.8), so that a chmod shows in the mode.
 */
export function statKey(info: Deno.FileInfo): string {
  return [info.dev, info.ino, info.mode, info.size, info.mtime?.getTime(), info.ctime?.getTime()].join("-");
}
