/** The manual page can be made, on a machine without an Envoy too, and has every command. */
import assert from "node:assert/strict";
import { renderEpochdManPage } from "../../../tools/release/man.ts";

Deno.test("the manual page has the commands and theirs, with their flags", async () => {
  const text = await renderEpochdManPage();
  for (const title of ["USAGE", "EPOCHD RUN", "EPOCHD FLEET STATUS", "EPOCHD COMPLETIONS"]) {
    assert.ok(text.includes(`\n.SH ${title}\n`), title);
  }
  assert.match(text, /\\-\\-drain\\-time <DURATION>/);
});
