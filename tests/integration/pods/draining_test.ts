/**
 * Tests several draining epochs that belong to different pods or slots. Each pod has its own PID namespace.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { HeldStream } from "../../support/traffic/held_stream.ts";
import { until } from "../../support/until.ts";
import { assertExitedCleanly, assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";
import { isReadyMarkerFresh, watchReadiness } from "./support/readiness.ts";
import { ENVOY_INFO_LOG } from "../../support/epochd.ts";

const FAST_FLUSH = { statsFlushIntervalMs: 500 };
const LIGHT = { requestsPerSecond: 100 };
const NO_LIMIT = ["--max-draining-epochs", "10"];

async function restartInPlace(pod: Pod, epoch: number): Promise<void> {
  pod.signal("SIGHUP");
  await pod.waitForLive(epoch);
}

/** Returns the events which show that a change had to wait or that an epoch was terminated before it was empty. */
function findWaitsAndCuts(pods: readonly Pod[]) {
  return pods.flatMap((pod) => pod.eventsNamed("predecessor_search_began", "drain_cut", "serving_epoch_died"));
}

Deno.test("a new pod joins and changes in place while the old pod drains several epochs, and one is always Ready", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const options = { watchdog: "30s", flags: NO_LIMIT };
  const old = node.startPod("old", { version: "1.38.3", ...options });
  await until("the old pod's ready marker is fresh", () => isReadyMarkerFresh(old.marker));
  const traffic = node.startTraffic(LIGHT);
  const readiness = watchReadiness(node.pods, node.listenPort);
  const streams = [await node.openStream()];
  for (const epoch of [1, 2]) {
    await restartInPlace(old, epoch);
    await old.waitForDrainingStreams(epoch === 1 ? [0] : [1, 0]);
    streams.push(await node.openStream());
  }
  const next = node.startPod("next", options);
  await next.waitForDrainingStreams([2, 1, 0]);
  const ofNewPod = await node.openStream();
  await restartInPlace(next, 4);
  await next.waitForDrainingStreams([3, 2, 1, 0]);
  for (const epoch of [2, 0, 1]) {
    // Kubernetes deletes the old pod as soon as the new one is Ready.
    assert.deepEqual([isReadyMarkerFresh(old.marker), isReadyMarkerFresh(next.marker)], [true, false]);
    await assertStreamCompletes(streams[epoch]!);
    await next.waitForEvent("peer_ended", (event) => event.epoch === epoch);
  }
  await until("only the new pod is Ready", () => isReadyMarkerFresh(next.marker) && !isReadyMarkerFresh(old.marker));
  assert.equal(await old.stop(), 0);
  await assertStreamCompletes(ofNewPod);
  await next.waitForEvent("handoff_done");
  await readiness.stop();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(readiness.findGaps(), { noneReady: [], readyButFailing: [] });
  assert.deepEqual(findWaitsAndCuts(node.pods), []);
  assertExitedCleanly(old, [0, 1, 2]);
  assertExitedCleanly(next, [3]);
});

Deno.test("max_draining_epochs, SIGUSR1 and `terminate` reach the epochs of another pod", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const old = node.startPod("old", { watchdog: "30s", flags: ENVOY_INFO_LOG });
  await old.waitForLive(0);
  const streams = [await node.openStream()];
  for (const epoch of [1, 2]) {
    await restartInPlace(old, epoch);
    await old.waitForDrainingStreams(epoch === 1 ? [0] : [1, 0]);
    streams.push(await node.openStream());
  }
  const next = node.startPod("next", { watchdog: "30s", flags: ["--max-draining-epochs", "2", ...ENVOY_INFO_LOG] });
  await next.waitForDrainingStreams([2, 1]);
  assert.equal((await streams[0]!.outcome).kind, "broken");
  const traffic = node.startTraffic(LIGHT);

  next.signal("SIGUSR1");
  const countReopened = (pod: Pod) => pod.log.envoyLines.filter((line) => line.includes("caught SIGUSR1")).length;
  await until("every epoch has reopened its logs", () => countReopened(old) === 2 && countReopened(next) === 1);

  for (const [pod, epoch] of [[next, 2], [old, 1]] as const) {
    const { code, stderr } = await pod.command("terminate", String(epoch));
    assert.equal(code, 0, stderr);
    assert.equal((await streams[epoch]!.outcome).kind, "broken");
  }
  await next.waitForReady();
  assert.equal(await old.stop(), 0);
  assertNoFailures(await traffic.stop());
  const listCuts = (pod: Pod) => pod.eventsNamed("drain_cut").map(({ epoch, why }) => [epoch, why]);
  assert.deepEqual([listCuts(next), listCuts(old)], [[[0, "limit"], [2, "request"]], [[1, "request"]]]);
  assertExitedCleanly(old, [0, 1, 2]);
});

Deno.test("an old pod keeps draining if it was paused while its serving epoch was succeeded and terminated", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const old = node.startPod("old", { watchdog: "60s" });
  await old.waitForLive(0);
  const held = await node.openStream();
  await restartInPlace(old, 1);
  await old.waitForDrainingStreams([0]);
  old.signal("SIGSTOP");
  const next = node.startPod("next");
  await next.waitForLive(2);
  const { code, stderr } = await next.command("terminate", "1");
  assert.equal(code, 0, stderr);
  await next.waitForEvent("peer_ended");
  old.signal("SIGCONT");
  await old.waitForEvent("superseded");
  await assertStreamCompletes(held);
  await next.waitForReady();
  assert.deepEqual(old.eventsNamed("stop_requested", "serving_epoch_died", "drain_cut"), []);
});

Deno.test("slots change there and straight back while older epochs drain, and every stream completes", async () => {
  await using node = createNodeFixture(FAST_FLUSH);
  const bootstrapPath = node.writeBootstrap("envoy");
  const startSlot = (name: string, version: "1.39.3" | "1.40.2") =>
    node.startPod(name, { version, bootstrapPath, watchdog: "30s", flags: ["--slot", name, ...NO_LIMIT] });
  const a = startSlot("a", "1.39.3");
  await until("slot a's ready marker is fresh", () => isReadyMarkerFresh(a.marker));
  const b = startSlot("b", "1.40.2");
  await b.waitForEvent("standby_checked");
  const traffic = node.startTraffic(LIGHT);
  const readiness = watchReadiness(node.pods, node.listenPort);
  const streams: HeldStream[] = [];
  for (const [slot, command] of [[a, "restart"], [b, "takeover"], [a, "takeover"], [b, "takeover"]] as const) {
    streams.push(await node.openStream());
    const { code, stderr } = await slot.command(command, "--wait=live");
    assert.equal(code, 0, stderr);
    await slot.waitForLive(streams.length);
  }
  await b.waitForDrainingStreams([3, 2, 1, 0]);
  for (const stream of streams) await assertStreamCompletes(stream);
  await until("only the serving epoch is left", () => a.findEnvoys().size === 0 && b.findEnvoys().size === 1);
  await b.waitForDrainingStreams([]);
  await readiness.stop();
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.epochs, [0, 1, 2, 3, 4]);
  assert.deepEqual(readiness.findGaps(), { noneReady: [], readyButFailing: [] });
  assert.deepEqual(findWaitsAndCuts(node.pods), []);
  assert.equal(await a.stop(), 0);
  assertExitedCleanly(a, [0, 1, 3]);
  assertExitedCleanly(b, [2]);
});
