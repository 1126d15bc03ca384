import assert from "node:assert/strict";
import { within } from "../support/until.ts";
import { eventsOf, scene } from "./scene.ts";

Deno.test("an unusable API socket path fails the start with exit code 2 unless --api-optional is set", async () => {
  await using here = scene();
  const taken = ["--api-socket", here.directory.write("precious", "data")];
  const refused = here.start({ extraArguments: taken });
  assert.equal((await within("epochd's exit", refused.exit)).code, 2);
  const [told] = eventsOf(refused, "start_refused");
  assert.match(
    String(told?.problem),
    /^API socket .*precious: .* is no link of epochd: .*; --api-optional starts without the API$/,
  );
  assert.deepEqual(eventsOf(refused, "epoch_spawned"), []);
  const serves = here.start({ extraArguments: [...taken, "--api-optional"] });
  await serves.waitForEvent("ready_changed", ({ ready }) => ready === true);
  await serves.waitForEvent("api_failed");
  assert.equal(Deno.readTextFileSync(here.directory.at("precious")), "data");
});
