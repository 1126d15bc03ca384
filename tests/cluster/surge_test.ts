/**
 * Tests the chart's migration to surge rollouts, and those rollouts, on a real node where hostNetwork pods hand off to
 * each other.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { EnvoyVersion } from "../support/envoy/envoys.ts";
import { until } from "../support/until.ts";
import { NODE_ADDRESS } from "./support/cluster.ts";
import { listDirectoryOnNode, processesOfPod } from "./support/node.ts";
import { listPods, onlyPod, PodHistory, type PodView } from "./support/pods.ts";
import { ADMIN_PORT, buildChartBootstrap, HelmRelease, LISTEN_PORT, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";

const POLL_OPTIONS = { timeoutMs: 120_000, everyMs: 250 };
const ROLLS = 5;
const TIMES = {
  "hostNetwork": true,
  "settings.drain_time": "3s",
  "settings.parent_shutdown_time": "5s",
  "terminationGracePeriodSeconds": 30,
};
const CROSS_POD = { ...TIMES, "hotRestart.crossPod": true };
const SURGE = { ...CROSS_POD, "hotRestart.surge": true };

await clusterTest(
  "the chart rolls pods on Kubernetes without a failed request",
  { level: "privileged" },
  async ({ cluster, step }) => {
    const release = new HelmRelease(cluster, NAMESPACE, "epochd");
    const pod = () => onlyPod(cluster, NAMESPACE, "epochd");
    /** Waits until a single Ready pod has replaced `before`, and returns it. */
    const waitForReplacement = (before: PodView) =>
      until("only the new pod exists and it is Ready", async () => {
        const [only, ...others] = await listPods(cluster, NAMESPACE, "epochd");
        return others.length === 0 && only?.ready && only.uid !== before.uid ? only : undefined;
      }, POLL_OPTIONS);
    const newestEpoch = async (name: string) => (await release.fetchEpochdStatus(name)).epochs.at(-1)!.epoch as number;

    /** Runs `act` under traffic, and asserts that no request fails and that some pod is Ready at all times. */
    const assertNoDowntime = async (act: () => Promise<void>) => {
      await using history = new PodHistory(cluster, NAMESPACE, "epochd");
      await using traffic = await RemoteTraffic.start(cluster, {
        hostname: NODE_ADDRESS,
        port: LISTEN_PORT,
        upstreamPort: UPSTREAM_PORT,
        requestsPerSecond: 300,
        // Streams are shorter than a predecessor's drain, and one is always open when a new epoch becomes LIVE.
        heldStreams: 2,
        stream: { chunks: 20, everyMs: 50 },
        admin: { port: ADMIN_PORT },
      });
      await act();
      const enough = async () => (await traffic.snapshot()).requests >= 1_500;
      await until("1500 requests were sent", enough, POLL_OPTIONS);
      const report = await traffic.stop();
      assert.equal(report.failed, 0, JSON.stringify(report.failures));
      assert.deepEqual([report.streamsBroken, report.streamsComplete > 0], [0, true], JSON.stringify(report.failures));
      await history.untilCaughtUp();
      assert.deepEqual(history.unready, []);
      return { report, exitCodes: history.exitCodes };
    };

    await step("install, with hot restart in place", async () => {
      await release.installOrUpgradeAndWait({ generation: "first", envoyVersion: "1.40.2", set: TIMES });
      // Wait explicitly, because a DaemonSet that its controller has not processed yet counts as rolled out.
      await until("the pod is Ready", async () => (await pod()).ready, POLL_OPTIONS);
    });

    await step("enabling surge directly is refused, and the error names the pods that cannot hand off", async () => {
      const { name } = await pod();
      const { code, stderr } = await release.tryInstallOrUpgrade({
        generation: "first",
        envoyVersion: "1.40.2",
        set: SURGE,
      });
      assert.notEqual(code, 0);
      assert.match(
        stderr,
        new RegExp(`hotRestart.surge requires .* 1 cannot \\(${name}\\)\\. Upgrade with hotRestart.surge=false`),
      );
      assert.equal((await pod()).name, name);
    });

    await step("enabling crossPod deletes the old pod before starting the new one", async () => {
      const before = await pod();
      await release.installOrUpgradeAndWait({ generation: "first", envoyVersion: "1.40.2", set: CROSS_POD });
      const after = await waitForReplacement(before);
      assert.equal(await newestEpoch(after.name), 0);
    });

    await step("enabling surge afterwards only changes the update strategy and replaces no pod", async () => {
      const before = await pod();
      await release.installOrUpgradeAndWait({ generation: "first", envoyVersion: "1.40.2", set: SURGE });
      assert.equal((await pod()).uid, before.uid);
    });

    for (let roll = 1; roll <= ROLLS; roll++) {
      const envoyVersion: EnvoyVersion = roll % 2 === 1 ? "1.39.3" : "1.40.2";
      await step(`roll ${roll}, to Envoy ${envoyVersion}: the new pod takes over`, async () => {
        const before = await pod();
        const { report, exitCodes } = await assertNoDowntime(async () => {
          await release.installOrUpgradeAndWait({ generation: "first", envoyVersion, set: SURGE });
          await waitForReplacement(before);
        });
        assert.deepEqual(exitCodes, [0]);
        assert.deepEqual(report.epochs, [roll - 1, roll]);
        assert.ok(report.envoyVersions.some((version) => version.includes(envoyVersion)));
        const after = await pod();
        assert.deepEqual([await newestEpoch(after.name), after.restarts], [roll, 0]);
        await until(
          "all processes of the old pod have exited",
          () => processesOfPod(before.uid).length === 0,
          POLL_OPTIONS,
        );
      });
    }

    await step("a bootstrap edit causes a handoff within the pod", async () => {
      const before = await pod();
      const { report } = await assertNoDowntime(async () => {
        await release.editBootstrap(buildChartBootstrap("second"));
        await until("the next epoch serves", async () => await newestEpoch(before.name) === ROLLS + 1, POLL_OPTIONS);
      });
      assert.deepEqual(report.generations, ["first", "second"]);
      assert.equal((await pod()).uid, before.uid);
    });

    await step("changing the bootstrap and the image in one upgrade drops no requests", async () => {
      const before = await pod();
      const { report } = await assertNoDowntime(async () => {
        await release.installOrUpgradeAndWait({ generation: "third", envoyVersion: "1.40.2", set: SURGE });
        const after = await waitForReplacement(before);
        // Do not check the epoch number: the old pod may have hot restarted into the new bootstrap before it was
        // replaced.
        await until(
          "only one epoch is running",
          async () => (await release.fetchEpochdStatus(after.name)).epochs.length === 1,
          POLL_OPTIONS,
        );
      });
      assert.deepEqual(report.generations, ["second", "third"]);
    });

    await step("a pod that never becomes Ready blocks the rollout until it is rolled back", async () => {
      const before = await pod();
      await assertNoDowntime(async () => {
        // An unknown Envoy flag makes every start of the new pod fail.
        const set = { ...SURGE, "envoy.args[0]": "--no-such-flag", "validation.enabled": false };
        const { code, stderr } = await release.tryInstallOrUpgrade({
          generation: "third",
          envoyVersion: "1.40.2",
          set,
        });
        assert.equal(code, 0, stderr);
        const failing = async () => (await listPods(cluster, NAMESPACE, "epochd")).find(({ restarts }) => restarts > 0);
        const bad = await until("the new pod has failed", failing, POLL_OPTIONS);
        assert.equal(bad.ready, false);
        // Poll, because the log is unavailable while kubelet restarts the container.
        const hasLoggedReason = async () => /no-such-flag/.test(await release.readPodLog(bad.name));
        await until("the new pod has logged the reason", hasLoggedReason, POLL_OPTIONS);
        await cluster.helm("rollback", "epochd", "-n", NAMESPACE);
        await release.waitForRollout();
        await until("the failed pod is gone", async () => (await pod()).uid === before.uid, POLL_OPTIONS);
      });
    });

    const serving = async () => (await listPods(cluster, NAMESPACE, "epochd")).find(({ ready }) => ready)!;

    await step(
      "with a typo in the ConfigMap, a deleted pod's replacement takes over with the last good bootstrap",
      async () => {
        await release.editBootstrap(`${buildChartBootstrap("typo")}no_such_field: 1\n`);
        // The second pod to be deleted has never had a valid file.
        for (const _ of [1, 2]) {
          const before = await pod();
          const isRefused = async () =>
            /refused/.test((await release.exec(before.name, "epochd", "status", "--check")).stdout);
          await until("the pod has refused the typo", isRefused, POLL_OPTIONS);
          await using traffic = await RemoteTraffic.start(cluster, {
            hostname: NODE_ADDRESS,
            port: LISTEN_PORT,
            upstreamPort: UPSTREAM_PORT,
          });
          await cluster.kubectl("-n", NAMESPACE, "delete", "pod", before.name);
          const { restarts } = await waitForReplacement(before);
          const { failed, failures, generations, epochs } = await traffic.stop();
          assert.deepEqual(
            [failed, generations, epochs.length, restarts],
            [0, ["third"], 2, 0],
            JSON.stringify(failures),
          );
        }
      },
    );

    await step("a roll stalls until the typo is fixed", async () => {
      const before = await pod();
      await assertNoDowntime(async () => {
        await cluster.kubectl("-n", NAMESPACE, "rollout", "restart", "ds/epochd");
        const hasFailed = async () =>
          (await listPods(cluster, NAMESPACE, "epochd")).some(({ restarts }) => restarts > 1);
        await until("the new pod has failed twice", hasFailed, POLL_OPTIONS);
        assert.deepEqual(await serving(), before);
        await release.editBootstrap(buildChartBootstrap("third"));
        await waitForReplacement(before);
      });
    });

    await step("a crash of Envoy restarts the container, which serves again", async () => {
      const before = await pod();
      const envoy = processesOfPod(before.uid).find(({ command }) => command.startsWith("/usr/local/bin/envoy"));
      Deno.kill(envoy!.pid, "SIGKILL");
      await until("the container is back and Ready", async () => {
        const now = await pod();
        return now.restarts > before.restarts && now.ready;
      }, POLL_OPTIONS);
    });

    await step("kubectl rollout restart still drops no requests after the crash", async () => {
      const before = await pod();
      const { exitCodes } = await assertNoDowntime(async () => {
        await cluster.kubectl("-n", NAMESPACE, "rollout", "restart", "ds/epochd");
        await waitForReplacement(before);
      });
      assert.deepEqual(exitCodes, [0]);
    });

    await step("changing the base id while surge is enabled is refused", async () => {
      const set = { ...SURGE, "settings.base_id": 2 };
      const { code, stderr } = await release.tryInstallOrUpgrade({ generation: "third", envoyVersion: "1.40.2", set });
      assert.notEqual(code, 0);
      assert.match(stderr, /1 cannot \(.*\)\. Upgrade with hotRestart\.surge=false first.*base-id=2 user=65532:65532/);
    });

    await step("uninstalling leaves no processes and only two host directories", async () => {
      const { uid } = await pod();
      await release.uninstall();
      await until("the release's resources are deleted", async () => {
        const kinds = "daemonsets,pods,configmaps,serviceaccounts,secrets";
        const { items } = await cluster.kubectlJson(
          "-n",
          NAMESPACE,
          "get",
          kinds,
          "-l",
          "app.kubernetes.io/instance=epochd",
        );
        return items.length === 0 && processesOfPod(uid).length === 0;
      }, POLL_OPTIONS);
      assert.deepEqual(listDirectoryOnNode("/run/epochd"), [`${NAMESPACE}-epochd`]);
      assert.deepEqual(listDirectoryOnNode("/dev/shm/epochd"), [`${NAMESPACE}-epochd`]);
    });
  },
);
