/**
 * Tests deletion of Envoy's shared memory segment while it is in use, as by systemd's RemoveIPC= at logout.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import { sharedMemoryPath } from "../support/envoy/base_ids.ts";
import { createFixture, findEvents, waitForHandoff } from "./fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

Deno.test("after the shared memory segment is deleted, handoffs are refused until a restart --cold", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const traffic = fixture.startTraffic();
  Deno.removeSync(sharedMemoryPath(epochd.baseId));
  epochd.signal("SIGHUP");
  const refused = await epochd.waitForEvent("handoff_failed");
  assert.equal(refused.refusal, "segment_missing");
  assert.match(String(refused.detail), /was removed.*run `epochd restart --cold`/);
  assert.deepEqual([(await serverInfo(fixture.admin)).state, findEvents(epochd, "epoch_spawned").length], ["LIVE", 1]);
  assert.deepEqual((await traffic.stop()).failures, []);
  const cold = await epochd.command("restart", "--cold", "--wait");
  assert.equal(cold.code, 0, cold.stderr);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 3);
  assert.equal((await serverInfo(fixture.admin)).epoch, 1);
});
