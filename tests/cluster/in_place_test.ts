/**
 * Tests the Helm chart without crossPod on a real Kubernetes node, with pod networking and `restricted` Pod Security.
 *
 * @module
 */
import assert from "node:assert/strict";
import { envoyPath } from "../support/envoy/envoys.ts";
import { until } from "../support/until.ts";
import { processesOfPod } from "./support/node.ts";
import { USER_CONTAINER, userBootstrapConfigMap, writeUserDaemonSetKustomizations } from "./support/user_workload.ts";
import { listPods, onlyPod, PodHistory } from "./support/pods.ts";
import { buildChartBootstrap, HelmRelease, LISTEN_PORT, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";

/** Store pushed binaries in the pod's emptyDir. */
const binaryStoreValues = { "settings.binary_dir": "/run/epochd/slots" };

await clusterTest(
  "the chart hot restarts in place on Kubernetes",
  { level: "restricted" },
  async ({ cluster, directory, step }) => {
    const release = new HelmRelease(cluster, NAMESPACE, "epochd");
    const pod = () => onlyPod(cluster, NAMESPACE, "epochd");
    const epochs = async (name: string) =>
      // deno-lint-ignore no-explicit-any
      (await release.fetchEpochdStatus(name)).epochs.map(({ epoch, role }: any) => `${epoch} ${role}`).join();

    await step("install", async () => {
      await release.installOrUpgradeAndWait({ generation: "first", envoyVersion: "1.40.2", set: binaryStoreValues });
      // Wait explicitly, because a DaemonSet that its controller has not processed yet counts as rolled out.
      await until("the pod is Ready", async () => (await pod()).ready, { timeoutMs: 120_000, everyMs: 250 });
      assert.equal((await pod()).restarts, 0);
    });

    await step("epochd commands work in an image without a shell", async () => {
      const { name } = await pod();
      assert.equal(await epochs(name), "0 newest");
      const shell = await release.exec(name, "sh", "-c", "true");
      assert.notEqual(shell.code, 0);
      const probe = await release.exec(name, "epochd-probe", "--ready-marker", "/run/epochd/ready");
      assert.deepEqual(probe, { code: 0, stdout: "", stderr: "" });
    });

    await step("bootstrap edits cause handoffs within the pod and drop no requests", async () => {
      const before = await pod();
      await using history = new PodHistory(cluster, NAMESPACE, "epochd");
      await using traffic = await RemoteTraffic.start(cluster, {
        hostname: before.ip,
        port: LISTEN_PORT,
        upstreamPort: UPSTREAM_PORT,
        requestsPerSecond: 200,
      });
      const pollOptions = { timeoutMs: 120_000, everyMs: 250 };
      await release.installOrUpgradeAndWait({ generation: "second", envoyVersion: "1.40.2", set: binaryStoreValues });
      await traffic.holdStream({ chunks: 60, everyMs: 100 });
      await until("the second epoch serves", async () => (await epochs(before.name)).includes("1 newest"), pollOptions);

      // Envoy rejects this bootstrap, so the serving epoch stays.
      await release.editBootstrap(buildChartBootstrap("third").replace("static_resources", "static_resource"));
      const refused = async () => (await release.fetchEpochdStatus(before.name)).refused[0];
      const { refusal } = await until("the bootstrap is refused", refused, pollOptions);
      assert.equal(refusal.name, "bootstrap_invalid");
      assert.match(refusal.detail, /static_resource/);
      assert.equal((await pod()).ready, true);

      // The next valid bootstrap is applied.
      await release.editBootstrap(buildChartBootstrap("fourth"));
      await until("the third epoch serves alone", async () => (await epochs(before.name)) === "2 newest", pollOptions);

      const report = await traffic.stop();
      assert.equal(report.failed, 0, JSON.stringify(report.failures));
      assert.deepEqual([report.streamsComplete, report.streamsBroken], [1, 0]);
      assert.ok(report.requests >= 1_500, `only ${report.requests} requests`);
      assert.deepEqual(report.generations, ["first", "second", "fourth"]);
      assert.deepEqual(history.unready, []);
      const { uid, restarts } = await pod();
      assert.deepEqual({ uid, restarts }, { uid: before.uid, restarts: 0 });
    });

    await step(
      "a ConfigMap change overrides a setting made with `epochd config set`, without replacing the pod",
      async () => {
        const { name, uid } = await pod();
        const get = async (field: string) =>
          (await release.exec(name, "epochd", "config", "get", `services.envoy.${field}`)).stdout.trim();
        const tried = await release.exec(name, "epochd", "config", "set", "services.envoy.watchdog=7s");
        assert.equal(tried.code, 0, tried.stderr);
        assert.equal(await get("watchdog"), "7s");
        const { stdout } = await release.exec(name, "epochd", "status");
        assert.match(stdout, /services\.envoy\.watchdog is 7s, but 10s in the file/);
        const set = { ...binaryStoreValues, "settings.live_timeout": "50s" };
        await release.installOrUpgradeAndWait({ generation: "fourth", envoyVersion: "1.40.2", set });
        // Annotating the pod makes kubelet refresh its volumes immediately.
        await cluster.kubectl("-n", NAMESPACE, "annotate", "pod", name, "--overwrite", `looked-at=${Date.now()}`);
        const pollOptions = { timeoutMs: 120_000, everyMs: 250 };
        await until(
          "epochd has applied the new ConfigMap",
          async () => await get("live_timeout") === "50s",
          pollOptions,
        );
        assert.equal(await get("watchdog"), "10s");
        assert.deepEqual([(await pod()).uid, (await pod()).restarts], [uid, 0]);
      },
    );

    await step("an Envoy binary can be pushed through kubectl exec and rolled back in the same pod", async () => {
      const before = await pod();
      const run = (from: string, ...command: string[]) =>
        cluster.kubectlWithStdinFile(from, "-n", NAMESPACE, "exec", "-i", before.name, "-c", "envoy", "--", ...command);
      const newest = async () => (await release.fetchEpochdStatus(before.name)).epochs[0];
      await using traffic = await RemoteTraffic.start(cluster, {
        hostname: before.ip,
        port: LISTEN_PORT,
        upstreamPort: UPSTREAM_PORT,
        requestsPerSecond: 200,
      });
      const path = envoyPath("1.39.3");
      const digest = await sha256Of(path);
      const broken = await run(path, "epochd", "push", "-", "--sha256", "0".repeat(64), "--wait");
      assert.equal(broken.code, 1, broken.stdout);
      assert.equal((await newest()).version, "1.40.2");
      const pushed = await run(path, "epochd", "push", "-", "--sha256", digest, "--wait");
      assert.equal(pushed.code, 0, pushed.stdout);
      assert.equal((await newest()).version, "1.39.3");
      const { stdout: kept } = await release.exec(before.name, "epochd", "binaries", "--json");
      assert.match(kept, new RegExp(digest));
      const back = await release.exec(before.name, "epochd", "rollback", "--to", "installed", "--wait");
      assert.equal(back.code, 0, back.stderr);
      assert.equal((await newest()).version, "1.40.2");
      const report = await traffic.stop();
      assert.equal(report.failed, 0, JSON.stringify(report.failures));
      const { uid, restarts, ready } = await pod();
      assert.deepEqual({ uid, restarts, ready }, { uid: before.uid, restarts: 0, ready: true });
    });

    await step("the pod has no zombie processes", async () => {
      const { uid } = await pod();
      const processes = processesOfPod(uid);
      assert.ok(processes.some(({ command }) => command.includes("/opt/epochd/epochd run")), JSON.stringify(processes));
      // A probe process is briefly a zombie until containerd reaps it, so poll.
      await until("no process is a zombie", () => processesOfPod(uid).every(({ zombie }) => !zombie));
    });

    for (const [what, pattern] of [["Envoy", "/usr/local/bin/envoy"], ["epochd", "/opt/epochd/epochd run"]] as const) {
      await step(`a crash of ${what} restarts the container, and it serves again`, async () => {
        const before = await pod();
        // The death of a draining Envoy would not restart the container.
        await until("only the serving Envoy is left", async () => /^\d+ newest$/.test(await epochs(before.name)));
        const victim = processesOfPod(before.uid).find(({ command }) => command.startsWith(pattern));
        assert.ok(victim, `no ${what} in the pod`);
        Deno.kill(victim.pid, "SIGKILL");
        const recovered = await until("the container is back and Ready", async () => {
          const now = await pod();
          return now.restarts > before.restarts && now.ready ? now : undefined;
        }, { timeoutMs: 120_000, everyMs: 250 });
        assert.equal(recovered.uid, before.uid);
        assert.equal(await epochs(recovered.name), "0 newest");
        const left = processesOfPod(before.uid).filter(({ command }) => command.startsWith("/usr/local/bin/envoy"));
        assert.equal(left.length, 1, JSON.stringify(left));
      });
    }

    await step("changing the image and using a port below 1024 replaces the pod", async () => {
      const before = await pod();
      // Use the sysctl that values.yaml recommends for ports below 1024.
      const sysctl = "podSecurityContext.sysctls[0]";
      await release.installOrUpgradeAndWait(
        { generation: "fourth", envoyVersion: "1.39.3", listenPort: 80 },
        ...["--set", `${sysctl}.name=net.ipv4.ip_unprivileged_port_start`, "--set-string", `${sysctl}.value=0`],
      );
      const after = await until("only the new pod exists", async () => {
        const [only, ...others] = await listPods(cluster, NAMESPACE, "epochd");
        return others.length === 0 && only !== undefined && only.ready && only.uid !== before.uid ? only : undefined;
      }, { timeoutMs: 120_000 });
      assert.equal(after.image, "localhost/envoy:1.39.3");
      const { stdout } = await cluster.runInNodeNetwork("curl", ["--silent", "--fail", `http://${after.ip}:80/direct`]);
      assert.notEqual(stdout, "");
    });

    await step("with hotRestart disabled, Envoy runs without epochd", async () => {
      await release.installOrUpgradeAndWait({
        generation: "fifth",
        envoyVersion: "1.40.2",
        set: { "hotRestart.enabled": false, "plainReadinessProbe.tcpSocket.port": LISTEN_PORT },
      });
      const plain = await until("the plain pod is Ready", async () => {
        const [only, ...others] = await listPods(cluster, NAMESPACE, "epochd");
        return others.length === 0 && only?.ready && only.image === "localhost/envoy:1.40.2" ? only : undefined;
      }, { timeoutMs: 120_000 });
      const commands = processesOfPod(plain.uid).map(({ command }) => command);
      assert.deepEqual(commands.filter((command) => command !== "/pause"), [
        "/usr/local/bin/envoy -c /etc/envoy/envoy.yaml",
      ]);
    });

    await step("uninstalling removes all resources and processes", async () => {
      const { uid } = await pod();
      await release.uninstall();
      const isClean = async () => {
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
      };
      await until("the release's resources are deleted", isClean, { timeoutMs: 120_000 });
    });

    await step("the Kustomize component adds epochd to an existing DaemonSet", async () => {
      const { plain, withEpochd } = writeUserDaemonSetKustomizations(directory);
      const own = new HelmRelease(cluster, NAMESPACE, "own", USER_CONTAINER);
      const ownPod = () => onlyPod(cluster, NAMESPACE, "own");
      await cluster.kubectl("-n", NAMESPACE, "apply", "-k", plain);
      await own.waitForRollout();
      const before = await ownPod();
      await cluster.kubectl("-n", NAMESPACE, "apply", "-k", withEpochd);
      await own.waitForRollout();
      const after = await until("only the pod with epochd exists", async () => {
        const [only, ...others] = await listPods(cluster, NAMESPACE, "own");
        return others.length === 0 && only?.uid !== before.uid ? only : undefined;
      }, { timeoutMs: 120_000 });
      await cluster.apply(userBootstrapConfigMap("second"), NAMESPACE);
      const served = async () => (await own.fetchEpochdStatus(after!.name)).epochs.at(-1).epoch === 1;
      await until("the bootstrap edit has started a second epoch", served, { timeoutMs: 120_000, everyMs: 250 });
    });
  },
);

async function sha256Of(path: string): Promise<string> {
  const digest = await crypto.subtle.digest("SHA-256", await Deno.readFile(path));
  return Array.from(new Uint8Array(digest), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
