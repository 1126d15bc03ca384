/**
 * Tests the FleetLock client.
 *
 * A denied lock must be distinguished from an unreachable server, because a handoff may be configured to proceed if the
 * gate is unreachable.
 *
 * @module
 */

import assert from "node:assert/strict";
import { FleetLock } from "../../../../lib/adapters/gate/fleet_lock.ts";
import { FleetLockServer } from "../../../support/peers/fleet_lock.ts";
import { freePort } from "../../../support/ports.ts";

Deno.test("a fleet lock can be acquired again by its holder, and by another node after its release", async () => {
  await using server = new FleetLockServer(1);
  const [one, other] = ["a", "b"].map((id) => new FleetLock({ url: server.url, group: "edge", id }));
  assert.deepEqual([await one!.requestApproval(), await one!.requestApproval()], [{ kind: "open" }, { kind: "open" }]);
  const reason = `${server.url}v1/pre-reboot returned status 500: all 1 semaphore slots currently locked`;
  assert.deepEqual(await other!.requestApproval(), { kind: "closed", why: reason });
  assert.equal(await one!.releaseLock(), undefined);
  assert.deepEqual(await other!.requestApproval(), { kind: "open" });
  assert.deepEqual(server.requests[0], { operation: "pre-reboot", id: "a", group: "edge" });
});

for (const trouble of ["no_server", "no_etcd"] as const) {
  Deno.test(`a FleetLock failure (${trouble}) counts as unreachable, not as a denied lock`, async () => {
    await using server = new FleetLockServer(1);
    server.fault = trouble;
    assert.equal((await new FleetLock({ url: server.url, group: "edge", id: "a" }).requestApproval()).kind, "away");
  });
}

Deno.test("a refused FleetLock connection counts as unreachable and names the URL", async () => {
  const url = `http://127.0.0.1:${freePort()}`;
  const result = await new FleetLock({ url, group: "edge", id: "a" }).requestApproval();
  assert.ok(result.kind === "away" && result.problem.includes(`${url}/v1/pre-reboot`), JSON.stringify(result));
});

Deno.test("a FleetLock request that times out counts as unreachable", async () => {
  const listener = Deno.listen({ port: 0, hostname: "127.0.0.1" });
  try {
    const url = `http://127.0.0.1:${(listener.addr as Deno.NetAddr).port}`;
    const result = await new FleetLock({ url, group: "edge", id: "a", timeoutMs: 100 }).requestApproval();
    assert.deepEqual(result, { kind: "away", problem: `POST ${url}/v1/pre-reboot: no response within 100 ms` });
  } finally {
    listener.close();
  }
});

Deno.test("the message is extracted from a JSON error response, as sent by Poseidon's fleetlock", async () => {
  await using server = Deno.serve(
    { port: 0, hostname: "127.0.0.1", onListen: () => {} },
    () => Response.json({ kind: "locked", value: "reboot lease unavailable" }, { status: 423 }),
  );
  const url = `http://127.0.0.1:${server.addr.port}`;
  const result = await new FleetLock({ url, group: "edge", id: "a" }).requestApproval();
  assert.deepEqual(result, {
    kind: "closed",
    why: `${url}/v1/pre-reboot returned status 423: reboot lease unavailable`,
  });
});
