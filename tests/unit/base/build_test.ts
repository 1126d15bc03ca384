import assert from "node:assert/strict";
import { buildFile, readBuild } from "../../../lib/base/build.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("readBuild reads what compile.ts wrote down, and is undefined where epochd runs from source", async () => {
  await using dir = tempDir();
  assert.equal(readBuild(), undefined);
  assert.equal(readBuild(dir.path), undefined);
  dir.write(buildFile, '{"commit":"abc+changes","bundler":"2.9.8","substitutePin":"some-package==1.0"}');
  assert.deepEqual(readBuild(dir.path), {
    commit: "abc+changes",
    bundler: "2.9.8",
    substitutePin: "some-package==1.0",
  });
});
