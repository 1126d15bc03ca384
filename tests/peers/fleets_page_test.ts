/**
 * Tests the operator's fleet page in a real browser, with 200 simulated nodes and no cluster.
 *
 * @module
 */
import assert from "node:assert/strict";
import { nextStep } from "../../lib/fleet/next_step.ts";
import { buildFleetStatus, type FleetStatus } from "../../lib/fleet/status.ts";
import { OperatorServer } from "../../lib/operator/server.ts";
import { chromiumSkipReason, openBrowser } from "../support/peers/chromium.ts";
import { SimulatedFleet } from "../support/fleet_world.ts";
import { until } from "../support/until.ts";

const skipReason = chromiumSkipReason();
/** Optional directory in which to save screenshots of the page. */
const screenshotDir = Deno.env.get("EPOCHD_TEST_SCREENSHOTS");

const NODES = 200;
const MARKUP = "<img src=x onerror=document.title='gotcha'>";
const OLD = { images: { a: "envoy:1", b: "envoy:1" }, bootstrap: "one" };

Deno.test({
  name: "the fleet page tracks 200 nodes and loads no external resources" + (skipReason ? ` (${skipReason})` : ""),
  ignore: skipReason !== undefined,
  async fn() {
    const world = new SimulatedFleet(NODES, OLD, new Map());
    world.nowMs = Date.now();
    for (const node of world.nodes) node.liveAtMs = world.nowMs - 100_000_000;
    const listener = new OperatorServer({ host: "127.0.0.1", port: 0 });
    let status: FleetStatus | undefined;
    /** Runs operator steps until it has to wait, then publishes the fleet status. */
    const operate = () => {
      for (let steps = 0;; steps++) {
        assert.ok(steps < 2 * NODES, "the operator did not reach a waiting state");
        const step = nextStep(world.fleet);
        world.applyOperatorStep(step);
        if (step.kind !== "wait") continue;
        status = buildFleetStatus(world.fleet, step, 1, status);
        return listener.setFleets([{ name: "edge", namespace: "web", release: "edge", status }]);
      }
    };
    await using browser = await openBrowser({ width: 1300, height: 1500 });
    const text = () => browser.evaluate<string>("document.body.innerText");
    const untilPageShows = (what: RegExp) =>
      until(`the page shows ${what}`, async () => what.test(await text())).catch(async (error) => {
        assert.fail(`${error}\n${(await text()).slice(0, 2_000)}\n${browser.errors.join("\n")}`);
      });
    const rows = () =>
      browser.evaluate<string[]>("[...document.querySelectorAll('td:first-child')].map((one) => one.innerText)");

    await browser.navigate(`http://localhost:${listener.port}/`);
    await untilPageShows(/has not read the fleets from the API server yet/);
    operate();
    await untilPageShows(/edge\s+Current\s+200 of 200 nodes/);
    assert.equal((await rows()).length, NODES);
    await browser.evaluate("getSelection().selectAllChildren(document.querySelector('td'))");
    const pollCount = () => browser.requests.filter((url) => url.endsWith("/summary")).length;
    const before = pollCount();
    await until("the page has polled twice more", () => pollCount() >= before + 2);
    assert.equal(await browser.evaluate("getSelection().toString()"), "node1", "a text selection survives a refresh");

    // One node is unresponsive, and the canary refuses the change with a message that contains HTML.
    world.nodes[150]!.unresponsive = true;
    world.nodes[7]!.refused.push({ bootstrap: "two", detail: MARKUP });
    world.goal = { ...OLD, bootstrap: "two" };
    operate();
    await untilPageShows(/edge\s+Stopped\s+0 of 200 nodes at the target\s+1 failed\s+1 silent\s+198 held/);
    const shown = await text();
    assert.ok(shown.includes(`bootstrap two failed on node8 (pod-node8): BootstrapRefused: ${MARKUP}`));
    assert.match(shown, /current: image envoy:1, bootstrap one\s+target: +image envoy:1, bootstrap two/);
    assert.match(shown, /node8\s+failed\s+-\s+envoy:1\s+one\s+two \(failed\)/);
    assert.doesNotMatch(shown, /behind|node8\s+failed.*passed/);
    assert.equal(await browser.evaluate("document.querySelector('.card code').innerText"), "helm rollback edge -n web");
    assert.equal(await browser.evaluate("document.querySelectorAll('img').length"), 0);
    assert.equal(await browser.evaluate("document.title"), "edge Stopped - epochd fleets");
    assert.deepEqual((await rows()).slice(0, 2), ["node8", "node151"], "nodes that need attention are listed first");
    if (screenshotDir !== undefined) {
      await browser.screenshot(`${screenshotDir}/fleets-light.png`, "light");
      await browser.screenshot(`${screenshotDir}/fleets-dark.png`, "dark");
    }

    const members = status!.members!.map((member, at) => ({
      ...member,
      node: `ip-10-120-113-${at}.eu-central-1.compute.internal`,
      ...{ envoy: "1.39.3", bootstrap: "3f1c9a7be204", drains: true },
      ...{ image: "envoyproxy/envoy:distroless-v1.39.3", targetImage: `envoyproxy/envoy@sha256:${"0".repeat(64)}` },
    }));
    listener.setFleets([{ name: "edge", status: { ...status, members, goal: { bootstrap: "8d02e6c1a9f3" } } }]);
    await untilPageShows(/compute\.internal/);
    if (screenshotDir !== undefined) await browser.screenshot(`${screenshotDir}/fleets-long.png`, "light");
    const clipped = "[...document.querySelectorAll('.scroll')].map((box) => box.scrollWidth - box.clientWidth)";
    assert.deepEqual(await browser.evaluate(clipped), [0], "the table fits with names of a realistic length");

    const { now } = Date;
    try {
      Date.now = () => now() + 60_000;
      await untilPageShows(/cannot reach the Kubernetes API server\. Showing data from \d/);
    } finally {
      Date.now = now;
    }
    await listener.close();
    await untilPageShows(/The operator is unreachable .* Showing data from \d/);
    assert.equal((await rows()).length, NODES, "the last known status stays visible");
    assert.deepEqual(browser.errors, []);
    const own = `http://localhost:${listener.port}/`;
    const foreign = browser.requests.filter((url) => !url.startsWith(own) && !url.startsWith("data:"));
    assert.deepEqual(foreign, [], "the page sends no requests to other hosts");
  },
});
