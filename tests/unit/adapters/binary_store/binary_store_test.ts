/**
 * Tests how the binary store names and prunes Envoy binaries, and sets its `current` and `previous` symlinks.
 * Permission checks and interrupted switches are tested in separate files in this folder.
 *
 * @module
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { FileBinaryStore } from "../../../../lib/adapters/binary_store/binary_store.ts";
import type { Upload } from "../../../../lib/runtime/binaries/binaries.ts";
import { createSigner } from "../../../support/minisign.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { encodeUtf8, listStoreEntries, makeUpload, prepareStore, sha256, storeBinary } from "./store_fixture.ts";

Deno.test("an uploaded binary is stored under its digest and is used once `current` links to it", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  deepStrictEqual(await store.resolveExecutable(), { kind: "found", path: "/usr/bin/envoy" });
  const digest = await storeBinary(store, "one");
  strictEqual(digest, sha256(encodeUtf8("one")));
  const path = directory.at(`slots/envoy/${digest}/envoy`);
  strictEqual(Deno.readTextFileSync(path), "one");
  strictEqual(Deno.statSync(path).mode! & 0o7777, 0o755);
  strictEqual(Deno.statSync(directory.at(`slots/envoy/${digest}`)).mode! & 0o7777, 0o755);
  await store.switchTo(digest);
  deepStrictEqual(await store.resolveExecutable(), { kind: "found", path });
  deepStrictEqual(listStoreEntries(directory), [digest, "current", "pending.json"].sort());
  await store.commitSwitch();
  deepStrictEqual(listStoreEntries(directory), [digest, "current"].sort());
});

Deno.test("a binary switch moves `current` to `previous`, and a rollback restores both links", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const [one, two] = [await storeBinary(store, "one"), await storeBinary(store, "two")];
  await store.switchTo(one);
  deepStrictEqual(await store.readSymlinkTargets(), { current: one });
  await store.commitSwitch();
  const pending = await store.switchTo(two);
  deepStrictEqual(await store.readSymlinkTargets(), { current: two, previous: one });
  ok("before" in pending);
  strictEqual(await store.revertSwitch(pending), true);
  deepStrictEqual(await store.readSymlinkTargets(), { current: one });
  const installed = await store.switchTo(undefined);
  deepStrictEqual(await store.readSymlinkTargets(), { previous: one });
  ok("before" in installed);
  await store.revertSwitch(installed);
  deepStrictEqual(await store.readSymlinkTargets(), { current: one });
});

Deno.test("a rollback leaves `current` alone if another tool has changed it", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const [one, two, three] = [
    await storeBinary(store, "one"),
    await storeBinary(store, "two"),
    await storeBinary(store, "three"),
  ];
  await store.switchTo(one);
  await store.commitSwitch();
  const pending = await store.switchTo(two);
  Deno.removeSync(directory.at("slots/envoy/current"));
  Deno.symlinkSync(three, directory.at("slots/envoy/current"));
  ok("before" in pending);
  strictEqual(await store.revertSwitch(pending), false);
  strictEqual((await store.readSymlinkTargets()).current, three);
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

Deno.test("pruning the binary store keeps the current, previous and running binaries and the three newest", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digests: string[] = [];
  for (let at = 0; at < 8; at++) {
    const digest = await storeBinary(store, `binary ${at}`);
    Deno.utimeSync(directory.at(`slots/envoy/${digest}/envoy`), at + 1, at + 1);
    digests.push(digest);
  }
  for (const digest of [digests[0]!, digests[1]!]) {
    await store.switchTo(digest);
    await store.commitSwitch();
  }
  await store.prune([store.getBinaryPath(digests[3])]);
  const listed = await store.list(store.getBinaryPath(digests[3]));
  deepStrictEqual(listed.map(({ digest }) => digests.indexOf(digest)), [7, 6, 5, 3, 1, 0]);
  deepStrictEqual(listed.filter(({ running }) => running).map(({ digest }) => digest), [digests[3]]);
  deepStrictEqual(listStoreEntries(directory).length, 6 + 2);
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
