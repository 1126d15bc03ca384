/**
 * Tests a predecessor that hangs after another pod has taken over. For a single supervisor, see
 * faults/scenarios/hang.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readListenerPresence } from "../../../lib/adapters/sockets/listening_sockets.ts";
import { ensureStandInExecutableBuilt } from "../../../tools/native/stand_in.ts";
import { freezeMainThread } from "../../support/system/deadlock.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import type { PodOptions } from "./support/pod.ts";

await ensureStandInExecutableBuilt();

/** Disables stats flushes. A LIVE successor queries its parent on each flush, and would hang with it. */
const NO_FLUSH = { statsFlushIntervalMs: 240_000 };

/** Starts two pods and waits until only the second one accepts connections. */
async function startTwoPodsAndHandOff(
  node: ReturnType<typeof createNodeFixture>,
  given: Pick<PodOptions, "parentShutdownTime" | "watchdog">,
) {
  const options = { drainTime: "1s", ...given };
  const old = node.startPod("p0", options);
  await old.waitForLive(0);
  const pid = old.findEnvoys().get(0)!;
  const next = node.startPod("p1", options);
  await Promise.all([next.waitForLive(1), old.waitForEvent("successor_attached")]);
  await until("the old Envoy has closed its listeners", async () => {
    return (await readListenerPresence(pid, { kind: "tcp", host: "127.0.0.1", port: node.adminPort }))?.traffic ===
      false;
  });
  return { old, next, pid, traffic: node.startTraffic() };
}

Deno.test("the old pod's supervisor resumes its Envoy if that is paused while draining", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 500 });
  const { old, next, pid, traffic } = await startTwoPodsAndHandOff(node, { parentShutdownTime: "8s" });
  Deno.kill(pid, "SIGSTOP");
  await old.waitForEvent("superseded");
  await next.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(node.pods.flatMap((pod) => pod.eventsNamed("predecessor_overdue", "serving_epoch_died")), []);
});

Deno.test("the old pod's supervisor kills its Envoy if that ignores the successor's Terminate request", async () => {
  await using node = createNodeFixture(NO_FLUSH);
  const { old, next, pid, traffic } = await startTwoPodsAndHandOff(node, { parentShutdownTime: "8s", watchdog: "30s" });
  await using _ = await freezeMainThread(pid);
  await old.waitForEvent("predecessor_overdue", undefined, 90_000);
  await old.waitForEvent("superseded");
  next.signal("SIGHUP");
  await next.waitForLive(2);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(next.eventsNamed("serving_epoch_died"), []);
});

Deno.test("the old pod's supervisor kills its Envoy if that ignores the SIGTERM from drain --finish", async () => {
  await using node = createNodeFixture(NO_FLUSH);
  const { old, next, pid, traffic } = await startTwoPodsAndHandOff(node, {
    parentShutdownTime: "900s",
    watchdog: "30s",
  });
  await using _ = await freezeMainThread(pid);
  const result = await next.command("drain", "--finish");
  assert.equal(result.code, 0, result.stderr);
  await old.waitForEvent("predecessor_overdue");
  await next.waitForReady();
  next.signal("SIGHUP");
  await next.waitForLive(2);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(next.eventsNamed("serving_epoch_died", "stand_in_failed"), []);
});
