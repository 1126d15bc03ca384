/**
 * Tests handoffs between epochd and a Go supervisor that uses the same state files.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { until, within } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { startGoSupervisor } from "./support/go_supervisor.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import { isReadyMarkerFresh, watchReadiness } from "./support/readiness.ts";

Deno.test("epochd takes over from the Go supervisor and hands back to it without failing a request", async () => {
  await using node = createNodeFixture();
  const common = { baseId: node.baseId, stateDir: node.stateDir, adminPort: node.adminPort, parentShutdownTimeS: 2 };
  await using before = await startGoSupervisor({
    ...common,
    version: "1.39.3",
    bootstrapPath: node.writeBootstrap("go"),
    concurrency: 2,
  });
  await until(
    "the Go supervisor has written its heartbeat",
    () => /^0 \d+\n$/.test(Deno.readTextFileSync(`${node.stateDir}/epoch`)),
  );
  const traffic = node.startTraffic();
  const pod = node.startPod("pod", { concurrency: 1 });
  await pod.waitForReady();
  assert.deepEqual(pod.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[0, "admin"]]);
  assert.equal((await within("the exit of the Go supervisor's Envoy", before.envoy.exit)).code, 0);
  assert.equal((await serverInfo({ port: node.adminPort })).concurrency, 2);
  await until(
    "epochd has written its heartbeat",
    () => /^1 \d+\n$/.test(Deno.readTextFileSync(`${node.stateDir}/epoch`)),
  );

  const readiness = watchReadiness([pod], node.listenPort);
  await using after = await startGoSupervisor({
    ...common,
    bootstrapPath: node.writeBootstrap("go-again"),
    epoch: 2,
    concurrency: 2,
    drainTimeS: 1,
  });
  await pod.waitForEvent("superseded");
  assert.ok(isReadyMarkerFresh(pod.marker), "the old pod must stay ready until the new one can be");
  await pod.waitForEvent("ready_changed", ({ ready }) => ready === false);
  await readiness.stop();
  assert.deepEqual(readiness.findGaps().readyButFailing, []);
  assertNoFailures(await traffic.stop());
  assert.equal(await pod.stop(), 0);
  assert.equal((await serverInfo({ port: node.adminPort })).epoch, 2);
  assert.deepEqual([before.missedHeartbeats, after.missedHeartbeats], [0, 0]);
});

Deno.test("epochd finds the Go supervisor's epoch by its heartbeat if its admin is unreachable", async () => {
  await using node = createNodeFixture();
  const common = { baseId: node.baseId, stateDir: node.stateDir, parentShutdownTimeS: 2 };
  await using before = await startGoSupervisor({
    ...common,
    adminPort: node.adminPort,
    bootstrapPath: node.writeBootstrap("go"),
  });
  await until(
    "the Go supervisor has written its heartbeat",
    () => /^0 \d+\n$/.test(Deno.readTextFileSync(`${node.stateDir}/epoch`)),
  );
  const traffic = node.startTraffic();
  // Give this pod another admin port, so that it cannot reach the running Envoy's admin.
  const [elsewhere] = (await import("../../support/ports.ts")).freePorts(1) as [number];
  const pod = node.startPod("pod", { bootstrap: { adminPort: elsewhere } });
  await pod.waitForReady();
  assert.deepEqual(pod.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[0, "beat"]]);
  assert.equal((await within("the exit of the Go supervisor's Envoy", before.envoy.exit)).code, 0);
  assertNoFailures(await traffic.stop());
});
