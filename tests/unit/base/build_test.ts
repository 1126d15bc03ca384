import assert from "node:assert/strict";
import { buildFile, readBuild } from "../../../lib/base/build.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("build information is read from the file that compile.ts writes, and is undefined when running from source", async () => {
  await using dir = tempDir();
  assert.equal(readBuild(), undefined);
  assert.equal(readBuild(dir.path), undefined);
  dir.write(
    buildFile,
    '{"commit":"abc+changes","bundler":"2.9.8","substitutePin":"some-package==1.0","relaySha256":"ab"}',
  );
  assert.deepEqual(readBuild(dir.path), {
    commit: "abc+changes",
    bundler: "2.9.8",
    substitutePin: "some-package==1.0",
    relaySha256: "ab",
  });
});
