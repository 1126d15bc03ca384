/**
 * Tests rolling updates between pods with a real Envoy under traffic.
 *
 * @module
 */

import assert from "node:assert/strict";
import { fetchStats, serverInfo } from "../../support/envoy/admin.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import { isReadyMarkerFresh, watchReadiness } from "./support/readiness.ts";
import { assertNoneRefused, buildAdminTraffic } from "./support/sockets.ts";

const ROLLS = 3;
const REQUESTS = 200;
const SHUTDOWN = { gracePeriod: "120s", watchdog: "30s" };

Deno.test("three pod rolls between Envoy 1.39.3 and 1.40.2 keep requests, streams, admin, readiness and gauges intact", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 200 });
  const first = node.startPod("p0", { version: "1.39.3", ...SHUTDOWN });
  await until("the first pod's ready marker is fresh", () => isReadyMarkerFresh(first.marker));
  const traffic = node.startTraffic();
  const admin = node.startTraffic(buildAdminTraffic(node.adminPort));
  const readiness = watchReadiness(node.pods, node.listenPort);
  let old = first;
  for (let roll = 1; roll <= ROLLS; roll++) {
    const before = traffic.snapshot().requests;
    const next = node.startPod(`p${roll}`, { version: roll % 2 === 1 ? "1.40.2" : "1.39.3", ...SHUTDOWN });
    const held = traffic.hold();
    await held.opened;
    await next.waitForLive(roll);
    await assertStreamCompletes(held);
    await until("the new pod's ready marker is fresh", () => isReadyMarkerFresh(next.marker));
    // Like a DaemonSet with maxSurge, stop the old pod once the new one is ready.
    assert.equal(await old.stop(), 0);
    assert.deepEqual(old.eventsNamed("drain_cut", "epoch_ending"), [], "the old Envoy must exit because it is empty");
    const { epoch, state, concurrency } = await serverInfo({ port: node.adminPort });
    assert.deepEqual({ epoch, state, concurrency }, { epoch: roll, state: "LIVE", concurrency: 1 });
    const seen = await fetchStats(
      { port: node.adminPort },
      "^(server|listener_manager|cluster_manager|cluster.upstream)\\.",
    );
    const gauges = {
      "server.hot_restart_epoch": roll,
      "server.hot_restart_generation": roll + 1,
      "server.concurrency": 1,
      "server.live": 1,
      "listener_manager.total_listeners_active": 1,
      "cluster_manager.active_clusters": 1,
      "cluster.upstream.membership_total": 1,
    };
    assert.deepEqual(Object.fromEntries(Object.keys(gauges).map((name) => [name, seen.get(name)])), gauges);
    await until(`${REQUESTS} requests`, () => traffic.snapshot().requests - before >= REQUESTS);
    old = next;
  }
  await readiness.stop();
  const report = await traffic.stop();
  assertNoFailures(report);
  assertNoneRefused(await admin.stop());
  assert.deepEqual(report.epochs, [0, 1, 2, 3]);
  assert.deepEqual(readiness.findGaps(), { noneReady: [], readyButFailing: [] });
});
