/**
 * Tests how the outcome of a probation affects a node's approvals.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import { ARE_STATS_OFF } from "../../support/envoy/bootstrap.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import type { Epochd } from "../../support/epochd.ts";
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

Deno.test("a rollback lasts across a restart, although the bootstrap is still approved", NEEDS_STATS, async () => {
  await using node = createFixture();
  const extraArguments = ["--gate-approved", node.directory.write("approved", "*@1"), "--rollback-on", "errors"];
  const first = await node.start({ extraArguments });
  const traffic = await startTraffic(node);
  node.editBootstrap(UNAVAILABLE);
  await waitForHandoff(first, 2);
  await traffic.stop();
  first.signal("SIGTERM");
  await first.exit;

  const next = await node.start({ extraArguments: [...extraArguments.slice(0, 2), "--probation", "1s"] });
  await next.waitForEvent("rolled_back_file_ignored");
  assert.equal((await waitForProbation(next, 0)).outcome, "passed");
  assert.equal(await fetchGeneration(node), "first");
  const { refused } = await fetchServiceStatus(next);
  assert.deepEqual(
    refused.map(({ refusal, rolledBackFile }) => [refusal.name, rolledBackFile]),
    [["probation_failed", node.bootstrapPath]],
  );
  assert.deepEqual(findEvents(next, "handoff_began"), []);
});

Deno.test("a rolled-back bootstrap waits until it is approved with a new mark", NEEDS_STATS, async () => {
  await using node = createFixture();
  const approved = node.directory.write("approved", "*");
  const epochd = await node.start({ extraArguments: ["--rollback-on", "errors", "--gate-approved", approved] });
  const traffic = await startTraffic(node);
  node.editBootstrap(UNAVAILABLE);
  await waitForHandoff(epochd, 2);
  Deno.writeTextFileSync(approved, "*@again");
  await waitForHandoff(epochd, 4);
  assert.equal((await fetchServiceStatus(epochd)).refused[0]?.mark, "again");
  await traffic.stop();
});
