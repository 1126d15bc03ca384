/**
 * Tests that the man page can be generated, even on a machine without Envoy.
 *
 * @module
 */
import assert from "node:assert/strict";
import { renderEpochdManPage } from "../../../tools/release/man.ts";

Deno.test("the man page covers commands, subcommands and their flags", async () => {
  const text = await renderEpochdManPage();
  for (const title of ["USAGE", "EPOCHD RUN", "EPOCHD FLEET STATUS", "EPOCHD COMPLETIONS"]) {
    assert.ok(text.includes(`\n.SH ${title}\n`), title);
  }
  assert.match(text, /\\-\\-drain\\-time <DURATION>/);
});
