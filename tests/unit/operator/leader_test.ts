/**
 * Tests the operator's leader election against an in-memory Kubernetes Lease and a fake clock.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { V1Lease } from "@kubernetes/client-node";
import { LeaderElection, LEASE_SECONDS, type Leases } from "../../../lib/operator/leader.ts";

class InMemoryLeases implements Leases {
  #lease: V1Lease | undefined;
  #version = 0;
  readLease = () =>
    this.#lease === undefined ? this.#rejectWithHttpStatus(404) : Promise.resolve(structuredClone(this.#lease));
  createLease = (body: V1Lease) => this.#lease === undefined ? this.#storeLease(body) : this.#rejectWithHttpStatus(409);
  replaceLease = (body: V1Lease) =>
    body.metadata?.resourceVersion === `${this.#version}` ? this.#storeLease(body) : this.#rejectWithHttpStatus(409);
  #storeLease(body: V1Lease): Promise<V1Lease> {
    this.#lease = { ...body, metadata: { ...body.metadata, resourceVersion: `${++this.#version}` } };
    return Promise.resolve(structuredClone(this.#lease));
  }
  #rejectWithHttpStatus(code: number): Promise<never> {
    return Promise.reject(Object.assign(new Error("refused"), { code }));
  }
}

Deno.test("a standby operator becomes leader when the Lease expires, or immediately when it is released", async () => {
  const leases = new InMemoryLeases();
  let nowMs = 0;
  const [one, two] = ["one", "two"].map((name) => new LeaderElection(leases, "lease", name, () => nowMs)) as [
    LeaderElection,
    LeaderElection,
  ];
  const campaignBoth = async () => {
    await Promise.all([one.acquireOrRenew(), two.acquireOrRenew()]);
    return [one.isLeader, two.isLeader];
  };
  assert.deepEqual(await campaignBoth(), [true, false]);
  nowMs += LEASE_SECONDS * 900;
  assert.equal(one.isLeader, false, "a leader that has not renewed the Lease must stop before another can take over");
  assert.deepEqual(await campaignBoth(), [true, false]);
  for (let second = 0; second < LEASE_SECONDS; second++) {
    nowMs += 1_000;
    await two.acquireOrRenew();
    assert.ok(!(one.isLeader && two.isLeader));
  }
  // The second operator saw the last renewal one second late, so by its clock the Lease expires later.
  nowMs += 2_000;
  await two.acquireOrRenew();
  assert.deepEqual([one.isLeader, two.isLeader], [false, true]);
  await two.release();
  assert.deepEqual(await campaignBoth(), [true, false]);
});

Deno.test("a slow read of the Lease does not make two operators lead", async () => {
  const leases = new InMemoryLeases();
  let nowMs = 0;
  const one = new LeaderElection(leases, "lease", "one", () => nowMs);
  const readLease = async () => {
    if (nowMs === 0) {
      nowMs = 9_000;
      await one.acquireOrRenew();
    }
    return await leases.readLease();
  };
  const two = new LeaderElection({ ...leases, readLease }, "lease", "two", () => nowMs);
  for (; !two.isLeader; nowMs += 1_000) {
    await two.acquireOrRenew();
    assert.ok(!(one.isLeader && two.isLeader), `both lead at ${nowMs} ms`);
  }
});
