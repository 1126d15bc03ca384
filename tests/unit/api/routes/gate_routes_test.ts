/**
 * Tests the API route with which a user releases a node's fleet lock by hand.
 *
 * @module
 */

import assert from "node:assert/strict";
import { FakeControl, servingStatus } from "../support/fake_control.ts";
import { sendRequest, startTestApi } from "../support/test_server.ts";

const PATH = "/v1/services/edge/gate/release";

function makeControlHoldingLock(onRelease: (control: FakeControl) => void): FakeControl {
  const control = new FakeControl();
  control.services = { edge: { ...servingStatus, gate: { lock: "kept", forMs: 1, why: "it died" } } };
  control.onRelease = () => onRelease(control);
  return control;
}

Deno.test("POST gate/release responds once the gate has released the lock", async () => {
  const control = makeControlHoldingLock((control) => control.emit({ kind: "fleet_lock_released", heldMs: 1 }));
  await using api = await startTestApi({}, control);
  const { status, body } = await sendRequest(api.path, "POST", PATH);
  assert.deepEqual([status, JSON.parse(body)], [200, { service: "edge", outcome: "released" }]);
  assert.equal(control.observers, 0);
});

Deno.test("POST gate/release returns 503 with the reason if the gate is unreachable", async () => {
  const unreachable = {
    kind: "gate_unreachable",
    problem: "connection refused",
    unreachableMs: 0,
    policy: "wait",
  } as const;
  await using api = await startTestApi({}, makeControlHoldingLock((control) => control.emit(unreachable)));
  const { status, body } = await sendRequest(api.path, "POST", PATH);
  assert.equal(status, 503);
  assert.match(JSON.parse(body).detail, /connection refused/);
});

Deno.test("POST gate/release returns 409 if the service has no gate and 404 for an unknown service", async () => {
  await using api = await startTestApi();
  const { status, body } = await sendRequest(api.path, "POST", PATH);
  assert.deepEqual([status, JSON.parse(body).type], [409, "urn:epochd:problem:no_gate"]);
  assert.equal((await sendRequest(api.path, "POST", "/v1/services/other/gate/release")).status, 404);
});
