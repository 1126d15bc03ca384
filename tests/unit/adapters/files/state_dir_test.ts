import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { prepareStateDir } from "../../../../lib/adapters/files/state_dir.ts";
import { tempDir } from "../../../support/tempdir.ts";

const readOctalMode = (path: string) => ((Deno.statSync(path).mode ?? 0) & 0o777).toString(8);

Deno.test("the state directory is created with its parents and mode 0700", async () => {
  await using dir = tempDir();
  const path = dir.at("run/epochd/state");
  strictEqual(await prepareStateDir(path), undefined);
  strictEqual(readOctalMode(path), "700");
  deepStrictEqual([...Deno.readDirSync(path)], []);
  strictEqual(await prepareStateDir(path), undefined);
});

Deno.test("a state directory that others can write to is rejected and not modified, also through a symlink", async () => {
  await using dir = tempDir();
  const shared = dir.at("shared");
  Deno.mkdirSync(shared);
  Deno.chmodSync(shared, 0o1777);
  Deno.symlinkSync(shared, dir.at("link"));
  for (const path of [shared, dir.at("link")]) {
    const expected = `cannot use state directory ${path}: has mode 1777, others may write to it: expected 0700`;
    strictEqual(await prepareStateDir(path), expected);
  }
  strictEqual(readOctalMode(shared), "777");
  deepStrictEqual([...Deno.readDirSync(shared)], []);
});

Deno.test("a state directory that others can only read is used unchanged", async () => {
  await using dir = tempDir();
  Deno.mkdirSync(dir.at("state"));
  Deno.chmodSync(dir.at("state"), 0o755);
  strictEqual(await prepareStateDir(dir.at("state")), undefined);
  strictEqual(readOctalMode(dir.at("state")), "755");
});

Deno.test("a state directory that cannot be created is reported with the reason", async () => {
  await using dir = tempDir();
  const file = dir.write("file", "x");
  strictEqual(await prepareStateDir(file), `cannot use state directory ${file}: is not a directory`);
  strictEqual(await prepareStateDir(`${file}/state`), `cannot use state directory ${file}/state: not a directory`);
  match(await prepareStateDir("/proc/self/state") ?? "", /^cannot use state directory \/proc\/self\/state: \S+/);
});
