import assert from "node:assert/strict";
import { within } from "../support/until.ts";
import { createFakeEnvoyFixture, findEvents } from "./fixture.ts";

Deno.test("an unusable API socket path fails the start with exit code 2 unless --api-optional is set", async () => {
  await using fixture = createFakeEnvoyFixture();
  const taken = ["--api-socket", fixture.directory.write("precious", "data")];
  const refused = fixture.start({ extraArguments: taken });
  assert.equal((await within("epochd's exit", refused.exit)).code, 2);
  const [refusal] = findEvents(refused, "start_refused");
  assert.match(
    String(refusal?.problem),
    /^API socket .*precious: .* is not a symlink created by epochd: .*; --api-optional starts without the API$/,
  );
  assert.deepEqual(findEvents(refused, "epoch_spawned"), []);
  const serves = fixture.start({ extraArguments: [...taken, "--api-optional"] });
  await serves.waitForEvent("ready_changed", ({ ready }) => ready === true);
  await serves.waitForEvent("api_failed");
  assert.equal(Deno.readTextFileSync(fixture.directory.at("precious")), "data");
});
