/**
 * Tests that slowness does not cost a serving pod its readiness. During a surge roll Kubernetes would delete it.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freezeMainThread } from "../support/system/deadlock.ts";
import { until } from "../support/until.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { processesOfPod } from "./support/node.ts";
import { listPods, type PodChange, PodHistory } from "./support/pods.ts";
import { HelmRelease, LISTEN_PORT, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";

const POLL_OPTIONS = { timeoutMs: 600_000, everyMs: 1_000 };
const SURGE = { "hostNetwork": true, "hotRestart.crossPod": true, "hotRestart.surge": true };
const REQUESTS_PER_SECOND = 20;
const NODES = 3;

await clusterTest(
  "a surge roll deletes no slow pod that serves",
  { level: "privileged", nodes: NODES },
  async ({ cluster, step }) => {
    const release = new HelmRelease(cluster, NAMESPACE, "epochd");
    const pods = () => listPods(cluster, NAMESPACE, "epochd");
    const setImage = (tag: string) =>
      cluster.kubectl("-n", NAMESPACE, "set", "image", "ds/epochd", `envoy=localhost/envoy:${tag}`);
    const waitForPods = (tag: string) =>
      until(`each node has one Ready pod with Envoy ${tag}`, async () => {
        const all = await pods();
        return all.length === NODES && all.every(({ ready, image }) => ready && image.endsWith(tag)) && all;
      }, POLL_OPTIONS);
    await release.installOrUpgradeAndWait({ generation: "first", envoyVersion: "1.40.2", set: SURGE });
    const old = await waitForPods("1.40.2");
    const findPid = (command: RegExp) => processesOfPod(old[0]!.uid).find((one) => command.test(one.command))!.pid;

    await using history = new PodHistory(cluster, NAMESPACE, "epochd");
    await using cleanup = new AsyncDisposableStack();
    const clients = await Promise.all(old.map(async ({ ip: hostname }, at) => {
      const target = { hostname, port: LISTEN_PORT, upstreamPort: UPSTREAM_PORT + at };
      return cleanup.use(
        await RemoteTraffic.start(cluster, { ...target, requestsPerSecond: REQUESTS_PER_SECOND, timeoutMs: 60_000 }),
      );
    }));
    const isEveryNodeReady = ({ pods }: PodChange) =>
      new Set(pods.filter(({ ready, terminating }) => ready && !terminating).map(({ node }) => node)).size === NODES;
    const assertServedFor = async (seconds: number) => {
      await Promise.all(clients.map(async (client) => {
        const goal = (await client.snapshot()).requests + seconds * REQUESTS_PER_SECOND;
        await until("the requests were sent", async () => (await client.snapshot()).requests >= goal, POLL_OPTIONS);
        assert.deepEqual((await client.snapshot()).failures, []);
      }));
      // The watch begins with one event for each pod.
      assert.equal(history.changes.slice(NODES).find((change) => !isEveryNodeReady(change)), undefined);
    };

    await step("Envoy's main thread pauses while the new pod's image cannot be pulled", async () => {
      await setImage("missing");
      await until("a new pod exists", async () => (await pods()).length > NODES);
      await using _ = await freezeMainThread(findPid(/^\/usr\/local\/bin\/envoy/));
      await assertServedFor(20);
    });

    await step("epochd pauses while the new pod's image cannot be pulled", async () => {
      await using _ = await freezeMainThread(findPid(/epochd.run/));
      await assertServedFor(20);
    });

    await step("the roll completes beside 20 busy loops", async () => {
      await using _ = startBusyLoops();
      await setImage("1.39.3");
      await waitForPods("1.39.3");
      await history.untilCaughtUp();
      await assertServedFor(1);
      for (const client of clients) assert.deepEqual((await client.stop()).epochs, [0, 1]);
    });
  },
);

/** Starts 20 busy loops. Each has its own session, because autogroup scheduling gives a session one share of the CPU. */
function startBusyLoops(): AsyncDisposable {
  const loops = new AsyncDisposableStack();
  for (let count = 0; count < 20; count++) {
    loops.use(new Deno.Command("setsid", { args: ["sh", "-c", "while :; do :; done"] }).spawn());
  }
  return loops;
}
