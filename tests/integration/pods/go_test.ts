/**
 * Tests taking over from a Go supervisor that uses the same state files.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { freePort } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { startGoSupervisor } from "./support/go_supervisor.ts";
import { createNodeFixture } from "./support/node_fixture.ts";

Deno.test("epochd takes over from the Go supervisor without failing a request, and the next pod follows", async () => {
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
  const first = await node.openStream();
  const pod = node.startPod("pod", { concurrency: 1 });
  await pod.waitForDrainingStreams([0]);
  assert.deepEqual(pod.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[0, "admin"]]);
  assert.equal((await serverInfo({ port: node.adminPort })).concurrency, 2);
  await until(
    "epochd has written its heartbeat",
    () => /^1 \d+\n$/.test(Deno.readTextFileSync(`${node.stateDir}/epoch`)),
  );
  const second = await node.openStream();
  const next = node.startPod("next");
  await next.waitForDrainingStreams([1, 0]);
  await assertStreamCompletes(second);
  await pod.waitForEvent("epoch_exited");
  await assertStreamCompletes(first);
  assert.equal((await within("the exit of the Go supervisor's Envoy", before.envoy.exit)).code, 0);
  await next.waitForReady();
  assert.equal(await pod.stop(), 0);
  assertNoFailures(await traffic.stop());
  assert.equal((await serverInfo({ port: node.adminPort })).epoch, 2);
  assert.equal(before.missedHeartbeats, 0);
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
  const pod = node.startPod("pod", { bootstrap: { adminPort: freePort() } });
  await pod.waitForReady();
  assert.deepEqual(pod.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[0, "beat"]]);
  assert.equal((await within("the exit of the Go supervisor's Envoy", before.envoy.exit)).code, 0);
  assertNoFailures(await traffic.stop());
});
