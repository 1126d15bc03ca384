import assert from "node:assert/strict";
import { writeNewFile } from "../../../lib/base/new_file.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("writing a new file does not chmod the target of a symlink that replaces it during the write", async () => {
  await using dir = tempDir();
  const victim = dir.write("victim", "secret");
  Deno.chmodSync(victim, 0o600);
  function* yieldContentThenSwapInSymlink() {
    yield new TextEncoder().encode("content");
    Deno.renameSync(dir.at("new"), dir.at("moved"));
    Deno.symlinkSync(victim, dir.at("new"));
  }
  await writeNewFile(dir.at("new"), yieldContentThenSwapInSymlink(), { mode: 0o777 });
  assert.deepEqual([victim, dir.at("moved")].map((path) => Deno.statSync(path).mode! & 0o777), [0o600, 0o777]);
  assert.equal(Deno.readTextFileSync(dir.at("moved")), "content");
});
