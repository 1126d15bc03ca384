/**
 * Tests recovery when epochd and one of its Envoys are killed together, with --on-supervisor-death serve.
 *
 * @module
 */

import assert from "node:assert/strict";
import { isAlive, processesWithArgument } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { createHostFixture } from "./host_fixture.ts";

const LONG_DRAIN = { flags: ["--parent-shutdown-time", "60s", "--drain-time", "30s"] };

/** Traffic without keep-alive clients, whose connections would die with the killed Envoy. */
const NEW_CONNECTIONS = { keepAliveClients: 0, newConnectionClients: 2 };

Deno.test("after epochd and the draining Envoy are killed, the next epochd takes over without failed requests", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing(LONG_DRAIN);
  const traffic = host.node.startTraffic(NEW_CONNECTIONS);
  first.signal("SIGHUP");
  await first.waitForEvent("handoff_live");
  const draining = host.findEnvoys().get(0)!;
  await first.kill();
  Deno.kill(draining, "SIGKILL");
  await until("the draining Envoy has exited", () => !isAlive(draining));
  const second = await host.startServing();
  await second.waitForEvent("ready_changed", ({ ready }) => ready === true);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(second.eventsNamed("epoch_live").map(({ epoch }) => epoch), [2]);
  assert.equal(await second.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
  await until("no stand-in is left", () => findStandInPids(host.node.baseId).length === 0);
});

Deno.test("after epochd and both Envoys are killed, no leftover stand-in blocks the next epoch 0", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing(LONG_DRAIN);
  first.signal("SIGHUP");
  await first.waitForEvent("handoff_live");
  Deno.kill(host.findEnvoys().get(0)!, "SIGKILL");
  await first.waitForEvent("stand_in_began");
  const serving = host.findEnvoys().get(1)!;
  await first.kill();
  Deno.kill(serving, "SIGKILL");
  await until("no stand-in is left", () => findStandInPids(host.node.baseId).length === 0);
  const second = await host.startServing();
  assert.deepEqual(second.eventsNamed("epoch_exited", "epoch_live").map(({ event, epoch }) => [event, epoch]), [
    ["epoch_live", 0],
  ]);
  assert.equal(await second.stop(), 0);
});

Deno.test("after epochd and the serving Envoy are killed in a handoff, the next epochd does not wait for the stuck child", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  // Pausing the parent makes the child block on its first hot restart request.
  const parent = host.findEnvoys().get(0)!;
  Deno.kill(parent, "SIGSTOP");
  first.signal("SIGHUP");
  await first.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 1);
  await first.kill();
  Deno.kill(parent, "SIGKILL");
  const second = await host.start();
  await second.waitForEvent("epoch_live");
  assert.equal(await second.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

function findStandInPids(baseId: number): number[] {
  return processesWithArgument(String(baseId), "0");
}
