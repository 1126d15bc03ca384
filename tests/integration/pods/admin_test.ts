/**
 * Tests handoffs between supervisors whose bootstraps have no fixed or no unrestricted admin.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { BootstrapOptions } from "../../support/envoy/bootstrap.ts";
import { assertNoFailures } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";

const NO_ADMIN = { adminPort: undefined };
const ANY_PORT = { adminPort: 0 };
const RESTRICTED: Partial<BootstrapOptions> = { change: (it) => it.admin.allow_paths = [{ exact: "/nothing" }] };

Deno.test("pods identify each other's Envoy by its admin, whether that is added, on port 0 or restricted", async () => {
  await using node = createNodeFixture();
  let previous = node.startPod("first", { bootstrap: NO_ADMIN, watchdog: "30s" });
  await previous.waitForReady();
  const traffic = node.startTraffic();
  for (const [epoch, bootstrap] of [NO_ADMIN, ANY_PORT, RESTRICTED, RESTRICTED, ANY_PORT].entries()) {
    const pod = node.startPod(`pod-${epoch}`, { bootstrap, watchdog: "30s" });
    await pod.waitForReady();
    assert.deepEqual(pod.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[epoch, "admin"]]);
    assert.equal(await previous.stop(), 0);
    assert.deepEqual(previous.eventsNamed("epoch_hung"), []);
    previous = pod;
  }
  assertNoFailures(await traffic.stop());
});

Deno.test("a slot takes over from the other one with a .pb_text bootstrap that has no admin", async () => {
  await using node = createNodeFixture();
  const bootstrapPath = node.directory.write("envoy.pb_text", 'node { id: "a" }');
  const a = node.startPod("a", { bootstrapPath, flags: ["--slot", "a"] });
  await a.waitForLive(0);
  const b = node.startPod("b", { bootstrapPath, flags: ["--slot", "b"] });
  await b.waitForEvent("standby_checked", ({ refusal }) => refusal === undefined);
  const { code, stdout } = await b.command("takeover", "--wait");
  assert.equal(code, 0, stdout);
  await a.waitForEvent("standby_began");
});
