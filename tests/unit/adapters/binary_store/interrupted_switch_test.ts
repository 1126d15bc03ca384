/**
 * Tests recovery from interrupted binary switches, and a binary store shared by several supervisors.
 *
 * @module
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { getTemporaryPath } from "../../../../lib/base/temporary_name.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { listStoreEntries, openStore, prepareStore, storeBinary } from "./store_fixture.ts";

Deno.test("at startup the binary store removes temporary files, rolls back an unfinished probation and repairs dangling links", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const [one, two] = [await storeBinary(store, "one"), await storeBinary(store, "two")];
  await store.switchTo(one);
  await store.commitSwitch();
  await store.switchTo(two);
  Deno.mkdirSync(directory.at("slots/envoy/.incoming-x"));
  Deno.writeTextFileSync(directory.at("slots/envoy/.incoming-x/envoy"), "half");
  Deno.symlinkSync(two, directory.at("slots/envoy/current.0123abcd.tmp"));
  const result = await openStore(directory).createAndRepairDirectory();
  ok("repairs" in result);
  strictEqual(result.repairs.length, 3, result.repairs.join("\n"));
  deepStrictEqual(listStoreEntries(directory), ["current", one, two].sort());
  deepStrictEqual(await store.readSymlinkTargets(), { current: one });
  await store.switchTo(two);
  await store.commitSwitch();
  Deno.removeSync(directory.at(`slots/envoy/${two}`), { recursive: true });
  ok("repairs" in await openStore(directory).createAndRepairDirectory());
  deepStrictEqual(await store.readSymlinkTargets(), { current: one });
  Deno.writeTextFileSync(directory.at(`slots/envoy/${one}/envoy`), "rotten");
  ok("repairs" in await openStore(directory).createAndRepairDirectory());
  deepStrictEqual(await store.readSymlinkTargets(), {});
  deepStrictEqual(await openStore(directory).createAndRepairDirectory(), { repairs: [] });
});

Deno.test("a binary switch that is killed between any two steps is rolled back completely", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const [zero, one, two] = [
    await storeBinary(store, "zero"),
    await storeBinary(store, "one"),
    await storeBinary(store, "two"),
  ];
  for (const digest of [zero, one]) {
    await store.switchTo(digest);
    await store.commitSwitch();
  }
  const before = { current: one, previous: zero };
  const replaceLink = (name: string, digest: string) => {
    Deno.removeSync(directory.at(`slots/envoy/${name}`));
    Deno.symlinkSync(digest, directory.at(`slots/envoy/${name}`));
  };
  const steps = [
    () => Deno.writeTextFileSync(directory.at("slots/envoy/pending.json"), JSON.stringify({ digest: two, before })),
    () => replaceLink("previous", one),
    () => replaceLink("current", two),
    // The first step of a rollback, which can be interrupted too.
    () => replaceLink("current", one),
  ];
  for (let count = 1; count <= steps.length; count++) {
    for (const step of steps.slice(0, count)) step();
    ok("repairs" in await openStore(directory).createAndRepairDirectory());
    deepStrictEqual(await store.readSymlinkTargets(), before, `after ${count} steps`);
    deepStrictEqual(listStoreEntries(directory).filter((name) => name.includes(".")), []);
  }
});

Deno.test("a kill during a second binary switch rolls back to the last good binary, not to the one on probation", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const [zero, one, two] = [
    await storeBinary(store, "zero"),
    await storeBinary(store, "one"),
    await storeBinary(store, "two"),
  ];
  await store.switchTo(zero);
  await store.commitSwitch();
  for (const second of [two, zero, undefined]) {
    await store.switchTo(one);
    await store.switchTo(second);
    ok("repairs" in await openStore(directory).createAndRepairDirectory());
    deepStrictEqual(await store.readSymlinkTargets(), { current: zero }, second);
    deepStrictEqual(listStoreEntries(directory).filter((name) => name.includes(".")), []);
  }
  // If the supervisor keeps running, reverting a second binary switch points `current` back to the binary that is
  // serving.
  await store.switchTo(one);
  const pending = await store.switchTo(two);
  ok("before" in pending && await store.revertSwitch(pending));
  deepStrictEqual(await store.readSymlinkTargets(), { current: one, previous: zero });
});

Deno.test("an invalid pending.json leaves the binary store's links unchanged", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  for (const digest of [await storeBinary(store, "one"), await storeBinary(store, "two")]) {
    await store.switchTo(digest);
    await store.commitSwitch();
  }
  await store.switchTo(undefined);
  await store.commitSwitch();
  const before = await store.readSymlinkTargets();
  for (const text of ["null", "[]", "{}", '{"before":null}', '{"before":"one"}', '{"before":[]}', "{", ""]) {
    Deno.writeTextFileSync(directory.at("slots/envoy/pending.json"), text);
    deepStrictEqual(await openStore(directory).createAndRepairDirectory(), { repairs: [] }, text);
    deepStrictEqual(await store.readSymlinkTargets(), before, text);
  }
});

Deno.test("a binary switch that cannot be written leaves the links and pending.json unchanged", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const [one, two] = [await storeBinary(store, "one"), await storeBinary(store, "two")];
  // Make each of the three writes fail in turn, by putting a non-empty directory at the path of its temporary file.
  for (const name of ["pending.json", "previous", "current"]) {
    await store.switchTo(one);
    const before = await store.readSymlinkTargets();
    const readPendingFile = () => JSON.parse(Deno.readTextFileSync(directory.at("slots/envoy/pending.json")));
    const pending = readPendingFile();
    const obstacle = getTemporaryPath(directory.at("slots/envoy", name));
    Deno.mkdirSync(`${obstacle}/full`, { recursive: true });
    const switched = await store.switchTo(two);
    Deno.removeSync(obstacle, { recursive: true });
    deepStrictEqual("name" in switched && switched.name, "binary_dir_unwritable", name);
    deepStrictEqual(await store.readSymlinkTargets(), before, name);
    deepStrictEqual(readPendingFile(), pending, name);
    strictEqual(await store.revertSwitch(pending), true);
  }
});

Deno.test("while one supervisor holds the binary store's lock, another neither repairs the store nor acquires the lock", async () => {
  await using directory = tempDir();
  const store = await prepareStore(directory);
  const digest = await storeBinary(store, "one");
  strictEqual(await store.lock(), undefined);
  await store.switchTo(digest);
  const other = openStore(directory);
  deepStrictEqual(await other.createAndRepairDirectory(), { repairs: [] });
  strictEqual((await other.readSymlinkTargets()).current, digest);
  ok((await other.lock())?.startsWith("another supervisor holds"));
  store.unlock();
  strictEqual(await other.lock(), undefined);
  other.unlock();
});
