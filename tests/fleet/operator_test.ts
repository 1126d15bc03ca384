/**
 * Tests the operator on three nodes under load. A good change must reach all nodes and a bad one only one, even if the
 * leader, the API server or a node fails.
 *
 * @module
 */
import assert from "node:assert/strict";
import { clusterObstacle } from "../cluster/support/cluster.ts";
import { endNode } from "../cluster/support/node.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { assertReachedOne, fleetBootstrap } from "./bad_news.ts";
import { Fleet, imageOf, NODES } from "./fleet.ts";
import { assertUnhurt } from "./fleet_traffic.ts";

const obstacle = await clusterObstacle() ?? (hasOpenssl ? undefined : "openssl is missing");

let fleet: Fleet;
/** False once a test has failed, so that the remaining tests fail immediately instead of timing out. */
let isWhole = true;

if (obstacle === undefined) {
  Deno.test.beforeAll(async () => void (fleet = await Fleet.start()));
  Deno.test.afterAll(async () => await fleet?.[Symbol.asyncDispose]());
}

/**
 * Registers a test on the shared fleet. Each test must leave the fleet up to date, so that `--filter` can select any.
 */
function story(name: string, act: () => Promise<void>): void {
  Deno.test({
    name: obstacle === undefined ? name : `${name} (${obstacle})`,
    ignore: obstacle !== undefined,
    async fn() {
      assert.ok(isWhole, "an earlier test failed and left the fleet in the middle of a rollout");
      isWhole = false;
      await act().catch(async (cause) => {
        throw new Error(`${cause}\n${await fleet.describe()}`, { cause });
      });
      isWhole = true;
    },
  });
}

/** Applies a bad change and asserts that it reaches only one node, causes only its own 503s, and is rolled back. */
async function reachesOne(begin: () => Promise<void>): Promise<void> {
  const reports = await fleet.underTraffic(async (traffic) => {
    // Send traffic first, because the verdict needs a baseline window from before the change.
    await traffic.more(1_200);
    await begin();
    const { failures } = await fleet.phase("Stopped");
    assert.equal(failures.at(-1).reason, "VerdictBad", JSON.stringify(failures));
    await traffic.well();
  });
  assertReachedOne(reports);
}

story("a good bootstrap rolls out to all nodes", async () => {
  const good = fleetBootstrap("good");
  const reports = await fleet.underTraffic(async () => {
    await fleet.edit(good);
    await fleet.has(good);
  });
  assertUnhurt(reports, NODES);
  for (const [node, { generations }] of reports) assert.equal(generations.at(-1), "good", node);
});

story("a bootstrap that returns 503 is rolled back on the canary, and new pods do not start with it", async () => {
  const before = await fleet.bootstrap();
  await reachesOne(() => fleet.edit(fleetBootstrap("bad", true)));
  await fleet.replacePod("node3");
  assertUnhurt(await fleet.underTraffic((traffic) => traffic.more(300)), NODES);
  await fleet.edit(before);
  await fleet.has(before);
});

story("a good image rolls out to all nodes without replacing pods", async () => {
  const identities = async () => (await fleet.pods()).map(({ uid }) => uid);
  const before = await identities();
  const tag = await fleet.otherTag();
  const reports = await fleet.underTraffic(async () => {
    await fleet.editImage(tag);
    await fleet.hasImage(tag);
  });
  assertUnhurt(reports, NODES);
  assert.deepEqual(await identities(), before);
});

story("an image that returns 503 is rolled back on the canary", async () => {
  await reachesOne(() => fleet.editImage("bad"));
  await fleet.undoImage();
  await fleet.phase("Current");
});

story("an image that cannot be pulled stops the rollout before any slot uses it", async () => {
  const reports = await fleet.underTraffic(async () => {
    await fleet.editImage("nowhere");
    const { failures } = await fleet.phase("Stopped");
    assert.equal(failures.at(-1).reason, "ImageNotPulled", JSON.stringify(failures));
    await fleet.undoImage();
    await fleet.phase("Current");
  });
  assertUnhurt(reports, NODES);
});

story("an image rollout completes although the leader is killed at each step", async () => {
  const tag = await fleet.otherTag();
  const image = imageOf(tag);
  const reports = await fleet.underTraffic(async () => {
    await fleet.editImage(tag);
    await fleet.pod("the image is pulled", "node1", ({ pulled }) => pulled.includes(image));
    await fleet.loseLeader();
    await fleet.pod("a slot has the image", "node2", ({ images }) => Object.values(images).includes(image));
    await fleet.loseLeader();
    await fleet.pod("the slot with the new image is the active slot", "node3", ({ images, activeSlot }) => {
      return images[`envoy-${activeSlot}`] === image;
    });
    await fleet.loseLeader();
    await fleet.hasImage(tag);
  });
  assertUnhurt(reports, NODES);
});

story(
  "a rollout pauses during a one-minute API server outage and then completes",
  async () => {
    const good = fleetBootstrap("late");
    const reports = await fleet.underTraffic(async (traffic) => {
      await fleet.edit(good);
      await traffic.served("late", ["node1"]);
      await fleet.cluster.withoutApiServer(async () => {
        await traffic.more(6_000);
        const { generations } = (await traffic.snapshot()).get("node3")!;
        assert.ok(!generations.includes("late"));
      });
      await fleet.has(good);
    });
    assertUnhurt(reports, NODES);
  },
);

story(
  "a node failure stops the rollout, and a resume continues without that node",
  async () => {
    // Fail the leader's node too if possible, but never node1, which runs the Kubernetes control plane.
    const leader = await fleet.leader();
    const gone = leader === "node1" ? "node3" : leader;
    const good = fleetBootstrap("without");
    const reports = await fleet.underTraffic(async () => {
      await fleet.change({ canaryNodes: [gone], deadline: "40s" });
      await fleet.edit(good);
      await fleet.phase("Canary");
      endNode(gone);
      const { failures } = await fleet.phase("Stopped");
      assert.deepEqual([failures.at(-1).node, failures.at(-1).reason], [gone, "DeadlineExceeded"]);
      await fleet.change({ deadline: "4m" });
      await fleet.resume();
      await fleet.has(good);
    });
    const left = NODES.filter((node) => node !== gone);
    assertUnhurt(reports, left);
    for (const node of left) assert.equal(reports.get(node)!.generations.at(-1), "without", node);
  },
);
