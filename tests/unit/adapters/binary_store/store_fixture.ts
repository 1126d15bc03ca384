/**
 * Helpers that create a binary store in a temporary directory and add binaries to it.
 *
 * @module
 */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { createHash } from "node:crypto";
import { type BinaryStoreSettings, FileBinaryStore } from "../../../../lib/adapters/binary_store/binary_store.ts";
import type { Upload } from "../../../../lib/runtime/binaries/binaries.ts";
import type { TempDir } from "../../../support/tempdir.ts";

export const encodeUtf8 = (text: string) => new TextEncoder().encode(text);
export const sha256 = (content: Uint8Array) => createHash("sha256").update(content).digest("hex");

export function makeUpload(content: Uint8Array, more: Partial<Upload> = {}): Upload {
  return {
    chunks: (async function* () {
      for (let at = 0; at < content.length; at += 3) yield content.subarray(at, at + 3);
    })(),
    ...more,
  };
}

export function openStore(directory: TempDir, more: Partial<BinaryStoreSettings> = {}): FileBinaryStore {
  return new FileBinaryStore(directory.at("slots"), () => ({
    publicKeys: [],
    maxBytes: 1000,
    ...more,
  }));
}

/** Stores a binary with the content `text` and returns its digest. Throws if the store refuses it. */
export async function storeBinary(store: FileBinaryStore, text: string, more: Partial<Upload> = {}): Promise<string> {
  const received = await store.receive(makeUpload(encodeUtf8(text), more));
  if (received.kind === "refused") throw new Error(received.refusal.detail);
  strictEqual(await store.add(received, "1.0"), undefined);
  return received.digest;
}

export function listStoreEntries(directory: TempDir): readonly string[] {
  return [...Deno.readDirSync(directory.at("slots/envoy"))].map(({ name }) => name).filter((name) => name !== ".lock")
    .sort();
}

/** Creates an initialised binary store in `directory` and asserts that it needed no repair. */
export async function prepareStore(
  directory: TempDir,
  more: Partial<BinaryStoreSettings> = {},
): Promise<FileBinaryStore> {
  const store = openStore(directory, more);
  deepStrictEqual(await store.createAndRepairDirectory(), { repairs: [] });
  return store;
}
