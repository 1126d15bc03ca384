import { match, strictEqual } from "node:assert/strict";
import { readBootId } from "../../../../lib/adapters/processes/proc_stat.ts";
import { tempDir } from "../../../support/tempdir.ts";

Deno.test("the boot id is read from /proc, and is undefined without it", async () => {
  await using dir = tempDir();
  match(await readBootId() ?? "", /^[0-9a-f-]{36}$/);
  strictEqual(await readBootId(dir.path), undefined);
});
