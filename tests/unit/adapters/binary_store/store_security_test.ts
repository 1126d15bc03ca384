/**
 * Tests which directories, owners, symlinks and signatures the binary store accepts.
 *
 * @module
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { StoreLayout } from "../../../../lib/adapters/binary_store/store_layout.ts";
import { mountSmallFileSystem } from "../../../integration/faults/support/small_file_system.ts";
import { createSigner } from "../../../support/minisign.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { encodeUtf8, listStoreEntries, makeUpload, openStore, prepareStore, storeBinary } from "./store_fixture.ts";

Deno.test("with a public key, a stored binary is rejected if its signature is missing, wrong or a symlink", async () => {
  await using directory = tempDir();
  const mine = createSigner();
  const store = await prepareStore(directory, { publicKeys: [mine.publicKey] });
  const good = await storeBinary(store, "good", { signature: mine.sign(encodeUtf8("good")) });
  strictEqual(await store.verify(good), undefined);
  const signature = directory.at(`slots/envoy/${good}/envoy.minisig`);
  const text = Deno.readTextFileSync(signature);
  Deno.removeSync(signature);
  const later = openStore(directory, { publicKeys: [mine.publicKey] });
  strictEqual((await later.verify(good))?.name, "signature_missing");
  Deno.writeTextFileSync(signature, mine.sign(encodeUtf8("bad")));
  strictEqual((await later.verify(good))?.name, "signature_invalid");
  Deno.removeSync(signature);
  Deno.symlinkSync("/etc/passwd", signature);
  strictEqual((await later.verify(good))?.name, "stored_binary_unsafe");
  Deno.removeSync(signature);
  Deno.writeTextFileSync(signature, text);
  strictEqual(await later.verify(good), undefined);
});

Deno.test("an oversized signature is refused and nothing is stored", async () => {
  await using directory = tempDir();
  const mine = createSigner();
  for (const publicKeys of [[mine.publicKey], []]) {
    const store = await prepareStore(directory, { publicKeys });
    const content = encodeUtf8("binary");
    const signature = mine.sign(content, { comment: "y".repeat(5_000) });
    const received = await store.receive(makeUpload(content, { signature }));
    strictEqual(received.kind === "refused" && received.refusal.name, "signature_invalid");
    deepStrictEqual(listStoreEntries(directory), []);
  }
});

Deno.test("a symlink that points outside the binary store is rejected", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  Deno.mkdirSync(directory.at("evil"));
  Deno.writeTextFileSync(directory.at("evil/envoy"), "evil", { mode: 0o755 });
  const digest = "a".repeat(64);
  Deno.symlinkSync(directory.at("evil"), directory.at(`slots/envoy/${digest}`));
  strictEqual((await store.verify(digest))?.name, "stored_binary_unsafe");
});

Deno.test("a stored binary is rejected if it has the wrong digest, unsafe permissions, setuid or another owner", async (t) => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digest = await storeBinary(store, "one");
  const path = directory.at(`slots/envoy/${digest}/envoy`);
  const getRefusalName = async () => (await openStore(directory).verify(digest))?.name;
  strictEqual(await getRefusalName(), undefined);
  Deno.writeTextFileSync(path, "two");
  strictEqual(await getRefusalName(), "digest_differs");
  Deno.writeTextFileSync(path, "one");
  for (const mode of [0o775, 0o757, 0o4755, 0o2755]) {
    Deno.chmodSync(path, mode);
    strictEqual(await getRefusalName(), "stored_binary_unsafe", mode.toString(8));
  }
  Deno.chmodSync(path, 0o755);
  for (const where of ["slots", "slots/envoy", `slots/envoy/${digest}`]) {
    Deno.chmodSync(directory.at(where), 0o777);
    strictEqual(await getRefusalName(), where.length > 12 ? "stored_binary_unsafe" : "binary_dir_unsafe", where);
    Deno.chmodSync(directory.at(where), 0o755);
  }
  await t.step({
    name: "a file that belongs to another user (needs root)",
    ignore: Deno.uid() !== 0,
    async fn() {
      Deno.chownSync(path, 12345, 12345);
      strictEqual(await getRefusalName(), "stored_binary_unsafe");
      Deno.chownSync(path, 0, 0);
      strictEqual(await getRefusalName(), undefined);
    },
  });
});

Deno.test("the binary store rejects a directory that others can write to, and a regular file", async () => {
  await using directory = tempDir();
  Deno.mkdirSync(directory.at("slots"));
  Deno.chmodSync(directory.at("slots"), 0o777);
  const unsafe = await openStore(directory).createAndRepairDirectory();
  ok("problem" in unsafe && unsafe.problem.includes("others may write to it"), JSON.stringify(unsafe));
  Deno.removeSync(directory.at("slots"), { recursive: true });
  Deno.writeTextFileSync(directory.at("slots"), "");
  ok("problem" in await openStore(directory).createAndRepairDirectory());
});

Deno.test("a world-writable volume is trusted as the parent of the binary store only in a pod", async (t) => {
  await using directory = tempDir();
  await using stack = new AsyncDisposableStack();
  const disk = mountSmallFileSystem(stack);
  await t.step({
    name: "a world-writable mount point, such as an emptyDir",
    ignore: disk === undefined,
    async fn() {
      Deno.chmodSync(disk!.path, 0o777);
      const path = `${disk!.path}/slots`;
      const [pod, node] = [true, false].map((inPod) => new StoreLayout(path, Deno.uid(), inPod));
      Deno.mkdirSync(`${path}/envoy`, { recursive: true });
      strictEqual(await pod!.checkRootPermissions(), undefined);
      strictEqual((await node!.checkRootPermissions())?.name, "binary_dir_unsafe");
      Deno.chmodSync(path, 0o777);
      strictEqual((await pod!.checkRootPermissions())?.name, "binary_dir_unsafe");
    },
  });
  Deno.mkdirSync(directory.at("open/slots/envoy"), { recursive: true });
  Deno.chmodSync(directory.at("open"), 0o777);
  strictEqual(
    (await new StoreLayout(directory.at("open/slots"), Deno.uid(), true).checkRootPermissions())?.name,
    "binary_dir_unsafe",
  );
});

Deno.test("a read-only binary store provides its binaries", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digest = await storeBinary(store, "one");
  // Root ignores file permissions, so simulate a read-only store with a lock file that cannot be opened.
  Deno.removeSync(directory.at("slots/envoy/.lock"));
  Deno.mkdirSync(directory.at("slots/envoy/.lock"));
  const later = openStore(directory);
  deepStrictEqual(await later.createAndRepairDirectory(), { repairs: [] });
  strictEqual(await later.verify(digest), undefined);
});
