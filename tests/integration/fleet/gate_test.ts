/**
 * Tests the fleet gate: a changed bootstrap rolls out one node at a time and stops at the first failure.
 *
 * @module
 */

import assert from "node:assert/strict";
import { FleetLockServer } from "../../support/peers/fleet_lock.ts";
import type { Epochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures, createFixture, type Fixture, waitForHandoff } from "../fixture.ts";

interface GateStatus {
  readonly lock: string;
  readonly why?: string;
}

async function fetchServiceStatus(
  epochd: Epochd,
): Promise<{ gate: GateStatus; waiting?: { reason: string; why?: string } }> {
  const status = await epochd.status() as { services: { envoy: Awaited<ReturnType<typeof fetchServiceStatus>> } };
  return status.services.envoy;
}

const startNode = (node: Fixture, id: string, server: FleetLockServer, baseId?: number) =>
  node.start({
    baseId,
    extraArguments: ["--gate-url", server.url, "--gate-group", "edge", "--gate-id", id, "--probation", "1s"],
  });

Deno.test("two nodes that share one lock apply an edit in turn, and a failure blocks the second until released", async () => {
  await using server = new FleetLockServer(1);
  await using a = createFixture();
  await using b = createFixture();
  let [first, second] = [await startNode(a, "a", server), await startNode(b, "b", server)];
  const traffic = [a.startTraffic(), b.startTraffic()];
  for (const node of [a, b]) node.editBootstrap({ generation: "second" });
  await Promise.all([waitForHandoff(first, 1), waitForHandoff(second, 1)]);
  await Promise.all([first, second].map((node) => node.waitForEvent("fleet_lock_released")));
  assert.equal(server.maxHolders, 1);
  assert.deepEqual([...server.holders], []);
  assert.deepEqual([...new Set(server.requests.map(({ group }) => group))], ["edge"]);
  for (const one of traffic) assertNoFailures(await one.stop());

  // This bootstrap is valid, but its extra port is in use.
  using taken = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = taken.addr as Deno.NetAddr;
  a.editBootstrap({ generation: "third", extraListenPorts: [port] });
  await first.waitForEvent("fleet_lock_kept");
  b.editBootstrap({ generation: "third" });
  const closed = await until(
    "the second node is waiting for the lock",
    async () => (await fetchServiceStatus(second)).waiting?.why,
  );
  assert.match(closed, /all 1 semaphore slots currently locked/);
  const kept = await fetchServiceStatus(first);
  assert.equal(kept.gate.lock, "kept");
  assert.match(String(kept.gate.why), new RegExp(String(port)));
  assert.match((await second.command("gate", "status")).stdout, /waiting for the fleet gate: http.*locked/);

  // A restarted epochd keeps the node's lock and starts with the last approved bootstrap.
  first.signal("SIGKILL");
  await first.exit;
  await until("the killed epochd's Envoys have exited", () => first.envoyPids().length === 0);
  first = await startNode(a, "a", server, first.baseId);
  assert.equal((await fetchServiceStatus(first)).gate.lock, "kept");
  assert.deepEqual([...server.holders], ["a"]);
  assert.equal(await (await fetch(`http://127.0.0.1:${a.listener.port}/`)).headers.get("x-generation"), "second");

  await first.waitForEvent("handoff_failed");
  const released = await first.command("gate", "release", "--reason", "understood");
  assert.deepEqual(released, { code: 0, stdout: "service envoy holds no fleet lock\n", stderr: "" });
  await waitForHandoff(second, 2);
});

Deno.test("an edit waits until the approval file lists its digest, but a manual restart does not wait", async () => {
  await using node = createFixture();
  const file = node.directory.at("approved");
  Deno.writeTextFileSync(file, "");
  const epochd = await node.start({ extraArguments: ["--gate-approved", file] });
  node.editBootstrap({ generation: "second" });
  const why = await until(
    "the edit is waiting for approval",
    async () => (await fetchServiceStatus(epochd)).waiting?.why,
  );
  const [digest] = /(?<=bootstrap )[0-9a-f]{12}/.exec(why) ?? [];
  assert.equal(why, `bootstrap ${digest} is not approved yet; ${file} lists none`);
  Deno.writeTextFileSync(file, `${digest}\n`);
  await waitForHandoff(epochd, 1);
  node.editBootstrap({ generation: "third" });
  await until("the second edit is waiting for approval", async () => (await fetchServiceStatus(epochd)).waiting?.why);
  const restarted = await epochd.command("restart", "--wait=live");
  assert.equal(restarted.code, 0, restarted.stderr);
  assert.deepEqual(epochd.log.events.filter(({ event }) => event === "fleet_lock_kept"), []);
});

Deno.test("a new node starts with the fleet's last bootstrap and applies its own once that is approved", async () => {
  await using node = createFixture();
  const fleetBootstrap = node.editBootstrap({ generation: "first" }, node.directory.at("fleets.yaml"));
  node.editBootstrap({ generation: "second" });
  const approved = node.directory.write("approved", "");
  const fetchGeneration = async () => {
    const response = await fetch(`http://127.0.0.1:${node.listener.port}/direct`, { headers: { connection: "close" } });
    await response.body?.cancel();
    return response.headers.get("x-generation");
  };
  const extraArguments = ["--gate-approved", approved, "--gate-bootstrap", fleetBootstrap];
  const epochd = await node.start({ extraArguments });
  await epochd.waitForEvent("fleet_bootstrap_used");
  const why = await until(
    "the edit is waiting for approval",
    async () => (await fetchServiceStatus(epochd)).waiting?.why,
  );
  assert.equal(await fetchGeneration(), "first");
  const [digest] = /(?<=bootstrap )[0-9a-f]{12}/.exec(why) ?? [];
  Deno.writeTextFileSync(approved, `${digest}`);
  await waitForHandoff(epochd, 1);
  // The predecessor may still accept a connection right after LIVE.
  await until("the edited bootstrap is served", async () => await fetchGeneration() === "second");
});

Deno.test("a node starts with its configured bootstrap and logs it if the fleet has no bootstrap yet", async () => {
  await using node = createFixture();
  const fleetBootstrap = node.directory.at("fleets.yaml");
  const extraArguments = ["--gate-approved", node.directory.at("approved"), "--gate-bootstrap", fleetBootstrap];
  const epochd = await node.start({ extraArguments });
  const { why } = await epochd.waitForEvent("started_unapproved");
  assert.match(String(why), new RegExp(`^read ${fleetBootstrap}: no such file`, "i"));
});

Deno.test("with --gate-when-unreachable go, a handoff proceeds although the lock server does not respond", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const away = ["--gate-url", server.url, "--gate-wait", "1s", "--gate-when-unreachable", "go", "--probation", "1s"];
  const epochd = await node.start({ extraArguments: away });
  server.fault = "loses_answers";
  node.editBootstrap({ generation: "second" });
  await waitForHandoff(epochd, 1);
  const passed = await epochd.waitForEvent("gate_passed");
  assert.equal(passed.isUnreachable, true);
  // The server granted the lock, but its response was lost.
  assert.equal(server.holders.size, 1);
  server.fault = undefined;
  await until("the lock is released", () => server.holders.size === 0);
});

Deno.test("a new mark in the approval file repeats a probation that had no result", async () => {
  await using node = createFixture();
  const file = node.directory.write("approved", "*");
  const epochd = await node.start({
    extraArguments: ["--gate-approved", file, "--rollback-on", "errors", "--probation", "2s"],
  });
  node.editBootstrap({ generation: "second" });
  assert.equal((await epochd.waitForEvent("probation_ended", ({ epoch }) => epoch === 1)).outcome, "unknown");
  const { bootstrapDigest } = epochd.log.events.findLast(({ event }) => event === "preflight_passed")!;
  const since = epochd.log.nextEventIndex();
  node.startTraffic();
  Deno.writeTextFileSync(file, `${bootstrapDigest}@1`);
  const { epoch, outcome } = await epochd.waitForEvent("probation_ended", undefined, { since });
  assert.deepEqual([epoch, outcome], [1, "passed"]);
});
