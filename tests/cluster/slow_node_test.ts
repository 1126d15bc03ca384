/**
 * Tests that slowness does not cost a serving pod its readiness. During a surge roll Kubernetes would delete it.
 *
 * @module
 */
import assert from "node:assert/strict";
import { freezeMainThread } from "../support/system/deadlock.ts";
import { until } from "../support/until.ts";
import { NODE_ADDRESS } from "./support/cluster.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { processesOfPod } from "./support/node.ts";
import { listPods, onlyPod, PodHistory, type PodView } from "./support/pods.ts";
import { HelmRelease, LISTEN_PORT, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";

const POLL_OPTIONS = { timeoutMs: 400_000, everyMs: 1_000 };
const SURGE = { "hostNetwork": true, "hotRestart.crossPod": true, "hotRestart.surge": true };
const REQUESTS_PER_SECOND = 50;

await clusterTest(
  "a surge roll deletes no slow pod that serves",
  { level: "privileged" },
  async ({ cluster, step }) => {
    const release = new HelmRelease(cluster, NAMESPACE, "epochd");
    const kubectl = (...args: string[]) => cluster.kubectl("-n", NAMESPACE, ...args);
    const waitForOnlyPod = (except?: PodView) =>
      until("one pod is left, and it is Ready", async () => {
        const pod = await onlyPod(cluster, NAMESPACE, "epochd");
        return pod.ready && pod.uid !== except?.uid && pod;
      }, POLL_OPTIONS);
    await release.installOrUpgradeAndWait({ generation: "first", envoyVersion: "1.40.2", set: SURGE });
    const old = await waitForOnlyPod();
    const findPid = (command: RegExp) => processesOfPod(old.uid).find((one) => command.test(one.command))!.pid;

    await using history = new PodHistory(cluster, NAMESPACE, "epochd");
    await using traffic = await RemoteTraffic.start(cluster, {
      hostname: NODE_ADDRESS,
      port: LISTEN_PORT,
      upstreamPort: UPSTREAM_PORT,
      requestsPerSecond: REQUESTS_PER_SECOND,
      timeoutMs: 60_000,
    });
    const assertServedFor = async (seconds: number) => {
      const goal = (await traffic.snapshot()).requests + seconds * REQUESTS_PER_SECOND;
      await until("the requests were sent", async () => (await traffic.snapshot()).requests >= goal, POLL_OPTIONS);
      assert.deepEqual((await traffic.snapshot()).failures, []);
      assert.deepEqual(history.changes.filter(({ pods }) => !pods.some((pod) => pod.ready && !pod.terminating)), []);
    };

    await step("Envoy's main thread pauses while the new pod's image cannot be pulled", async () => {
      await kubectl("set", "image", "ds/epochd", "envoy=localhost/envoy:missing");
      await until("the new pod exists", async () => (await listPods(cluster, NAMESPACE, "epochd")).length === 2);
      await using _ = await freezeMainThread(findPid(/^\/usr\/local\/bin\/envoy/));
      await assertServedFor(20);
    });

    await step("epochd pauses while the new pod's image cannot be pulled", async () => {
      await using _ = await freezeMainThread(findPid(/epochd.run/));
      await assertServedFor(20);
    });

    await step("the roll completes beside 20 busy loops", async () => {
      await using loops = new AsyncDisposableStack();
      for (let count = 0; count < 20; count++) {
        // With autogroup scheduling, all processes of one session would get a single share of the CPU.
        loops.use(new Deno.Command("setsid", { args: ["sh", "-c", "while :; do :; done"] }).spawn());
      }
      await kubectl("set", "image", "ds/epochd", "envoy=localhost/envoy:1.39.3");
      await waitForOnlyPod(old);
      await history.untilCaughtUp();
      await assertServedFor(1);
      assert.deepEqual((await traffic.stop()).epochs, [0, 1]);
    });
  },
);
