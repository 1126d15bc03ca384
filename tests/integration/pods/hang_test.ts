/**
 * Tests an old pod whose Envoy or supervisor hangs after another pod has taken over. For a single supervisor, see
 * faults/scenarios/hang.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freezeMainThread } from "../../support/system/deadlock.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { createNodeFixture, type NodeFixture } from "./support/node_fixture.ts";
import type { PodOptions } from "./support/pod.ts";

/** A successor requests its predecessor's statistics at each flush, and must not hang with it. */
const FAST_FLUSH = { statsFlushIntervalMs: 500 };

/** Starts two pods, and returns when the first one drains a stream. */
async function startTwoPods(node: NodeFixture, oldOptions: Partial<PodOptions>, nextOptions: Partial<PodOptions>) {
  const old = node.startPod("p0", { watchdog: "30s", ...oldOptions });
  await old.waitForLive(0);
  await node.openStream();
  const pid = old.findEnvoys().get(0)!;
  const next = node.startPod("p1", { watchdog: "30s", ...nextOptions });
  await Promise.all([next.waitForLive(1), old.waitForEvent("superseded")]);
  return { old, next, pid, traffic: node.startTraffic() };
}

Deno.test("the old pod terminates its paused Envoy at parent_shutdown_time", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const { old, next, pid, traffic } = await startTwoPods(node, { parentShutdownTime: "8s" }, {});
  Deno.kill(pid, "SIGSTOP");
  assert.equal((await old.waitForEvent("drain_cut")).why, "deadline");
  await next.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(next.eventsNamed("epoch_hung", "serving_epoch_died"), []);
});

Deno.test("the new pod changes its epoch while the old pod's Envoy hangs, and `terminate` kills that Envoy", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const { old, next, pid, traffic } = await startTwoPods(node, {}, {});
  await using _ = await freezeMainThread(pid);
  next.signal("SIGHUP");
  await next.waitForLive(2);
  const result = await next.command("terminate", "0");
  assert.equal(result.code, 0, result.stderr);
  assert.equal((await old.waitForEvent("epoch_exited")).exitSignal, "SIGKILL");
  await next.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(next.eventsNamed("epoch_hung", "serving_epoch_died"), []);
});

Deno.test("the new pod enforces parent_shutdown_time if the old pod's supervisor is paused", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const { old, next, pid, traffic } = await startTwoPods(node, {}, { parentShutdownTime: "3s" });
  old.signal("SIGSTOP");
  const { epoch, why } = await next.waitForEvent("drain_cut");
  assert.deepEqual([epoch, why], [0, "deadline"]);
  await until("the old pod's Envoy has exited", () => !isAlive(pid));
  await next.waitForReady();
  old.signal("SIGCONT");
  assert.equal(await old.stop(), 0);
  assertNoFailures(await traffic.stop());
  assert.equal(old.eventsNamed("epoch_spawned").length, 1);
});
