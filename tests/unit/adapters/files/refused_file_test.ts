/** What a supervisor finds of the bootstraps that the one before it has taken back. */
import assert from "node:assert/strict";
import { RefusedFile } from "../../../../lib/adapters/files/refused_file.ts";
import { sha256 } from "../../../../lib/base/content.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import { tempDir } from "../../../support/tempdir.ts";

const BAD = { digest: sha256("bad"), refusal: refusal("verdict_bad", "all requests failed") };

Deno.test("a refused bootstrap that is configured + the good one starts instead, twice, and again once it was LIVE", async () => {
  await using directory = tempDir();
  const bootstrap = directory.write("envoy.yaml", "bad");
  const begin = () => new RefusedFile(directory.path).loadAtStartup(bootstrap);
  assert.deepEqual(await begin(), { refused: [] });
  await new RefusedFile(directory.path).keep([BAD], "good.yaml");
  const instead = { refused: [BAD], instead: { first: "good.yaml", configured: BAD } };
  assert.deepEqual([await begin(), await begin(), await begin()], [instead, instead, { refused: [BAD] }]);
  await new RefusedFile(directory.path).keep([BAD], "good.yaml");
  assert.deepEqual(await begin(), instead);
  directory.write("envoy.yaml", "mended");
  assert.deepEqual(await begin(), { refused: [BAD] });
});

Deno.test("a record that is none + nothing is refused", async () => {
  await using directory = tempDir();
  for (const text of ["", "{", "null", "7", `{"refused":7}`, `{"refused":[7,{"digest":1},null]}`]) {
    directory.write("refused.json", text);
    assert.deepEqual(await new RefusedFile(directory.path).all(), [], text);
  }
});
