/**
 * Tests creating a host directory and setting its owner and mode. Only the chown test needs root.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createAndChownHostDir, parseUidGid } from "../../../lib/install/host_dir.ts";
import { tempDir } from "../../support/tempdir.ts";

const self = { uid: Deno.uid()!, gid: Deno.gid()! };
const isRoot = Deno.uid() === 0;

Deno.test("an owner must be given as numeric UID:GID", () => {
  assert.deepEqual(parseUidGid("65532:101"), { uid: 65532, gid: 101 });
  for (const text of ["", "1", "a:b", "1:2:3", "-1:1", "4294967295:1", "99999999999:1", "1: 2"]) {
    assert.equal(parseUidGid(text), undefined, text);
  }
});

Deno.test("a host directory is created with mode 0700 and changed only if its mode is wrong", async () => {
  await using directory = tempDir();
  const path = directory.at("run/state");
  assert.deepEqual(await createAndChownHostDir(path, self), { kind: "prepared", path, changed: false });
  Deno.chmodSync(path, 0o755);
  assert.deepEqual(await createAndChownHostDir(path, self), { kind: "prepared", path, changed: true });
  assert.equal(Deno.statSync(path).mode! & 0o7777, 0o700);
  assert.deepEqual(await createAndChownHostDir(path, self), { kind: "prepared", path, changed: false });
});

Deno.test({
  name: "a host directory is chowned, but the files in it are not",
  ignore: !isRoot,
  async fn() {
    await using directory = tempDir();
    const path = directory.at("state");
    directory.write("state/file", "x");
    assert.deepEqual(await createAndChownHostDir(path, { uid: 65532, gid: 101 }), {
      kind: "prepared",
      path,
      changed: true,
    });
    const { uid, gid } = Deno.statSync(path);
    assert.deepEqual({ uid, gid, file: Deno.statSync(`${path}/file`).uid }, { uid: 65532, gid: 101, file: 0 });
  },
});

Deno.test("a symlink or a regular file is rejected as a host directory", async () => {
  await using directory = tempDir();
  Deno.mkdirSync(directory.at("real"));
  Deno.symlinkSync(directory.at("real"), directory.at("link"));
  const file = directory.write("file", "");
  const getPrepareError = async (path: string) => {
    const prepared = await createAndChownHostDir(path, self);
    return prepared.kind === "failed" ? prepared.problem : "none";
  };
  const link = directory.at("link");
  assert.equal(await getPrepareError(link), `cannot prepare ${link}: it is a symbolic link, expected a directory`);
  assert.equal(await getPrepareError(file), `cannot prepare ${file}: it is not a directory`);
});
