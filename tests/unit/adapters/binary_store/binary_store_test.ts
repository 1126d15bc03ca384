/**
 * Tests how the binary store names, repairs and prunes Envoy binaries.
 *
 * @module
 */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { FileBinaryStore } from "../../../../lib/adapters/binary_store/binary_store.ts";
import type { Upload } from "../../../../lib/runtime/binaries/binaries.ts";
import { createSigner } from "../../../support/minisign.ts";
import { tempDir } from "../../../support/tempdir.ts";
import {
  encodeUtf8,
  listStoreEntries,
  makeUpload,
  openStore,
  prepareStore,
  sha256,
  storeBinary,
} from "./store_fixture.ts";

Deno.test("an uploaded binary is stored under its digest", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digest = await storeBinary(store, "one");
  strictEqual(digest, sha256(encodeUtf8("one")));
  const path = directory.at(`slots/envoy/${digest}/envoy`);
  strictEqual(Deno.readTextFileSync(path), "one");
  strictEqual(Deno.statSync(path).mode! & 0o7777, 0o755);
  strictEqual(Deno.statSync(directory.at(`slots/envoy/${digest}`)).mode! & 0o7777, 0o755);
  deepStrictEqual([store.getBinaryPath(digest), listStoreEntries(directory)], [path, [digest]]);
});

Deno.test("a start removes what an interrupted upload has left, but not while another supervisor is writing", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  await store.whileWriting(async () => {
    await store.receive(makeUpload(encodeUtf8("one")));
    await prepareStore(directory);
    strictEqual(listStoreEntries(directory).length, 1);
  });
  const result = await openStore(directory).createAndRepairDirectory();
  deepStrictEqual(["repairs" in result && result.repairs.length, listStoreEntries(directory)], [1, []]);
});

Deno.test("an upload that is invalid, too large or interrupted leaves no files in the binary store", async () => {
  await using directory = tempDir();
  const [mine, other] = [createSigner(), createSigner()];
  const unsigned = await prepareStore(directory);
  const signed = await prepareStore(directory, { publicKeys: [mine.publicKey] });
  const content = encodeUtf8("content");
  const cases: readonly (readonly [string, FileBinaryStore, Upload])[] = [
    ["size_differs", unsigned, makeUpload(content, { sizeBytes: 6 })],
    ["size_differs", unsigned, makeUpload(content, { sizeBytes: 8 })],
    ["size_differs", unsigned, makeUpload(encodeUtf8(""))],
    ["digest_differs", unsigned, makeUpload(content, { sha256: sha256(encodeUtf8("other")) })],
    ["binary_too_large", unsigned, makeUpload(new Uint8Array(1001))],
    ["binary_too_large", unsigned, makeUpload(content, { sizeBytes: 1001 })],
    ["signature_missing", signed, makeUpload(content)],
    ["signature_invalid", signed, makeUpload(content, { signature: "hello" })],
    ["signature_invalid", signed, makeUpload(content, { signature: other.sign(content) })],
    ["signature_invalid", signed, makeUpload(content, { signature: mine.sign(encodeUtf8("other")) })],
    ["upload_broken", unsigned, {
      chunks: (async function* () {
        yield content;
        throw new Error("the client has gone");
      })(),
    }],
  ];
  for (const [name, store, candidate] of cases) {
    const received = await store.receive(candidate);
    strictEqual(received.kind === "refused" ? received.refusal.name : received.kind, name);
    deepStrictEqual(listStoreEntries(directory), [], name);
  }
  const good = await signed.receive(makeUpload(content, { signature: mine.sign(content, { legacy: true }) }));
  strictEqual(good.kind, "received");
});

Deno.test("pruning keeps the binaries in use and the three most recently used", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digests: string[] = [];
  for (let at = 0; at < 8; at++) {
    digests.push(await storeBinary(store, `binary ${at}`));
    Deno.utimeSync(directory.at(`slots/envoy/${digests[at]}`), at + 1, at + 1);
  }
  await store.markAsUsed(digests[0]!);
  await store.prune([digests[3]!]);
  deepStrictEqual(listStoreEntries(directory).map((digest) => digests.indexOf(digest)).sort(), [0, 3, 6, 7]);
});

Deno.test("identical content is stored once, and a corrupt copy is replaced", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digest = await storeBinary(store, "one");
  const path = directory.at(`slots/envoy/${digest}/envoy`);
  const before = Deno.statSync(path).ino;
  await storeBinary(store, "one");
  strictEqual(Deno.statSync(path).ino, before);
  Deno.writeTextFileSync(path, "rotten");
  await storeBinary(store, "one");
  strictEqual(Deno.readTextFileSync(path), "one");
  deepStrictEqual(listStoreEntries(directory), [digest]);
});
