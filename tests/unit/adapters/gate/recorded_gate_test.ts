/**
 * Tests gate.json, which tells a node's next supervisor whether it may hold a fleet lock and which bootstrap to start
 * with.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { GateResponse } from "../../../../lib/core/model/gate.ts";
import { type GateBackend, RecordedGate } from "../../../../lib/adapters/gate/recorded_gate.ts";
import { Snapshots } from "../../../../lib/adapters/envoy/snapshots.ts";
import { sha256 } from "../../../../lib/base/content.ts";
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
  const readRecordedLock = async () => (await new RecordedGate(directory.path, backend).loadAtStartup()).record.lock;
  const gate = new RecordedGate(directory.path, backend);
  assert.deepEqual((await gate.loadAtStartup()).record, { lock: undefined });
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

Deno.test("the last approved bootstrap is tried for two starts, and then the configured one", async () => {
  await using directory = tempDir();
  const startSupervisor = () => new RecordedGate(directory.path, new FakeGateBackend()).loadAtStartup();
  const readApprovedBootstrap = async () => (await startSupervisor()).record.approved;
  const gate = new RecordedGate(directory.path, new FakeGateBackend());
  await gate.recordApproved("b0.yaml");
  assert.equal(await readApprovedBootstrap(), "b0.yaml");
  // An approved bootstrap is tried for only two supervisor starts. Recording it again, as when it goes LIVE, resets
  // that count.
  await gate.recordApproved("b0.yaml");
  assert.deepEqual([await readApprovedBootstrap(), await readApprovedBootstrap()], ["b0.yaml", "b0.yaml"]);
  assert.deepEqual(await startSupervisor(), {
    record: { lock: undefined },
    first: { from: "configured", givenUp: "b0.yaml" },
  });
  assert.equal(await readApprovedBootstrap(), "b0.yaml");
  const slot = await new RecordedGate(directory.path, new FakeGateBackend()).loadAtStartup(true);
  assert.deepEqual(slot, { record: { lock: undefined } });
});

Deno.test("a node without gate.json starts with the fleet's last bootstrap, or reports why it cannot", async () => {
  await using directory = tempDir();
  const copy = directory.at("fleet/envoy.yaml");
  const startSupervisor = (isSlot: boolean) => {
    const snapshots = new Snapshots(directory.path);
    return new RecordedGate(directory.path, new FakeGateBackend(), () => snapshots.saveFromFile(copy)).loadAtStartup(
      isSlot,
    );
  };
  const without = await startSupervisor(false);
  assert.equal(without.first?.from, "configured");
  assert.match(String(without.problem), /^read .*envoy\.yaml: no such file/i);
  Deno.mkdirSync(directory.at("fleet"));
  Deno.writeTextFileSync(copy, "{}");
  const name = `${sha256("{}")}.yaml`;
  for (const isSlot of [false, true]) {
    const { record, first } = await startSupervisor(isSlot);
    assert.deepEqual([record.approved, first?.from], [name, "fleet"]);
  }
  assert.equal(Deno.readTextFileSync(directory.at(`bootstrap/${name}`)), "{}");
});

Deno.test("a corrupt gate.json counts as empty", async () => {
  await using directory = tempDir();
  for (const text of ["", "{", "null", "7", `{"lock":7,"approved":[]}`]) {
    Deno.writeTextFileSync(directory.at("gate.json"), text);
    const { record } = await new RecordedGate(directory.path, new FakeGateBackend()).loadAtStartup();
    assert.deepEqual(record, { lock: undefined }, text);
  }
});
