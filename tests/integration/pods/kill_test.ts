/**
 * Tests SIGKILL of supervisors and Envoys during and after a handoff between pods.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { readSharedMemoryFlags } from "../../support/envoy/base_ids.ts";
import { freePorts } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { pause, until } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { MAX_RECOVERY_MS } from "../faults/support/scenario.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";
import { isReadyMarkerFresh, watchReadiness } from "./support/readiness.ts";
import { assertNoneRefused, buildAdminTraffic, waitForKeptSockets } from "./support/sockets.ts";

const KILL_POINTS = 20;

Deno.test("the old pod keeps its Envoy, admin and streams when a joining pod or its Envoy is killed at 20 moments", async () => {
  await using node = createNodeFixture();
  const [xdsPort] = freePorts(1) as [number];
  // The unresponsive control plane keeps the joining Envoy from becoming LIVE before the kill.
  await using unresponsiveXds = startBlackHole(xdsPort);
  const stuckOnXds = { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } } as const;
  const old = node.startPod("old", { version: "1.39.3", watchdog: "30s" });
  await old.waitForReady();
  const traffic = node.startTraffic();
  await until("the old pod's ready marker is fresh", () => isReadyMarkerFresh(old.marker));
  const readiness = watchReadiness([old], node.listenPort);
  const admin = node.startTraffic(buildAdminTraffic(node.adminPort));
  const held = await node.openStream();
  const envoys = old.findEnvoys();
  let poisoned = 0;
  for (let moment = 0; moment < KILL_POINTS; moment++) {
    const joining = node.startPod(`joining-${moment}`, { bootstrap: stuckOnXds });
    if (moment % 2 === 0) await sleepForFractionOfPodStartup(joining, moment / KILL_POINTS);
    else await killJoiningEnvoy(joining, moment / KILL_POINTS);
    // Make sure that at least one Envoy gets as far as waiting for xDS, even on a busy machine.
    if (moment === KILL_POINTS - 2) await joining.waitForEvent("epoch_progress");
    await joining.kill();
    if (readSharedMemoryFlags(node.baseId) % 2n === 1n) poisoned++;
    assert.equal(old.exitStatus, undefined);
  }
  assert.ok(poisoned > 0, "at least one kill must have left INITIALIZING set");
  assert.ok(unresponsiveXds.connections > 0, "at least one Envoy must have reached its control plane");
  assert.deepEqual([old.findEnvoys(), old.eventsNamed("handoff_began")], [envoys, []]);
  assertNoFailures(await admin.stop());
  await assertStreamCompletes(held);
  // Stop watching readiness now, because only the old pod is watched and it is about to be replaced.
  await readiness.stop();
  const next = node.startPod("next");
  await next.waitForLive(1);
  await next.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(readiness.findGaps(), { noneReady: [], readyButFailing: [] });
  assert.equal(readSharedMemoryFlags(node.baseId), 0n);
  assert.equal(await old.stop(), 0);
});

Deno.test("the new pod restarts its Envoy if that is killed while the old pod drains", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old");
  await old.waitForReady();
  const held = await node.openStream();
  const next = node.startPod("next");
  await next.waitForLive(1);
  const since = next.log.nextEventIndex();
  await waitForKeptSockets(next, node.listenPort);
  const traffic = node.startTraffic();
  Deno.kill((await until("the new pod's Envoy is running", () => next.findEnvoys().get(1)))!, "SIGKILL");
  await next.waitForLive(1, since);
  assertNoneRefused(await traffic.stop());
  // The new pod is not Ready until the drain is over, so the old pod must be.
  await until("the old pod is Ready", async () => (await old.status()).ready, { everyMs: 250 });
  await assertStreamCompletes(held);
  await next.waitForReady(since);
  const gap = await next.waitForEvent("service_gap");
  assert.ok(Number(gap.durationMs) < MAX_RECOVERY_MS, JSON.stringify(gap));
  await old.waitForEvent("epoch_exited");
  assert.deepEqual(old.eventsNamed("epoch_exited").map(({ exitCode }) => exitCode), [0]);
  assert.equal(await old.stop(), 0);
  assert.equal(await next.stop(), 0);
});

Deno.test("the old pod starts a new epoch itself if the new pod is killed during the drain", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old");
  await old.waitForReady();
  const held = await node.openStream();
  const next = node.startPod("next");
  await next.waitForLive(1);
  await old.waitForEvent("successor_attached");
  await until("the old pod's ready marker is fresh", () => isReadyMarkerFresh(old.marker));
  const readiness = watchReadiness([old], node.listenPort);
  const traffic = node.startTraffic();
  await next.kill();
  await old.waitForEvent("successor_vanished", ({ wasLive }) => wasLive === true);
  await old.waitForLive(1);
  assertNoneRefused(await traffic.stop());
  await assertStreamCompletes(held);
  await readiness.stop();
  const gap = await old.waitForEvent("service_gap");
  assert.ok(Number(gap.durationMs) < MAX_RECOVERY_MS, JSON.stringify(gap));
  await until("the old pod is ready again", () => old.eventsNamed("ready_changed").at(-1)?.ready === true);
  // A later pod can still take over.
  assert.equal((await old.waitForEvent("epoch_exited")).exitCode, 0);
  const third = node.startPod("third");
  await third.waitForLive(2);
  await third.waitForReady();
  assert.equal(await old.stop(), 0);
});

Deno.test("killing a joining supervisor outside a container leaves the old Envoy serving", async () => {
  await using node = createNodeFixture();
  const [xdsPort] = freePorts(1) as [number];
  await using unresponsiveXds = startBlackHole(xdsPort);
  const stuckOnXds = { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } } as const;
  const old = node.startPod("old");
  await old.waitForReady();
  const traffic = node.startTraffic();
  const joining = node.startPod("joining", { bootstrap: stuckOnXds, isolated: false });
  await until("the successor has connected to its control plane", () => unresponsiveXds.connections > 0);
  await old.waitForEvent("successor_attached");
  await joining.kill();
  await old.waitForEvent("successor_vanished", ({ wasLive }) => wasLive === false);
  await until("the old pod is serving", async () => (await old.status()).phase === "serving", { everyMs: 250 });
  assert.deepEqual([old.eventsNamed("handoff_began"), (await serverInfo({ port: node.adminPort })).epoch], [[], 0]);
  assertNoFailures(await traffic.stop());
  assert.equal(await old.stop(), 0);
});

for (const signal of ["SIGKILL", "SIGTERM"] as const) {
  Deno.test(`${signal} to the old pod's draining Envoy does not affect the new pod's`, async () => {
    await using node = createNodeFixture({ statsFlushIntervalMs: 100 });
    const old = node.startPod("old");
    await old.waitForReady();
    await node.openStream();
    const next = node.startPod("next");
    await Promise.all([next.waitForLive(1), old.waitForEvent("superseded")]);
    const held = await node.openStream();
    const traffic = node.startTraffic();
    Deno.kill(old.findEnvoys().get(0)!, signal);
    await next.waitForReady();
    // An Envoy that waits for its dead parent cannot hand over its sockets, and aborts later.
    next.signal("SIGHUP");
    await next.waitForLive(2);
    await assertStreamCompletes(held);
    assert.equal((await next.waitForEvent("epoch_exited")).exitCode, 0);
    assertNoFailures(await traffic.stop());
    assert.equal(await old.stop(), 0);
    assert.equal(old.eventsNamed("epoch_spawned").length, 1);
  });
}

Deno.test("SIGTERM to a new pod's Envoy, before or after LIVE, does not terminate the old pod's", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 100 });
  const [xdsPort] = freePorts(1) as [number];
  await using unresponsiveXds = startBlackHole(xdsPort);
  const old = node.startPod("old", { watchdog: "30s" });
  await old.waitForReady();
  const held = await node.openStream();
  const xds = { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } as const;
  const stuck = node.startPod("stuck", { bootstrap: { xds } });
  await until("the successor has connected to its control plane", () => unresponsiveXds.connections > 0);
  Deno.kill(stuck.findEnvoys().get(1)!, "SIGTERM");
  await stuck.waitForEvent("epoch_exited");
  await stuck.kill();
  const next = node.startPod("next");
  const { epoch } = await next.waitForEvent("epoch_live");
  Deno.kill(next.findEnvoys().get(Number(epoch))!, "SIGTERM");
  await next.waitForEvent("epoch_exited");
  await until("an Envoy serves again", () => fetchOnce({ port: node.listenPort }, { path: "/direct" }));
  await assertStreamCompletes(held);
  await old.waitForEvent("predecessor_empty", ({ epoch }) => epoch === 0);
  assert.equal((await old.waitForEvent("epoch_exited", ({ epoch }) => epoch === 0)).exitCode, 0);
});

/** Waits for a `fraction` (0 to 1) of a pod's startup. The pod needs under 1.5 s to reach its control plane. */
async function sleepForFractionOfPodStartup(joining: Pod, fraction: number): Promise<void> {
  if (fraction > 0.4) await joining.waitForEvent("supervisor_started");
  await pause(fraction * 1_000);
}

async function killJoiningEnvoy(joining: Pod, startupFraction: number): Promise<void> {
  await joining.waitForEvent("epoch_spawned");
  await pause(startupFraction * 400);
  const pid = await until("the joining pod's Envoy is running", () => [...joining.findEnvoys().values()][0]);
  const since = joining.log.nextEventIndex();
  Deno.kill(pid, "SIGKILL");
  await joining.waitForEvent("segment_repaired", undefined, 10_000, since).catch(() => {});
}
