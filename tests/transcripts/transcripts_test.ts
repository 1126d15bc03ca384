/**
 * Golden tests that replay recorded runs of the core. `UPDATE=1` rewrites the recordings; review the diff before
 * committing.
 *
 * @module
 */

import assert from "node:assert/strict";
import { replayTranscript } from "./player.ts";

const folder = new URL(".", import.meta.url);
const update = Deno.env.get("UPDATE") === "1";

for (const { name } of [...Deno.readDirSync(folder)].sort((a, b) => a.name.localeCompare(b.name))) {
  if (!name.endsWith(".txt")) continue;
  Deno.test(`transcript ${name.replace(".txt", "").replaceAll("_", " ")} matches its recording`, () => {
    const path = new URL(name, folder);
    const recorded = Deno.readTextFileSync(path);
    const played = replayTranscript(recorded);
    if (update) Deno.writeTextFileSync(path, played);
    else assert.equal(played, recorded);
  });
}
