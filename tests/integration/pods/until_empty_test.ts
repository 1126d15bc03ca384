/**
 * Tests `drain: until_empty` and `epochd drain --finish` between pods. See also ../until_empty_test.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { holdStream } from "../../support/traffic/held_stream.ts";
import { until } from "../../support/until.ts";
import { ensureStandInExecutableBuilt } from "../../../tools/native/stand_in.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";

await ensureStandInExecutableBuilt();

/** No test waits for the end of this time. */
const UPPER_BOUND = { drainTime: "1s", parentShutdownTime: "900s", watchdog: "30s" };

async function waitUntilDrainHasOneConnectionLeft(pod: Pod): Promise<void> {
  await until("one connection holds the old pod's Envoy", async () => {
    const drain = (await pod.status()).drain as { heldBy: string; connections: number } | undefined;
    return drain?.heldBy === "connections" && drain.connections === 1;
  });
}

Deno.test("until_empty between pods: the old pod's Envoy ends with its last connection, the next pod follows, nothing fails", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 500 });
  const options = { ...UPPER_BOUND, flags: ["--drain", "until_empty"] };
  let old = node.startPod("p0", options);
  await old.waitForLive(0);
  const traffic = node.startTraffic();
  for (const epoch of [1, 2]) {
    const held = traffic.hold();
    await held.opened;
    const next = node.startPod(`p${epoch}`, options);
    await next.waitForLive(epoch);
    await waitUntilDrainHasOneConnectionLeft(old);
    await assertStreamCompletes(held);
    await old.waitForEvent("predecessor_empty");
    await next.waitForReady();
    assert.deepEqual([next.eventsNamed("peer_ended").length, next.eventsNamed("peer_lost")], [1, []]);
    assert.equal(await old.stop(), 0);
    old = next;
  }
  assertNoFailures(await traffic.stop());
  assert.deepEqual(node.pods.flatMap((pod) => pod.eventsNamed("serving_epoch_died", "stand_in_failed")), []);
  assert.equal(await old.stop(), 0);
});

Deno.test("until_empty between pods: kill -9 of the old pod, which a connection holds + what serves lives on and hands over", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 500 });
  const options = { ...UPPER_BOUND, flags: ["--drain", "until_empty"] };
  const old = node.startPod("p0", options);
  await old.waitForLive(0);
  const held = holdStream({ target: { port: node.listenPort } });
  await held.opened;
  const next = node.startPod("p1", options);
  await next.waitForLive(1);
  const traffic = node.startTraffic({ keepAliveClients: 0, newConnectionClients: 2 });
  await waitUntilDrainHasOneConnectionLeft(old);
  await old.kill();
  assert.equal((await held.outcome).kind, "broken");
  await next.waitForReady();
  // A successor that can't tell its own parent to terminate is never LIVE.
  next.signal("SIGHUP");
  await next.waitForEvent("handoff_done");
  assertNoFailures(await traffic.stop());
  assert.deepEqual(next.eventsNamed("serving_epoch_died", "stand_in_failed"), []);
});

Deno.test("drain --finish between pods: the new pod has the old pod's Envoy ended with what it holds, and hands over itself", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 500 });
  const old = node.startPod("p0", UPPER_BOUND);
  await old.waitForLive(0);
  const held = holdStream({ target: { port: node.listenPort } });
  await held.opened;
  const next = node.startPod("p1", UPPER_BOUND);
  await Promise.all([next.waitForLive(1), old.waitForEvent("successor_attached")]);
  const traffic = node.startTraffic({ keepAliveClients: 0, newConnectionClients: 2 });
  const elsewhere = await old.command("drain", "--finish");
  assert.equal(elsewhere.code, 1);
  assert.match(elsewhere.stderr, /run `epochd drain --finish` there, in the new pod/);
  const result = await next.command("drain", "--finish");
  assert.equal(result.code, 0, result.stderr);
  await old.waitForEvent("drain_finished");
  assert.equal((await held.outcome).kind, "broken");
  await next.waitForReady();
  // A successor that can't tell its own parent to terminate is never LIVE.
  next.signal("SIGHUP");
  await next.waitForLive(2);
  assertNoFailures(await traffic.stop());
  assert.deepEqual(next.eventsNamed("serving_epoch_died", "stand_in_failed", "peer_lost"), []);
});

Deno.test("until_empty between slots: a takeover there and back ends with the last connection, nothing fails", async () => {
  await using node = createNodeFixture({ statsFlushIntervalMs: 500 });
  const bootstrapPath = node.writeBootstrap("envoy");
  const slot = (name: string) =>
    node.startPod(name, { ...UPPER_BOUND, bootstrapPath, flags: ["--slot", name, "--drain", "until_empty"] });
  const [a, b] = [slot("a"), slot("b")];
  await a.waitForLive(0);
  const traffic = node.startTraffic();
  for (const [from, to] of [[a, b], [b, a]] as const) {
    const since = from.log.nextEventIndex();
    await until("it stands by and could take over", async () => {
      const { phase, step } = await to.status();
      return phase === "standing_by" && step === "able";
    });
    const { code, stderr } = await to.command("takeover");
    assert.equal(code, 0, stderr);
    await from.waitForEvent("predecessor_empty", undefined, undefined, since);
    await from.waitForEvent("standby_began", undefined, undefined, since);
  }
  assertNoFailures(await traffic.stop());
  assert.deepEqual([a, b].flatMap((one) => one.eventsNamed("serving_epoch_died", "stand_in_failed", "peer_lost")), []);
});
