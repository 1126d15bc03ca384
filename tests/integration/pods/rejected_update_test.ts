/**
 * Tests that neither a new pod nor the other slot takes over from an Envoy that has rejected an xDS update.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freePort } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { RDS } from "../../support/xds/resources.ts";
import { startXdsServer } from "../../support/xds/server.ts";
import { assertNoFailures } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";

const TIMES = { watchdog: "30s" };

async function startNodeWithControlPlane() {
  const [port, dynamicPort] = [freePort(), freePort()];
  const snapshot = { listenPorts: [dynamicPort], upstreamPort: port, generation: "xds" };
  const xds = await startXdsServer(port, snapshot);
  const node = createNodeFixture({ xds: { kind: "ads", port } });
  /** Makes the serving Envoy reject its routes. Returns traffic through the routes that it keeps. */
  const breakRoutes = async () => {
    await until(
      "the route serves",
      async () => (await fetchOnce({ port: dynamicPort }, { path: "/direct" })).status === 200,
    );
    xds.serve({ ...snapshot, broken: RDS });
    await until(
      "Envoy has rejected the update",
      () => xds.requests.some(({ errorDetail }) => errorDetail !== undefined),
    );
    return node.startTraffic({ port: dynamicPort, path: "/direct" });
  };
  const dispose = async () => {
    await node[Symbol.asyncDispose]();
    await xds.stop();
  };
  return { node, breakRoutes, fixRoutes: () => xds.serve(snapshot), [Symbol.asyncDispose]: dispose };
}

Deno.test("a new pod waits while the serving Envoy has rejected an xDS update, and joins after the correction", async () => {
  await using world = await startNodeWithControlPlane();
  const old = world.node.startPod("old", TIMES);
  await old.waitForEvent("ready_changed");
  await until("the inventory is known", async () => (await old.status()).loaded !== undefined);
  const traffic = await world.breakRoutes();
  const impatient = world.node.startPod("impatient", { ...TIMES, flags: ["--control-plane-wait", "1s"] });
  assert.equal((await impatient.waitForEvent("supervisor_exited")).exitCode, 4);
  const next = world.node.startPod("next", TIMES);
  const deferred = await next.waitForEvent("join_deferred");
  assert.equal(deferred.refusal, "resource_rejected");
  assert.match(String(deferred.detail), /rds\.routes/);
  assert.deepEqual([...impatient.eventsNamed("epoch_spawned"), ...next.eventsNamed("epoch_spawned")], []);
  world.fixRoutes();
  await next.waitForLive(1);
  await next.waitForEvent("ready_changed");
  assertNoFailures(await traffic.stop());
});

Deno.test("a takeover by the other slot is refused for a rejected xDS update, unless it is forced", async () => {
  await using world = await startNodeWithControlPlane();
  const bootstrapPath = world.node.writeBootstrap("envoy");
  const start = (slot: string) => world.node.startPod(slot, { ...TIMES, bootstrapPath, flags: ["--slot", slot] });
  const [a, b] = [start("a"), start("b")];
  await a.waitForLive(0);
  await b.waitForEvent("standby_checked");
  const traffic = await world.breakRoutes();
  const refused = await b.command("takeover", "--wait");
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /resource_rejected.*rds\.routes.*epochd takeover --force/);
  assert.deepEqual(b.eventsNamed("epoch_spawned"), []);
  assertNoFailures(await traffic.stop());
  assert.equal((await b.command("takeover", "--wait", "--force")).code, 0);
});
