/**
 * Tests deletion of Envoy's shared memory segment while it is in use, as by systemd's RemoveIPC= at logout.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import { segmentPath } from "../support/envoy/base_ids.ts";
import { eventsOf, handoff, scene } from "./scene.ts";
import { isAlive } from "../support/system/procfs.ts";
import { until, within } from "../support/until.ts";
import { unit } from "./orphans/unit.ts";

const SHORT = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

Deno.test("after the shared memory segment is deleted, handoffs are refused until a restart --drained", async () => {
  await using here = scene();
  const epochd = await here.start(SHORT);
  const traffic = here.traffic();
  Deno.removeSync(segmentPath(epochd.baseId));
  epochd.signal("SIGHUP");
  const refused = await epochd.waitForEvent("handoff_failed");
  assert.equal(refused.refusal, "segment_missing");
  assert.match(String(refused.detail), /was removed.*epochd restart --drained makes a new one/);
  assert.deepEqual([(await serverInfo(here.admin)).state, eventsOf(epochd, "epoch_spawned").length], ["LIVE", 1]);
  assert.deepEqual((await traffic.stop()).failures, []);
  const drained = await epochd.command("restart", "--drained", "--wait");
  assert.equal(drained.code, 0, drained.stderr);
  epochd.signal("SIGHUP");
  await handoff(epochd, 3);
  assert.equal((await serverInfo(here.admin)).epoch, 1);
});

Deno.test("if the segment is deleted and epochd is killed, the next epochd exits with 3 and names the orphaned Envoy", async () => {
  await using here = await unit();
  const first = await here.serving();
  const traffic = here.node.traffic();
  await first.kill();
  const [[epoch, pid] = []] = here.envoys();
  assert.equal(epoch, 0);
  Deno.removeSync(segmentPath(here.node.baseId));
  const next = await here.start();
  assert.equal((await within("the second epochd's exit", next.exit)).code, 3);
  assert.match(next.log.tail(), new RegExp(`segment_missing.*Envoy ${pid} without it`));
  assert.deepEqual((await traffic.stop()).failures, []);
  Deno.kill(pid!, "SIGTERM");
  await until("the orphaned Envoy has exited", () => !isAlive(pid!));
  await here.serving();
  assert.deepEqual([...here.envoys().keys()], [0]);
});
