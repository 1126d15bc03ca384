/** Tests gate.json, which tells a node's next supervisor whether it may hold a fleet lock. @module */

import assert from "node:assert/strict";
import type { GateResponse } from "../../../../lib/core/model/gate.ts";
import { type GateBackend, RecordedGate } from "../../../../lib/adapters/gate/recorded_gate.ts";
import { tempDir } from "../../../support/tempdir.ts";

class FakeGateBackend implements GateBackend {
  readonly usesLock = true;
  result: GateResponse = { kind: "open" };
  releaseCount = 0;

  requestApproval(): Promise<GateResponse> {
    return Promise.resolve(this.result);
  }

  releaseLock(): Promise<string | undefined> {
    this.releaseCount++;
    return Promise.resolve(undefined);
  }
}

Deno.test("a fleet lock that may be held stays recorded until it is released", async () => {
  await using directory = tempDir();
  const backend = new FakeGateBackend();
  const readRecordedLock = async () => (await new RecordedGate(directory.path, backend).loadAtStartup()).lock;
  const gate = new RecordedGate(directory.path, backend);
  assert.equal((await gate.loadAtStartup()).lock, undefined);
  backend.result = { kind: "closed", why: "taken" };
  await gate.requestApproval(undefined);
  assert.equal(await readRecordedLock(), undefined);
  backend.result = { kind: "away", problem: "no answer" };
  await gate.requestApproval(undefined);
  assert.deepEqual(await readRecordedLock(), {});
  backend.result = { kind: "closed", why: "429" };
  await gate.requestApproval(undefined);
  assert.deepEqual(await readRecordedLock(), {}, "the request that got no response may have acquired the lock");
  backend.result = { kind: "open" };
  await gate.requestApproval(undefined);
  await gate.recordFailure("it died");
  assert.deepEqual(await readRecordedLock(), { keptFor: "it died" });
  await gate.releaseLockAtShutdown();
  assert.equal(backend.releaseCount, 0);
  await gate.releaseLock();
  assert.equal(await readRecordedLock(), undefined);
});

Deno.test("a clean shutdown releases a fleet lock that was just requested", async () => {
  await using directory = tempDir();
  const backend = new FakeGateBackend();
  const gate = new RecordedGate(directory.path, backend);
  void gate.requestApproval(undefined);
  await gate.releaseLockAtShutdown();
  assert.equal(backend.releaseCount, 1);
  await gate.releaseLockAtShutdown();
  assert.equal(backend.releaseCount, 1);
});

Deno.test("the fleet lock is not requested if gate.json cannot be written", async () => {
  await using directory = tempDir();
  const result = await new RecordedGate(directory.at("gone"), new FakeGateBackend()).requestApproval(undefined);
  assert.ok(result.kind === "away" && result.problem.startsWith("write "), JSON.stringify(result));
});

Deno.test("a corrupt gate.json counts as empty", async () => {
  await using directory = tempDir();
  for (const text of ["", "{", "null", "7", `{"lock":7}`]) {
    Deno.writeTextFileSync(directory.at("gate.json"), text);
    const { lock } = await new RecordedGate(directory.path, new FakeGateBackend()).loadAtStartup();
    assert.equal(lock, undefined, text);
  }
});
