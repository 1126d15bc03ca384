import assert from "node:assert/strict";
import { createDefaultStateDir } from "../../../lib/app/drop_in/default_paths.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("drop-in mode warns and uses a new temporary directory if others can write to epochd-UID", async () => {
  await using dir = tempDir();
  const taken = dir.at(`epochd-${Deno.uid()}`);
  Deno.mkdirSync(taken);
  Deno.chmodSync(taken, 0o777);
  const paths = await createDefaultStateDir("0", { runDir: dir.write("run", ""), tempDir: dir.path });
  assert.equal(paths.stateDir, `${paths.temporaryDir}/state`);
  assert.equal(Deno.statSync(paths.temporaryDir!).mode! & 0o777, 0o700);
  assert.match(paths.warning!, new RegExp(`${taken} has mode 0777`));
  assert.deepEqual([...Deno.readDirSync(taken)], []);
});

Deno.test("drop-in mode reports the problem with each default state directory if none is usable", async () => {
  await using dir = tempDir();
  const paths = await createDefaultStateDir("0", { runDir: dir.write("run", ""), tempDir: dir.write("tmp", "") });
  assert.equal(paths.stateDir, dir.at("run/state"));
  assert.match(paths.warning!, /run\/state: .*; cannot use .*tmp\/epochd-\d+\/state: .*; cannot create a directory in/);
});
