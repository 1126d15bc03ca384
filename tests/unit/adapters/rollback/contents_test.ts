import assert from "node:assert/strict";
import { sha256 } from "../../../../lib/base/content.ts";
import { createSigner } from "../../../support/minisign.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { storeBinary } from "../binary_store/store_fixture.ts";
import { createSupervisor, installBinary, installFiles } from "./supervisor_fixture.ts";

Deno.test("a binary that has served runs from envoy_path, and from its copy once that file is replaced", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const { contents: { finder }, serve, logged } = await createSupervisor(dir);
  const plan = await serve();
  const find = async () => [await finder.find(plan.binary), finder.findUnchanged(plan)];
  assert.deepEqual(await find(), [dir.at("envoy"), dir.at("envoy")]);
  installBinary(dir, "two");
  const copy = dir.at(`binaries/envoy/${sha256("one")}/envoy`);
  assert.deepEqual([await find(), Deno.readTextFileSync(copy), logged], [[copy, copy], "one", []]);
  Deno.writeTextFileSync(copy, "evil");
  const [damaged, unchanged] = await find();
  assert.deepEqual([typeof damaged === "object" && damaged.name, unchanged], ["digest_differs", undefined]);
});

Deno.test("a script or a setuid file is not copied, which is logged once", async () => {
  for (const [text, mode, why] of [["#!/bin/sh\n", 0o755, /is a script/], ["one", 0o4755, /setuid/]] as const) {
    await using dir = tempDir();
    installFiles(dir);
    installBinary(dir, text, mode);
    const { contents, serve, logged } = await createSupervisor(dir);
    await serve();
    await serve();
    assert.deepEqual([await contents.store!.list(), logged.map(({ kind }) => kind)], [[], ["binary_not_kept"]]);
    assert.match(JSON.stringify(logged), why);
  }
});

Deno.test("without binary_dir a replaced binary is gone, which is logged beforehand except in a pod", async () => {
  for (const isInPod of [false, true]) {
    await using dir = tempDir();
    installFiles(dir);
    const { contents, serve, logged } = await createSupervisor(dir, { binaryDir: undefined }, isInPod);
    const { binary } = await serve();
    assert.deepEqual(logged.map(({ kind }) => kind), isInPod ? [] : ["binary_not_kept"]);
    installBinary(dir, "two");
    assert.match(JSON.stringify(await contents.finder.find(binary)), /binary_missing.*binary_dir is not set/);
  }
});

Deno.test("with a public key, an unsigned copy runs only if it has served from outside the store", async () => {
  await using dir = tempDir();
  installFiles(dir);
  const earlier = await createSupervisor(dir);
  const plan = await earlier.serve();
  const pushed = await storeBinary(earlier.contents.store!, "pushed");
  const pushedPlan = { ...plan, binary: pushed, binaryPath: earlier.contents.store!.getBinaryPath(pushed) };
  await earlier.contents.keep(pushedPlan, Deno.pid, "sha/1.40.0/Clean");
  await earlier.plans.saveOverrides({ binary: { kind: "push", accepted: plan.binary, use: pushed } });
  installBinary(dir, "two");
  const { contents: { finder, store }, load } = await createSupervisor(dir, {
    binaryPublicKeys: [createSigner().publicKey],
  });
  await load();
  finder.remember(pushed, pushed, pushedPlan.binaryPath);
  assert.equal(await finder.find(sha256("one")), store!.getBinaryPath(sha256("one")));
  assert.match(JSON.stringify(await finder.find(pushed)), /signature_missing/);
});

Deno.test("pruning spares the binary that the journal records for another slot, and the last good bootstrap", async () => {
  await using dir = tempDir();
  installFiles(dir);
  await (await createSupervisor(dir, { slot: "a" })).serve();
  const { contents: { store }, serve } = await createSupervisor(dir, { slot: "b" });
  for (const [at, text] of ["one", "2", "3", "4", "5", "6"].entries()) {
    installBinary(dir, text);
    dir.write("envoy.yaml", `edit ${text}`);
    await serve({ isLastGood: false });
    Deno.utimeSync(dir.at(`binaries/envoy/${sha256(text)}`), at + 1, at + 1);
  }
  const stored = (await store!.list()).map(({ digest }) => digest);
  assert.deepEqual(stored.sort(), ["one", "4", "5", "6"].map((text) => sha256(text)).sort());
  const snapshots = [...Deno.readDirSync(dir.at("bootstrap"))].map(({ name }) => name.slice(0, 64));
  assert.deepEqual(snapshots.sort(), ["good", "edit 4", "edit 5", "edit 6"].map((text) => sha256(text)).sort());
});
