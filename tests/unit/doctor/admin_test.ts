import assert from "node:assert/strict";
import { checkAdmin } from "../../../lib/doctor/admin.ts";
import { createFakeMachine } from "./fake_machine.ts";

Deno.test("doctor reports whether the admin address leads to the serving epoch", async () => {
  await using machine = createFakeMachine();
  const serving = machine.running().serving!;
  const cases = [
    [4, /127\.0\.0\.1:9901 leads to it/],
    ["blocked", /responds, but blocks \/server_info/],
    [3, /leads to epoch 3, but epoch 4 is serving/],
    [undefined, /responds on its private admin socket, but not on 127\.0\.0\.1:9901/],
  ] as const;
  for (const [epochAtAdmin, expected] of cases) {
    assert.match(checkAdmin(machine.running({ serving: { ...serving, epochAtAdmin } })).found, expected);
  }
});
