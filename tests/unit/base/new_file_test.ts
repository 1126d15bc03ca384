import assert from "node:assert/strict";
import { writeNewFile } from "../../../lib/base/new_file.ts";
import { tempDir } from "../../support/tempdir.ts";

Deno.test("writeNewFile does not change the mode of a link that replaces the file while it is written", async () => {
  await using dir = tempDir();
  const victim = dir.write("victim", "secret");
  Deno.chmodSync(victim, 0o600);
  function* swapWhileWriting() {
    yield new TextEncoder().encode("content");
    Deno.renameSync(dir.at("new"), dir.at("moved"));
    Deno.symlinkSync(victim, dir.at("new"));
  }
  await writeNewFile(dir.at("new"), swapWhileWriting(), { mode: 0o777 });
  assert.deepEqual([victim, dir.at("moved")].map((path) => Deno.statSync(path).mode! & 0o777), [0o600, 0o777]);
  assert.equal(Deno.readTextFileSync(dir.at("moved")), "content");
});
