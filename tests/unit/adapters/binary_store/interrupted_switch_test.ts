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
  const slots = await prepareStore(directory);
  const [one, two] = [await storeBinary(slots, "one"), await storeBinary(slots, "two")];
  await slots.switchTo(one);
  await slots.commitSwitch();
  await slots.switchTo(two);
  Deno.mkdirSync(directory.at("slots/envoy/.incoming-x"));
  Deno.writeTextFileSync(directory.at("slots/envoy/.incoming-x/envoy"), "half");
  Deno.symlinkSync(two, directory.at("slots/envoy/current.0123abcd.tmp"));
  const result = await openStore(directory).prepare();
  ok("repairs" in result);
  strictEqual(result.repairs.length, 3, result.repairs.join("\n"));
  deepStrictEqual(listStoreEntries(directory), ["current", one, two].sort());
  deepStrictEqual(await slots.links(), { current: one });
  await slots.switchTo(two);
  await slots.commitSwitch();
  Deno.removeSync(directory.at(`slots/envoy/${two}`), { recursive: true });
  ok("repairs" in await openStore(directory).prepare());
  deepStrictEqual(await slots.links(), { current: one });
  Deno.writeTextFileSync(directory.at(`slots/envoy/${one}/envoy`), "rotten");
  ok("repairs" in await openStore(directory).prepare());
  deepStrictEqual(await slots.links(), {});
  deepStrictEqual(await openStore(directory).prepare(), { repairs: [] });
});

Deno.test("a binary switch that is killed between any two steps is rolled back completely", async () => {
  await using directory = tempDir();
  const slots = await prepareStore(directory);
  const [zero, one, two] = [
    await storeBinary(slots, "zero"),
    await storeBinary(slots, "one"),
    await storeBinary(slots, "two"),
  ];
  for (const digest of [zero, one]) {
    await slots.switchTo(digest);
    await slots.commitSwitch();
  }
  const before = { current: one, previous: zero };
  const replaceLink = (name: string, digest: string) => {
    Deno.removeSync(directory.at(`slots/envoy/${name}`));
    Deno.symlinkSync(digest, directory.at(`slots/envoy/${name}`));
  };
  const steps = [
    () => Deno.writeTextFileSync(directory.at("slots/envoy/trial.json"), JSON.stringify({ digest: two, before })),
    () => replaceLink("previous", one),
    () => replaceLink("current", two),
    // The first step of a rollback, which can be interrupted too.
    () => replaceLink("current", one),
  ];
  for (let count = 1; count <= steps.length; count++) {
    for (const step of steps.slice(0, count)) step();
    ok("repairs" in await openStore(directory).prepare());
    deepStrictEqual(await slots.links(), before, `after ${count} steps`);
    deepStrictEqual(listStoreEntries(directory).filter((name) => name.includes(".")), []);
  }
});

Deno.test("a kill during a second binary switch rolls back to the last proven binary, not to the one on probation", async () => {
  await using directory = tempDir();
  const slots = await prepareStore(directory);
  const [zero, one, two] = [
    await storeBinary(slots, "zero"),
    await storeBinary(slots, "one"),
    await storeBinary(slots, "two"),
  ];
  await slots.switchTo(zero);
  await slots.commitSwitch();
  for (const second of [two, zero, undefined]) {
    await slots.switchTo(one);
    await slots.switchTo(second);
    ok("repairs" in await openStore(directory).prepare());
    deepStrictEqual(await slots.links(), { current: zero }, second);
    deepStrictEqual(listStoreEntries(directory).filter((name) => name.includes(".")), []);
  }
  // Without a supervisor restart, a failed second switch rolls back to the binary that is serving.
  await slots.switchTo(one);
  const trial = await slots.switchTo(two);
  ok("before" in trial && await slots.revertSwitch(trial));
  deepStrictEqual(await slots.links(), { current: one, previous: zero });
});

Deno.test("an invalid trial.json leaves the binary store's links unchanged", async () => {
  await using directory = tempDir();
  const slots = await prepareStore(directory);
  for (const digest of [await storeBinary(slots, "one"), await storeBinary(slots, "two")]) {
    await slots.switchTo(digest);
    await slots.commitSwitch();
  }
  await slots.switchTo(undefined);
  await slots.commitSwitch();
  const before = await slots.links();
  for (const text of ["null", "[]", "{}", '{"before":null}', '{"before":"one"}', '{"before":[]}', "{", ""]) {
    Deno.writeTextFileSync(directory.at("slots/envoy/trial.json"), text);
    deepStrictEqual(await openStore(directory).prepare(), { repairs: [] }, text);
    deepStrictEqual(await slots.links(), before, text);
  }
});

Deno.test("a binary switch that cannot be written leaves the links and trial.json unchanged", async () => {
  await using directory = tempDir();
  const slots = await prepareStore(directory);
  const [one, two] = [await storeBinary(slots, "one"), await storeBinary(slots, "two")];
  // Make each of the three writes fail in turn, by putting a non-empty directory at the path of its temporary file.
  for (const name of ["trial.json", "previous", "current"]) {
    await slots.switchTo(one);
    const before = await slots.links();
    const readTrialFile = () => JSON.parse(Deno.readTextFileSync(directory.at("slots/envoy/trial.json")));
    const trial = readTrialFile();
    const obstacle = getTemporaryPath(directory.at("slots/envoy", name));
    Deno.mkdirSync(`${obstacle}/full`, { recursive: true });
    const switched = await slots.switchTo(two);
    Deno.removeSync(obstacle, { recursive: true });
    deepStrictEqual("name" in switched && switched.name, "binary_dir_unwritable", name);
    deepStrictEqual(await slots.links(), before, name);
    deepStrictEqual(readTrialFile(), trial, name);
    strictEqual(await slots.revertSwitch(trial), true);
  }
});

Deno.test("while one supervisor holds the binary store's lock, another neither repairs the store nor acquires the lock", async () => {
  await using directory = tempDir();
  const slots = await prepareStore(directory);
  const digest = await storeBinary(slots, "one");
  strictEqual(await slots.lock(), undefined);
  await slots.switchTo(digest);
  const other = openStore(directory);
  deepStrictEqual(await other.prepare(), { repairs: [] });
  strictEqual((await other.links()).current, digest);
  ok((await other.lock())?.startsWith("another supervisor holds"));
  slots.unlock();
  strictEqual(await other.lock(), undefined);
  other.unlock();
});
