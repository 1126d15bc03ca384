import assert from "node:assert/strict";
import { findDefaultPaths } from "../../../lib/app/drop_in/default_paths.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("the drop-in uses a new directory if another user controls epochd-UID, and names that cause", async () => {
  await using dir = tempDir();
  const taken = dir.at(`epochd-${Deno.uid()}`);
  Deno.mkdirSync(taken);
  Deno.chmodSync(taken, 0o777);
  const paths = await findDefaultPaths("0", { runDir: dir.write("run", ""), tempDir: dir.path });
  assert.equal(paths.stateDir, `${paths.temporaryDir}/state`);
  assert.equal(Deno.statSync(paths.temporaryDir!).mode! & 0o777, 0o700);
  assert.match(paths.warning!, new RegExp(`${taken} has mode 0777`));
  assert.deepEqual([...Deno.readDirSync(taken)], []);
});

Deno.test("without a usable default, the drop-in reports the problem of each place", async () => {
  await using dir = tempDir();
  const paths = await findDefaultPaths("0", { runDir: dir.write("run", ""), tempDir: dir.write("tmp", "") });
  assert.equal(paths.stateDir, dir.at("run/state"));
  assert.match(paths.warning!, /run\/state: .*; cannot use .*tmp\/epochd-\d+\/state: .*; cannot create a directory in/);
});
