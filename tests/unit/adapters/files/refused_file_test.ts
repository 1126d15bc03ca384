/**
 * Tests refused.json, which tells the next supervisor which bootstraps were rolled back.
 *
 * @module
 */
import assert from "node:assert/strict";
import { RefusedBootstrapsFile } from "../../../../lib/adapters/files/refused_file.ts";
import { sha256 } from "../../../../lib/base/content.ts";
import { refusal } from "../../../../lib/core/model/refusal.ts";
import { tempDir } from "../../../support/tempdir.ts";

const BAD = { digest: sha256("bad"), refusal: refusal("verdict_bad", "all requests failed") };

Deno.test("if the configured bootstrap was rolled back, the last good one is tried for up to two starts", async () => {
  await using directory = tempDir();
  const bootstrap = directory.write("envoy.yaml", "bad");
  const startSupervisor = () => new RefusedBootstrapsFile(directory.path).loadAtStartup(bootstrap);
  assert.deepEqual(await startSupervisor(), { refused: [] });
  await new RefusedBootstrapsFile(directory.path).save([BAD], "good.yaml");
  const instead = { refused: [BAD], instead: { first: "good.yaml", configured: BAD } };
  assert.deepEqual([await startSupervisor(), await startSupervisor(), await startSupervisor()], [instead, instead, {
    refused: [BAD],
  }]);
  await new RefusedBootstrapsFile(directory.path).save([BAD], "good.yaml");
  assert.deepEqual(await startSupervisor(), instead);
  directory.write("envoy.yaml", "fixed");
  assert.deepEqual(await startSupervisor(), { refused: [BAD] });
});

Deno.test("a corrupt refused.json counts as empty", async () => {
  await using directory = tempDir();
  for (const text of ["", "{", "null", "7", `{"refused":7}`, `{"refused":[7,{"digest":1},null]}`]) {
    directory.write("refused.json", text);
    assert.deepEqual(await new RefusedBootstrapsFile(directory.path).readAll(), [], text);
  }
});
