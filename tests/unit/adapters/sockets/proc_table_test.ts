import assert from "node:assert/strict";
import { readProcTable } from "../../../../lib/adapters/sockets/socket_tables.ts";
import { tempDir } from "../../../support/tempdir.ts";

Deno.test("unwanted rows of a table are dropped whole, also where they span two reads", async () => {
  await using dir = tempDir();
  const path = dir.write("tcp", "drop this row\nkeep it\n".repeat(20_000));
  assert.equal(await readProcTable(path, /^drop.*\n/gm), "keep it\n".repeat(20_000));
});
