/**
 * Persists `epochd_yaml.json` in the state directory: what the next supervisor must know about epochd.yaml.
 *
 * @module
 */

import { join } from "node:path";
import { readText } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import type { Sections } from "../../config/load.ts";

/** Who wrote one content of epochd.yaml, or what runs instead of it. */
export interface FileRecord {
  /** The SHA-256 of that content. The record means nothing once the file has another. */
  readonly digest: string;
  readonly isWrittenByEpochd?: true;
  /** The document that replaces the content, if that was rolled back. */
  readonly replacement?: Sections;
}

const FILE_NAME = "epochd_yaml.json";
const MAX_BYTES = 4_194_304;

/** Returns the record about the content with this digest, if there is one. Removes a record about other content. */
export async function loadFileRecord(stateDir: string, digest: string): Promise<FileRecord | undefined> {
  try {
    const record = JSON.parse(await readText(join(stateDir, FILE_NAME), MAX_BYTES));
    const isValid = record.replacement !== null && ["object", "undefined"].includes(typeof record.replacement);
    if (isValid && record.digest === digest) return record;
    await saveFileRecord(stateDir, { digest });
    return undefined;
  } catch {
    return undefined;
  }
}

/** Saves the record, or removes it if it holds only a digest. Resolves to an error message on failure. */
export async function saveFileRecord(stateDir: string, record: FileRecord): Promise<string | undefined> {
  const path = join(stateDir, FILE_NAME);
  try {
    if (record.isWrittenByEpochd || record.replacement) await replaceFile(path, `${JSON.stringify(record)}\n`);
    else await Deno.remove(path);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) return `write ${path}: ${describeError(error)}`;
  }
  return undefined;
}
