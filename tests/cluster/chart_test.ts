/**
 * Tests the chart's native sidecars, privileged ports, validation hook and `helm test` on a real node.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parse, stringify } from "yaml";
import { until } from "../support/until.ts";
import { NODE_ADDRESS } from "./support/cluster.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { listPods, onlyPod } from "./support/pods.ts";
import { buildChartBootstrap, HelmRelease, LISTEN_PORT, readGuideValues, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";

const POLL_OPTIONS = { timeoutMs: 120_000, everyMs: 250 };
const RESTRICTED = "restricted";
const SIDECAR_START_S = 6;
const SIDECAR_SOCKET = { pipe: { path: "/sockets/sidecar.sock" } };

const toLoadAssignment = (name: string, address: object) => ({
  cluster_name: name,
  endpoints: [{ lb_endpoints: [{ endpoint: { address } }] }],
});

/**
 * Returns values for surge rollouts in which every request passes through a sidecar. The sidecar is an Envoy that starts
 * slowly, because it waits for a control plane that does not exist. Each pod needs its own `adminPort` for the probe.
 */
function buildSidecarValues(adminPort: number): object {
  const toAddress = (address: string, port_value: number) => ({ socket_address: { address, port_value } });
  const toCluster = (name: string, port: number) => ({
    name,
    load_assignment: toLoadAssignment(name, toAddress(NODE_ADDRESS, port)),
  });
  const proxy = {
    "@type": "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy",
    stat_prefix: "sidecar",
    cluster: "upstream",
  };
  const bootstrap = {
    node: { id: "sidecar", cluster: "sidecar" },
    admin: { address: toAddress("0.0.0.0", adminPort) },
    dynamic_resources: {
      cds_config: {
        initial_fetch_timeout: `${SIDECAR_START_S}s`,
        api_config_source: { api_type: "GRPC", grpc_services: [{ envoy_grpc: { cluster_name: "absent" } }] },
      },
    },
    static_resources: {
      listeners: [{ address: SIDECAR_SOCKET, filter_chains: [{ filters: [{ name: "proxy", typed_config: proxy }] }] }],
      clusters: [toCluster("upstream", UPSTREAM_PORT), toCluster("absent", 1)],
    },
  };
  const mounts = [{ name: "sockets", mountPath: "/sockets" }];
  return {
    hostNetwork: true,
    hotRestart: { crossPod: true, surge: true },
    settings: { drain_time: "3s", parent_shutdown_time: "5s" },
    extraVolumes: [{ name: "sockets", emptyDir: {} }],
    extraVolumeMounts: mounts,
    extraInitContainers: [{
      name: "sidecar",
      image: "localhost/envoy:1.40.2",
      imagePullPolicy: "Never",
      args: ["--disable-hot-restart", "--concurrency", "1", "--config-yaml", JSON.stringify(bootstrap)],
      restartPolicy: "Always",
      startupProbe: { httpGet: { path: "/ready", port: adminPort }, periodSeconds: 1, failureThreshold: 120 },
      volumeMounts: mounts,
    }],
  };
}

await clusterTest(
  "the chart waits for sidecars and reports refused bootstraps",
  { level: "privileged" },
  async ({ cluster, directory, step }) => {
    const withBootstrap = (text: string) => ["--set-file", `envoy.bootstrap=${directory.write("envoy.yaml", text)}`];
    const waitForReadyPod = (namespace: string, replacedUid?: string) =>
      until("the only pod is new and Ready", async () => {
        const [only, ...others] = await listPods(cluster, namespace, "epochd");
        return others.length === 0 && only?.ready && only.uid !== replacedUid ? only : undefined;
      }, POLL_OPTIONS);

    await step("a surge roll waits for a slow sidecar, and no request fails", async () => {
      const release = new HelmRelease(cluster, NAMESPACE, "epochd");
      const bootstrap = parse(buildChartBootstrap("first"));
      bootstrap.static_resources.clusters[0].load_assignment = toLoadAssignment("upstream", SIDECAR_SOCKET);
      const upgrade = (adminPort: number) =>
        release.installOrUpgradeAndWait(
          { generation: "first", envoyVersion: "1.40.2" },
          ...["--values", directory.write("values.json", JSON.stringify(buildSidecarValues(adminPort)))],
          ...withBootstrap(stringify(bootstrap)),
        );
      await upgrade(19_001);
      const before = await waitForReadyPod(NAMESPACE);
      await using traffic = await RemoteTraffic.start(cluster, {
        hostname: NODE_ADDRESS,
        port: LISTEN_PORT,
        upstreamPort: UPSTREAM_PORT,
        requestsPerSecond: 50,
      });
      await upgrade(19_002);
      const after = await waitForReadyPod(NAMESPACE, before.uid);
      const report = await traffic.stop();
      assert.deepEqual([report.failed, report.epochs], [0, [0, 1]], JSON.stringify(report.failures));
      const { status } = await cluster.kubectlJson("-n", NAMESPACE, "get", "pod", after.name);
      const [sidecarAtMs, envoyAtMs] = [status.initContainerStatuses.at(-1), status.containerStatuses[0]]
        .map(({ state }) => Date.parse(state.running.startedAt));
      assert.ok(envoyAtMs! - sidecarAtMs! >= (SIDECAR_START_S - 1) * 1000, "the sidecar was not slow");
      await release.uninstall();
    });

    for (const way of ["root", "sysctl"]) {
      await step(`Envoy listens on the node's port 80 and survives a surge roll (${way})`, async () => {
        await until(
          "no pod is left",
          async () => (await cluster.kubectlJson("-n", NAMESPACE, "get", "pods")).items.length === 0,
          POLL_OPTIONS,
        );
        await cluster.runInNodeNetwork("sysctl", [`net.ipv4.ip_unprivileged_port_start=${way === "root" ? 1024 : 80}`]);
        const values = directory.write("values.yaml", way === "root" ? readGuideValues("Listen on port 80") : "");
        // The previous release had the same name and another user, and has left its files on the node.
        const release = new HelmRelease(cluster, NAMESPACE, "epochd");
        const set = {
          "hostNetwork": true,
          "hotRestart.crossPod": true,
          "hotRestart.surge": true,
          "settings.drain_time": "3s",
        };
        const common = { generation: "first", listenPort: 80, set };
        await release.installOrUpgradeAndWait({ ...common, envoyVersion: "1.39.3" }, "-f", values);
        const before = await waitForReadyPod(NAMESPACE);
        await using traffic = await RemoteTraffic.start(cluster, {
          hostname: NODE_ADDRESS,
          port: 80,
          upstreamPort: UPSTREAM_PORT,
        });
        await release.installOrUpgradeAndWait({ ...common, envoyVersion: "1.40.2" }, "-f", values);
        const after = await waitForReadyPod(NAMESPACE, before.uid);
        const report = await traffic.stop();
        assert.deepEqual([report.failed, report.epochs], [0, [0, 1]], JSON.stringify(report.failures));
        assert.match((await release.exec(after.name, "epochd", "doctor")).stdout, / 0 warnings, 0 failed/);
        await release.uninstall();
      });
    }

    const release = new HelmRelease(cluster, RESTRICTED, "epochd");
    const set = { "validation.enabled": true, "networkPolicy.enabled": true };
    const values = { generation: "first", envoyVersion: "1.40.2", set } as const;
    const invalid = `${buildChartBootstrap("second")}no_such_field: 1\n`;
    const runHelmTest = (...flags: string[]) => cluster.tryHelm("test", "epochd", "-n", RESTRICTED, ...flags);

    await step("under the restricted level, the hook and helm test pass with a valid bootstrap", async () => {
      const labels = { "pod-security.kubernetes.io/enforce": "restricted" };
      await cluster.apply({ apiVersion: "v1", kind: "Namespace", metadata: { name: RESTRICTED, labels } });
      await until(
        "the default service account exists",
        async () => (await cluster.tryKubectl("-n", RESTRICTED, "get", "serviceaccount", "default")).code === 0,
        POLL_OPTIONS,
      );
      await release.installOrUpgradeAndWait(values);
      const { code, stdout, stderr } = await runHelmTest("--logs");
      assert.equal(code, 0, stdout + stderr);
      assert.match(stdout, /^epochd-\w+: serving: epoch 0\nbootstrap \w+ is served by 1 of 1 pod$/m);
    });

    await step("the hook fails an upgrade to an invalid bootstrap before anything is applied", async () => {
      const { code, stderr } = await release.tryInstallOrUpgrade(values, ...withBootstrap(invalid));
      assert.notEqual(code, 0);
      assert.match(stderr, /refused \(bootstrap_invalid\): .*no_such_field/);
      const { data } = await cluster.kubectlJson("-n", RESTRICTED, "get", "configmap", "epochd-bootstrap");
      assert.equal(data["envoy.yaml"], buildChartBootstrap("first"));
    });

    await step("without the hook, helm test reports the refusal and leaves no rights behind", async () => {
      await release.installOrUpgradeAndWait(values, "--no-hooks", ...withBootstrap(invalid));
      const { name } = await onlyPod(cluster, RESTRICTED, "epochd");
      // An annotation makes kubelet deliver the ConfigMap immediately.
      await cluster.kubectl("-n", RESTRICTED, "annotate", "pod", name, "synced=1");
      const { code, stderr } = await runHelmTest();
      assert.notEqual(code, 0);
      assert.match(stderr, new RegExp(`^${name}: refused: bootstrap_invalid: .*no_such_field.*; still serves `, "m"));
      assert.deepEqual((await cluster.kubectlJson("-n", RESTRICTED, "get", "roles,rolebindings")).items, []);
    });
  },
);
