/**
 * Reads security-sensitive files, such as keys and tokens, only if no one but their owner can write to them. The owner
 * is not checked: the configuration that names the file trusts that user (SECURITY.md).
 *
 * @module
 */

import { explainWhyUnreadable } from "../../base/content.ts";

/**
 * Reads a text file. The mode is checked on the open descriptor, so replacing the file cannot bypass the check.
 *
 * @throws {Error} If the file cannot be read, or is writable by its group or by others.
 */
export async function readTextIfOnlyOwnerCanWrite(path: string): Promise<string> {
  const typeError = explainWhyUnreadable(await Deno.stat(path));
  if (typeError !== undefined) throw new Error(`read ${path}: ${typeError}`);
  using file = await Deno.open(path);
  const modeError = checkOnlyOwnerCanWrite(await file.stat());
  if (modeError !== undefined) throw new Error(`read ${path}: ${modeError}`);
  return await new Response(file.readable).text();
}

/** Returns an error message if the file is writable by its group or by others, and undefined otherwise. */
export function checkOnlyOwnerCanWrite({ mode }: Deno.FileInfo): string | undefined {
  if (((mode ?? 0) & 0o022) === 0) return undefined;
  const shown = ((mode ?? 0) & 0o7777).toString(8).padStart(4, "0");
  return `its mode is ${shown}, so users other than its owner can write to it: expected 0644 or less (chmod go-w)`;
}
