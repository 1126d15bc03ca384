/**
 * Tests how the outcome of a probation affects a node's fleet lock and its approvals.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import { ARE_STATS_OFF } from "../../support/envoy/bootstrap.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import type { Epochd } from "../../support/epochd.ts";
import { FleetLockServer } from "../../support/peers/fleet_lock.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { createFixture, findEvents, type Fixture, waitForHandoff } from "../fixture.ts";

const NEEDS_STATS = { ignore: ARE_STATS_OFF };

const UNAVAILABLE = {
  generation: "bad",
  change: ({ static_resources: { listeners } }: Json) => {
    const [{ typed_config: { route_config } }] = listeners[0].filter_chains[0].filters;
    route_config.virtual_hosts[0].routes[0].direct_response.status = 503;
  },
};

async function fetchServiceStatus(epochd: Epochd): Promise<ServiceStatus> {
  const { services } = await epochd.status() as { services: Record<string, ServiceStatus> };
  return services.envoy!;
}

async function fetchGeneration({ listener }: Fixture): Promise<string | undefined> {
  return (await fetchOnce(listener, { path: "/direct" })).headers.get("x-generation");
}

function waitForProbation(epochd: Epochd, epoch: number) {
  return epochd.waitForEvent("probation_ended", (event) => event.epoch === epoch);
}

async function startTraffic(node: Fixture) {
  const traffic = node.startTraffic({ requestsPerSecond: 150 });
  await until("the first epoch has served traffic", () => traffic.snapshot().requests > 150);
  return traffic;
}

Deno.test("the fleet lock is released when the probation has passed", NEEDS_STATS, async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const extraArguments = ["--gate-url", server.url, "--rollback-on", "errors", "--probation", "3s"];
  const epochd = await node.start({ extraArguments });
  const traffic = await startTraffic(node);
  const since = epochd.log.nextEventIndex();
  node.editBootstrap({ generation: "second" });
  const { heldMs } = await epochd.waitForEvent("fleet_lock_released", undefined, { since });
  assert.ok(Number(heldMs) >= 3_000, `held for ${heldMs} ms`);
  assert.equal((await waitForProbation(epochd, 1)).outcome, "passed");
  await traffic.stop();
});

Deno.test("a node without traffic keeps the fleet lock, even after a restart, until a person releases it", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const extraArguments = ["--gate-url", server.url, "--gate-id", "a", "--rollback-on", "errors", "--probation", "1s"];
  const first = await node.start({ extraArguments });
  node.editBootstrap({ generation: "second" });
  assert.match(String((await first.waitForEvent("fleet_lock_kept")).why), /unknown/);
  first.signal("SIGTERM");
  await first.exit;

  const next = await node.start({ extraArguments });
  assert.equal((await waitForProbation(next, 0)).outcome, "unknown");
  assert.equal((await fetchServiceStatus(next)).gate?.lock, "kept");
  assert.deepEqual([...server.holders], ["a"]);
  assert.equal(await fetchGeneration(node), "second");
  assert.equal((await next.command("gate", "release")).code, 0);
  assert.deepEqual([...server.holders], []);
});

Deno.test("a rolled-back node keeps the lock and its last good bootstrap across a restart", NEEDS_STATS, async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const extraArguments = ["--gate-url", server.url, "--gate-id", "a", "--rollback-on", "errors"];
  const first = await node.start({ extraArguments });
  const traffic = await startTraffic(node);
  node.editBootstrap(UNAVAILABLE);
  await waitForHandoff(first, 2);
  await traffic.stop();
  first.signal("SIGTERM");
  await first.exit;

  const next = await node.start({ extraArguments: [...extraArguments.slice(0, 4), "--probation", "1s"] });
  await next.waitForEvent("last_good_bootstrap_used");
  assert.equal((await waitForProbation(next, 0)).outcome, "passed");
  assert.equal(await fetchGeneration(node), "first");
  const { refused, gate } = await fetchServiceStatus(next);
  assert.deepEqual(
    [refused.map(({ refusal, rolledBackFile }) => [refusal.name, rolledBackFile]), gate?.lock, [...server.holders]],
    [[["probation_failed", node.bootstrapPath]], "kept", ["a"]],
  );
  node.editBootstrap({});
  await until("reverting the file releases the lock", () => server.holders.size === 0);
  assert.deepEqual(findEvents(next, "handoff_began"), []);
});

Deno.test("a rolled-back bootstrap waits until it is approved with a new mark", NEEDS_STATS, async () => {
  await using node = createFixture();
  const approved = node.directory.write("approved", "*");
  const epochd = await node.start({ extraArguments: ["--rollback-on", "errors", "--gate-approved", approved] });
  const traffic = await startTraffic(node);
  node.editBootstrap(UNAVAILABLE);
  await waitForHandoff(epochd, 2);
  const { why } = await epochd.waitForEvent("gate_closed");
  assert.match(String(why), /^bootstrap [0-9a-f]{12} was rolled back on this node; to retry it, .* DIGEST@MARK$/);
  Deno.writeTextFileSync(approved, "*@again");
  await waitForHandoff(epochd, 4);
  assert.equal((await fetchServiceStatus(epochd)).refused[0]?.mark, "again");
  await traffic.stop();
});
