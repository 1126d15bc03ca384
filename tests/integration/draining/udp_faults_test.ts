/**
 * Stops and kills Envoys while a draining epoch forwards the packets of new QUIC flows to its successor.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { assertStreamCompletes, findEvents, type Fixture } from "../fixture.ts";
import { createPods, findPid, handOff, LONG_DEADLINE, openStream, waitForDrainingStatus } from "./helpers.ts";
import { createQuicFixture, startQuicFlows } from "./udp_fixture.ts";

/** Pauses epoch 1 until every queue from epoch 0 to it is full. Without a relay, both then block forever. */
async function pauseSuccessorUntilPacketsAreDropped(
  quicPort: number,
  ofPredecessor: Epochd,
  ofSuccessor: Epochd,
): Promise<void> {
  const pid = findPid(ofSuccessor, 1);
  Deno.kill(pid, "SIGSTOP");
  try {
    using _flood = startQuicFlows(quicPort, 1_000);
    // This is logged from a reply of epoch 0, so its main thread is not blocked.
    await ofPredecessor.waitForEvent("udp_packets_dropped", ({ epoch }) => epoch === 0);
  } finally {
    Deno.kill(pid, "SIGCONT");
  }
}

async function assertServes(fixture: Fixture, epoch: number): Promise<void> {
  const info = await serverInfo(fixture.admin);
  assert.deepEqual([info.epoch, info.state], [epoch, "LIVE"]);
  const { headers } = await fetchOnce(fixture.listener, { path: "/direct", timeoutMs: 60_000 });
  assert.equal(headers.get("x-epoch"), String(epoch));
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: QUIC, TCP and admin recover from a paused successor, a killed one and a killed predecessor`, async () => {
    await using fixture = createQuicFixture();
    const epochd = await fixture.start({ ...LONG_DEADLINE, envoyPath: envoyPath(version) });
    using flows = startQuicFlows(fixture.quicPort, 50);
    await flows.waitForResponses();
    const held = await openStream(fixture);
    await handOff(fixture, epochd);
    await flows.waitForResponses();

    await pauseSuccessorUntilPacketsAreDropped(fixture.quicPort, epochd, epochd);
    await flows.waitForResponses();
    await assertServes(fixture, 1);

    const since = epochd.log.nextEventIndex();
    Deno.kill(findPid(epochd, 1), "SIGKILL");
    await epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 1, { since });
    await flows.waitForResponses();
    await assertServes(fixture, 1);
    await assertStreamCompletes(held);
    await waitForDrainingStatus(epochd, 0, ({ connections, sharesUdp }) => connections === 0 && sharesUdp === true);

    // Epoch 1 would not read the UDP socket for another 15 minutes.
    Deno.kill(findPid(epochd, 0), "SIGKILL");
    await epochd.waitForEvent("handoff_live", ({ to }) => to === 2);
    await flows.waitForResponses();
    assert.deepEqual(findEvents(epochd, "handoff_began").map(({ source }) => source), ["signal", "recovery"]);
    assert.deepEqual(findEvents(epochd, "epoch_spawned").map(({ epoch }) => epoch), [0, 1, 1, 2]);
    assert.deepEqual(findEvents(epochd, "handoff_failed", "relay_failed"), []);
  });
}

Deno.test("across pods: QUIC, TCP and admin recover from a paused successor, a killed one and a killed predecessor", async () => {
  await using fixture = createQuicFixture();
  await using pods = createPods(fixture, LONG_DEADLINE);
  const old = await pods.start();
  using flows = startQuicFlows(fixture.quicPort, 50);
  const held = await openStream(fixture);
  const next = await pods.start();
  await old.waitForEvent("superseded");
  await flows.waitForResponses();

  await pauseSuccessorUntilPacketsAreDropped(fixture.quicPort, old, next);
  await flows.waitForResponses();
  await assertServes(fixture, 1);

  const since = next.log.nextEventIndex();
  Deno.kill(findPid(next, 1), "SIGKILL");
  await next.waitForEvent("epoch_live", ({ epoch }) => epoch === 1, { since });
  await flows.waitForResponses();
  await assertServes(fixture, 1);
  await assertStreamCompletes(held);
  await waitForDrainingStatus(next, 0, ({ connections, sharesUdp }) => connections === 0 && sharesUdp === true);

  Deno.kill(findPid(old, 0), "SIGKILL");
  await next.waitForEvent("handoff_live", ({ to }) => to === 2);
  await flows.waitForResponses();
});
