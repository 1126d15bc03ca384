/**
 * Tests the record of the last good plan and the copy of the last good binary, which decide what the next supervisor starts.
 *
 * @module
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { Snapshots } from "../../../../lib/adapters/bootstrap/snapshots.ts";
import { BinaryDigests } from "../../../../lib/adapters/files/binary_digests.ts";
import { BinaryFinder } from "../../../../lib/adapters/rollback/binary_finder.ts";
import { LastGoodBinary } from "../../../../lib/adapters/rollback/last_good_binary.ts";
import { LastGoodPlan } from "../../../../lib/adapters/rollback/last_good_plan.ts";
import { sha256 } from "../../../../lib/base/content.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import type { SupervisorFact } from "../../../../lib/observe/log/supervisor_fact.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { JournalFile } from "../../../../lib/adapters/rollback/journal_file.ts";

const FAILED = refusal("probation_failed", "epoch 1 died");

/** Hashes are cached by stat for the whole process, and inodes are reused, so each file needs its own mtime. */
let nextMtimeSeconds = 1_000;

function installBinary(directory: TempDir, name: string, text: string): string {
  const path = directory.write(`${name}.new`, `#!/bin/sh\n# ${text}\n`);
  Deno.chmodSync(path, 0o755);
  Deno.utimeSync(path, 1_000, nextMtimeSeconds++);
  Deno.renameSync(path, directory.at(name));
  return directory.at(name);
}

/** Creates the adapters of one supervisor, which shares nothing but the directory with the others. */
function createSupervisor(directory: TempDir, slot = "a") {
  const [envoyPath, copyPath] = [directory.at("envoy"), directory.at(`copy_${slot}`)];
  const binaries = new BinaryDigests();
  const logged: SupervisorFact[] = [];
  const kept = new Map<string, string>();
  const findKept = (digest: string) => binaries.hasDigest(copyPath, digest) ? copyPath : kept.get(digest);
  const finder = new BinaryFinder({ binaries, store: undefined, findKept });
  const binary = new LastGoodBinary({ copyPath, binaries, finder, emit: (fact) => logged.push(fact) });
  const file = new LastGoodPlan(new JournalFile(directory.path), binary, slot);
  const getDigest = async (path: string) => {
    const inspection = await binaries.checkExecutableAndGetDigest(path);
    assert.ok(inspection.kind === "usable");
    return inspection.digest;
  };
  return {
    file,
    logged,
    copyPath,
    start: () => file.loadAtStartup({ bootstrapPath: directory.at("envoy.yaml"), envoyPath, isCounted: true }),
    saveWithoutRollback: () =>
      file.save({ snapshot: "good.yaml", binary: { digest: "x", path: envoyPath }, rolledBack: {} }),
    /** Saves what the core does after the binary was replaced in place and rolled back. */
    async rollBackBinary({ isKept = true } = {}) {
      const goodPath = installBinary(directory, "open", "the good one");
      const digest = await getDigest(goodPath);
      if (isKept) kept.set(digest, goodPath);
      const binary = {
        path: envoyPath,
        digest: await getDigest(installBinary(directory, "envoy", "bad")),
        refusal: FAILED,
      };
      await file.save({ snapshot: "good.yaml", binary: { digest, path: envoyPath }, rolledBack: { binary } });
    },
  };
}

Deno.test("if the configured bootstrap was rolled back, the last good one is tried for up to two starts", async () => {
  await using directory = tempDir();
  const bootstrap = { path: directory.write("envoy.yaml", "bad"), digest: sha256("bad"), refusal: FAILED };
  const start = () => createSupervisor(directory).start();
  const save = () =>
    createSupervisor(directory).file.save({
      snapshot: "good.yaml",
      binary: { digest: "x", path: "/envoy" },
      rolledBack: { bootstrap },
    });
  assert.deepEqual((await start()).rolledBack, {});
  await save();
  const starts = [await start(), await start(), await start()];
  assert.deepEqual(starts.map(({ first }) => first?.snapshot), ["good.yaml", "good.yaml", undefined]);
  await save();
  assert.deepEqual((await start()).rolledBack, { bootstrap });
  directory.write("envoy.yaml", "fixed");
  const { first, rolledBack } = await start();
  assert.deepEqual([first, rolledBack], [undefined, {}]);
});

Deno.test("with a gate, a start tries the last good bootstrap twice, and then the configured one", async () => {
  await using directory = tempDir();
  const start = async () => {
    const options = { bootstrapPath: "/envoy.yaml", envoyPath: "/envoy", isCounted: true, gate: { hasSlots: false } };
    return (await createSupervisor(directory).file.loadAtStartup(options)).first;
  };
  await createSupervisor(directory).saveWithoutRollback();
  assert.deepEqual([(await start())?.snapshot, (await start())?.snapshot], ["good.yaml", "good.yaml"]);
  assert.deepEqual(await start(), { from: "configured", givenUp: "good.yaml" });
  assert.equal((await start())?.snapshot, "good.yaml");
});

Deno.test("a node without a last good plan starts with the fleet's last bootstrap, or reports why it cannot", async () => {
  await using directory = tempDir();
  const start = (hasSlots: boolean) => {
    const snapshotFleetBootstrap = () => new Snapshots(directory.path).saveFromFile(directory.at("fleet.yaml"));
    const options = { bootstrapPath: "/envoy.yaml", envoyPath: "/envoy", isCounted: false };
    return createSupervisor(directory).file.loadAtStartup({ ...options, gate: { snapshotFleetBootstrap, hasSlots } });
  };
  const without = await start(false);
  assert.equal(without.first?.from, "configured");
  assert.match(String(without.problem), /^read .*fleet\.yaml: no such file/i);
  directory.write("fleet.yaml", "{}");
  for (const hasSlots of [false, true]) {
    const { first } = await start(hasSlots);
    assert.deepEqual([first?.snapshot, first?.from], [`${sha256("{}")}.yaml`, "fleet"]);
  }
});

Deno.test("the copy of the last good binary is tried for up to two starts since it was last LIVE", async () => {
  await using directory = tempDir();
  await createSupervisor(directory).rollBackBinary();
  const usesCopy = async () => (await createSupervisor(directory).start()).rolledBack.binary?.lastGood !== undefined;
  const live = createSupervisor(directory);
  await live.start();
  await live.file.onEpochLive("good.yaml");
  assert.deepEqual([await usesCopy(), await usesCopy(), await usesCopy()], [true, true, false]);
});

Deno.test("the copy of the last good binary is ignored and then removed once the file has changed", async () => {
  await using directory = tempDir();
  await createSupervisor(directory).rollBackBinary();
  installBinary(directory, "envoy", "fixed");
  const next = createSupervisor(directory);
  const { rolledBack, binaryProblem } = await next.start();
  assert.deepEqual([rolledBack, binaryProblem, existsSync(next.copyPath)], [{}, undefined, true]);
  await next.saveWithoutRollback();
  assert.equal(existsSync(next.copyPath), false);
});

Deno.test("a damaged copy of the last good binary is not run", async () => {
  await using directory = tempDir();
  await createSupervisor(directory).rollBackBinary();
  installBinary(directory, "copy_a", "the evil one");
  const { rolledBack, binaryProblem } = await createSupervisor(directory).start();
  assert.deepEqual(rolledBack, {});
  assert.match(String(binaryProblem), /no usable copy/);
});

Deno.test("a binary that cannot be saved is logged once, and the reason is kept for an upgrade", async () => {
  await using directory = tempDir();
  const supervisor = createSupervisor(directory);
  for (const _ of [1, 2]) await supervisor.rollBackBinary({ isKept: false });
  assert.deepEqual(supervisor.logged.map(({ kind }) => kind), ["last_good_binary_not_saved"]);
  assert.match(String(await supervisor.file.flush()), /is no longer at/);
  await supervisor.saveWithoutRollback();
  assert.equal(await supervisor.file.flush(), undefined);
});

Deno.test("a binary that one slot has rolled back does not affect the other slot", async () => {
  await using directory = tempDir();
  await createSupervisor(directory, "a").rollBackBinary();
  const other = createSupervisor(directory, "b");
  assert.deepEqual((await other.start()).rolledBack, {});
  await other.saveWithoutRollback();
  const { rolledBack } = await createSupervisor(directory, "a").start();
  assert.equal(rolledBack.binary?.lastGood?.path, directory.at("envoy"));
});
