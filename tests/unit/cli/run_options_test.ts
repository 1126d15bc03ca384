import assert from "node:assert/strict";
import { Command } from "commander";
import { addRunOptions, getFlagValues } from "../../../lib/cli/run_options.ts";

Deno.test("only the run flags that the user passed have a value, including --no-* flags", () => {
  assert.deepEqual(parseRunFlags(), {});
  assert.deepEqual(parseRunFlags("--no-watch-epochd-yaml"), { "watch-epochd-yaml": false });
  assert.deepEqual(parseRunFlags("--drain-time", "5s", "--watch-binary"), { "drain-time": "5s", "watch-binary": true });
});

function parseRunFlags(...args: string[]) {
  const command = new Command();
  addRunOptions(command);
  return getFlagValues(command.parse(args, { from: "user" }));
}
