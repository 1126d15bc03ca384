/**
 * Kills and stops relays, and stops epochd, while real Envoys serve traffic.
 * EPOCHD_TEST_HANDOFFS sets the number of handoffs with random faults.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { listRelays } from "../../support/envoy/relays.ts";
import { msBetween } from "../../support/log_lines.ts";
import { freePorts } from "../../support/ports.ts";
import { pause, until } from "../../support/until.ts";
import { assertExitedCleanly, assertNoFailures, assertStreamCompletes, createFixture, findEvents } from "../fixture.ts";

const HANDOFFS = Number(Deno.env.get("EPOCHD_TEST_HANDOFFS") ?? 8);
const FAULTS_PER_HANDOFF = 4;
const LIGHT_TRAFFIC = { requestsPerSecond: 100, timeoutMs: 60_000 };

/** Adds clusters whose gauges make each Stats reply about 50 datagrams long. */
function addClusters({ static_resources: { clusters } }: Json): void {
  for (let index = 0; index < 50; index++) clusters.push({ ...clusters[0], name: `${index}_`.padEnd(200, "x") });
}

function signalRelays(baseId: number, signal: Deno.Signal, epoch?: number): void {
  for (const relay of listRelays(baseId)) {
    try {
      if (epoch === undefined || relay.epoch === epoch) Deno.kill(relay.pid, signal);
    } catch {
      // It has just exited.
    }
  }
}

function listListeningInodes(ports: readonly number[]): string[] {
  const rows = Deno.readTextFileSync("/proc/net/tcp").split("\n").map((row) => row.trim().split(/\s+/));
  const isWanted = ([, local = "", , state]: string[]) =>
    state === "0A" && ports.includes(Number.parseInt(local.split(":")[1]!, 16));
  return [...new Set(rows.filter(isWanted).map((row) => row[9]!))].sort();
}

Deno.test("SIGKILL and SIGSTOP of either relay at random moments fail no request and no handoff", async () => {
  const extraListenPorts = freePorts(30);
  await using fixture = createFixture({ bootstrap: { extraListenPorts, change: addClusters } });
  const epochd = await fixture.start({ concurrency: 2, parentShutdownTimeMs: 600_000 });
  const inodes = listListeningInodes(extraListenPorts);
  const traffic = fixture.startTraffic(LIGHT_TRAFFIC);
  const faults: string[] = [];
  const findEpochEvent = (name: string, epoch: number) => epochd.waitForEvent(name, (event) => event.epoch === epoch);
  // The faults fall between the spawn and LIVE, or a little later.
  let windowMs = 1.5 * msBetween(await findEpochEvent("epoch_spawned", 0), await findEpochEvent("epoch_live", 0));
  for (let epoch = 1; epoch <= HANDOFFS; epoch++) {
    const held = traffic.hold();
    await held.opened;
    epochd.signal("SIGHUP");
    const spawned = await findEpochEvent("epoch_spawned", epoch);
    await Promise.all(Array.from({ length: FAULTS_PER_HANDOFF }, async () => {
      const [afterMs, target] = [Math.round(Math.random() * windowMs), epoch - Math.round(Math.random())];
      const signal = Math.random() < 0.7 ? "SIGKILL" : "SIGSTOP";
      await pause(afterMs);
      faults.push(`handoff ${epoch}: ${signal} of relay ${target} after ${afterMs} ms`);
      signalRelays(epochd.baseId, signal, target);
    }));
    await until("the handoff is decided", () => findEvents(epochd, "handoff_live", "handoff_failed").length >= epoch);
    assert.deepEqual(findEvents(epochd, "handoff_failed"), [], faults.join("\n"));
    windowMs = Math.min(windowMs, 1.5 * msBetween(spawned, await findEpochEvent("epoch_live", epoch)));
    await until("the successor serves", () => traffic.snapshot().epochs.includes(epoch));
    await assertStreamCompletes(held);
  }
  await until("every predecessor has exited", () => findEvents(epochd, "handoff_done").length === HANDOFFS);
  assertExitedCleanly(epochd, Array.from({ length: HANDOFFS }, (_, epoch) => epoch));
  assert.equal((await until("the admin interface responds", () => serverInfo(fixture.admin))).epoch, HANDOFFS);
  assert.deepEqual(listListeningInodes(extraListenPorts), inodes, "a successor has not inherited every socket");
  assert.ok(findEvents(epochd, "relay_failed").length > 0);
  assertNoFailures(await traffic.stop());
});

Deno.test("while epochd is stopped, Envoy serves and its admin interface responds", async () => {
  await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 250 } });
  const epochd = await fixture.start({ parentShutdownTimeMs: 600_000 });
  const traffic = fixture.startTraffic(LIGHT_TRAFFIC);
  const held = traffic.hold();
  await held.opened;
  epochd.signal("SIGHUP");
  await until("epoch 1 is committed", async () => (await serverInfo(fixture.admin)).epoch === 1);
  epochd.signal("SIGSTOP");
  signalRelays(epochd.baseId, "SIGSTOP");
  // Span a few stats flushes, each of which blocks Envoy's main thread until its relay has replied.
  for (let poll = 0; poll < 4; poll++, await pause(300)) {
    assert.equal((await until("the admin interface responds", () => serverInfo(fixture.admin))).epoch, 1);
  }
  epochd.signal("SIGCONT");
  // Again in the middle of a handoff, where both epochs accept connections until epochd can commit.
  epochd.signal("SIGHUP");
  await until("epoch 2 has a relay", () => listRelays(epochd.baseId).some(({ epoch }) => epoch === 2));
  epochd.signal("SIGSTOP");
  await until("epoch 2 serves", () => traffic.snapshot().epochs.includes(2));
  epochd.signal("SIGCONT");
  await assertStreamCompletes(held);
  await until("the predecessors have exited", () => findEvents(epochd, "handoff_done").length === 2);
  assertNoFailures(await traffic.stop());
});
