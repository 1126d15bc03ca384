// Owns: which values the flags of `epochd run` have. Must not: check the values themselves.

import assert from "node:assert/strict";
import { Command } from "commander";
import { addRunOptions, getFlagValues } from "../../../lib/cli/run_options.ts";

Deno.test("flagValues + only flags that the user gave have a value, switches that turn something off too", () => {
  assert.deepEqual(given(), {});
  assert.deepEqual(given("--no-watch-epochd-yaml"), { "watch-epochd-yaml": false });
  assert.deepEqual(given("--drain-time", "5s", "--watch-binary"), { "drain-time": "5s", "watch-binary": true });
});

function given(...args: string[]) {
  const command = new Command();
  addRunOptions(command);
  return getFlagValues(command.parse(args, { from: "user" }));
}
