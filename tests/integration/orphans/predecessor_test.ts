/**
 * Tests draining epochs that outlive epochd, and Envoys that are killed together with it, with --on-supervisor-death serve.
 *
 * @module
 */

import assert from "node:assert/strict";
import { findRelayPid, listRelays } from "../../support/envoy/relays.ts";
import { runEpochd } from "../../support/epochd.ts";
import { isAlive } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createHostFixture, type HostFixture } from "./host_fixture.ts";

Deno.test("draining epochs survive kill -9 of epochd, and the next one adopts and terminates them", async () => {
  await using host = await createHostFixture({ statsFlushIntervalMs: 500 });
  const options = { flags: ["--max-draining-epochs", "10"] };
  const first = await host.startServing(options);
  const traffic = host.node.startTraffic();
  const streams = [await host.node.openStream()];
  for (const epoch of [1, 2, 3]) {
    first.signal("SIGHUP");
    await first.waitForEvent("handoff_live", ({ to }) => to === epoch);
    streams.push(await host.node.openStream());
  }
  await first.kill();
  // Epoch 1 also loses its relay, which the next epochd must replace.
  Deno.kill(findRelayPid(host.node.baseId, 1)!, "SIGKILL");
  const second = await host.startServing(options);
  await second.waitForEvent("ready_changed", ({ ready }) => ready === true);
  assert.deepEqual(second.eventsNamed("predecessor_search_began"), []);
  for (const epoch of [1, 3]) {
    await assertStreamCompletes(streams[epoch]!);
    await second.waitForEvent("predecessor_empty", (event) => event.epoch === epoch);
    await until(`epoch ${epoch} has exited`, () => !host.findEnvoys().has(epoch));
  }
  assertNoFailures(await traffic.stop());
  const { code, stderr } = await runEpochd(["terminate", "0", "--api-socket", second.apiSocket]);
  assert.equal(code, 0, stderr);
  assert.equal((await streams[0]!.outcome).kind, "broken");
  assert.equal(await second.stop(), 0);
  assert.deepEqual(second.eventsNamed("drain_cut").map(({ epoch, why }) => [epoch, why]), [[0, "request"], [
    2,
    "stop",
  ]]);
  await assertNothingIsLeft(host);
});

Deno.test("the next epochd restores the service without cutting streams if only draining epochs are left", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  const held = await host.node.openStream();
  first.signal("SIGHUP");
  await first.waitForEvent("handoff_live");
  await first.kill();
  Deno.kill(host.findEnvoys().get(1)!, "SIGKILL");
  const second = await host.startServing();
  await assertStreamCompletes(await host.node.openStream());
  await assertStreamCompletes(held);
  await second.waitForEvent("predecessor_empty", ({ epoch }) => epoch === 0);
  assert.equal(await second.stop(), 0);
  await assertNothingIsLeft(host);
});

Deno.test("after epochd and the draining Envoy are killed, the next epochd takes over without failed requests", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  await host.node.openStream();
  first.signal("SIGHUP");
  await first.waitForEvent("handoff_live");
  const draining = host.findEnvoys().get(0)!;
  await first.kill();
  Deno.kill(draining, "SIGKILL");
  await until("the draining Envoy has exited", () => !isAlive(draining));
  const traffic = host.node.startTraffic();
  const second = await host.startServing();
  await second.waitForEvent("ready_changed", ({ ready }) => ready === true);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(second.eventsNamed("epoch_live").map(({ epoch }) => epoch), [2]);
  assert.equal(await second.stop(), 0);
  await assertNothingIsLeft(host);
});

Deno.test("after epochd and both Envoys are killed, their relays exit and the next epochd starts epoch 0", async () => {
  await using host = await createHostFixture();
  const first = await host.startServing();
  await host.node.openStream();
  first.signal("SIGHUP");
  await first.waitForEvent("handoff_live");
  await first.kill();
  for (const pid of host.findEnvoys().values()) Deno.kill(pid, "SIGKILL");
  await until("no relay is left", () => listRelays(host.node.baseId).length === 0);
  const second = await host.startServing();
  assert.deepEqual(second.eventsNamed("epoch_exited", "epoch_live").map(({ event, epoch }) => [event, epoch]), [
    ["epoch_live", 0],
  ]);
  assert.equal(await second.stop(), 0);
});

Deno.test("after epochd and the serving Envoy are killed in a handoff, the next epochd serves", async () => {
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

async function assertNothingIsLeft({ findEnvoys, node }: HostFixture): Promise<void> {
  assert.deepEqual([...findEnvoys()], []);
  await until("no relay is left", () => listRelays(node.baseId).length === 0);
  const names = [...Deno.readDirSync(`${node.stateDir}/sockets-${node.baseId}`)];
  assert.deepEqual(names.filter(({ isDirectory }) => isDirectory), []);
}
