/**
 * Tests a fleet of two nodes under Helm 4's `--wait` and Helm 3's `--force`.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { FleetStatus } from "../../lib/fleet/status.ts";
import { until } from "../support/until.ts";
import { helmPath, installProgram } from "./support/binaries.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { listPods } from "./support/pods.ts";
import { chartDir, FLEET_VALUES_PATH, LISTEN_PORT, UPSTREAM_PORT } from "./support/release.ts";
import { RemoteTraffic } from "./support/remote_traffic.ts";

const NAME = "edge-epochd";
const POLL_OPTIONS = { timeoutMs: 180_000, everyMs: 500 };
const SHORT_TIMES = "settings.probation=5s,settings.drain_time=1s,settings.concurrency=1,operator.replicas=1";
const NEW_IMAGE = "--set=envoy.image.tag=1.40.2";

await clusterTest("Helm upgrades a fleet", { level: "restricted", nodes: 2 }, async ({ cluster, directory, step }) => {
  const helm4 = await installProgram("helm4");
  const kubectl = (...args: string[]) => cluster.kubectl("-n", NAMESPACE, ...args);
  const get = (kind: string, suffix = "") => cluster.kubectlJson("-n", NAMESPACE, "get", kind, NAME + suffix);
  const listEnvoyPods = () => listPods(cluster, NAMESPACE, "app.kubernetes.io/name=epochd");
  const upgrade = async (helm: string, ...flags: string[]) => {
    const args = ["upgrade", "--install", "edge", chartDir, "-n", NAMESPACE, "-f", FLEET_VALUES_PATH];
    const { code, stderr } = await cluster.runInNodeNetwork(helm, [...args, "--set", SHORT_TIMES, ...flags]);
    assert.equal(code, 0, stderr);
  };
  const waitForStatus = (...expected: string[]) =>
    until(`the fleet and its nodes are ${expected}`, async () => {
      const { metadata, status } = await get("envoyfleet");
      const { phase, members, observedGeneration } = status as FleetStatus;
      assert.deepEqual([phase, ...members!.map(({ state }) => state)], expected);
      return observedGeneration === metadata.generation;
    }, POLL_OPTIONS);
  const startTraffic = async () =>
    RemoteTraffic.start(cluster, {
      hostname: (await get("service")).spec.clusterIP,
      port: 80,
      upstreamPort: UPSTREAM_PORT,
      requestsPerSecond: 100,
    });
  /** Replaces the pod on node2, and returns the HTTP status that the new one responds with. */
  const replacePod = async () => {
    const find = async () => (await listEnvoyPods()).find(({ node, ready }) => node === "node2" && ready);
    await kubectl("delete", "pod", (await find())!.name);
    const { ip } = await until("the new pod is Ready", find, POLL_OPTIONS);
    const args = ["-s", "-m", "30", "-o", "/dev/null", "-w", "%{http_code}", `http://${ip}:${LISTEN_PORT}/`];
    return (await cluster.runInNodeNetwork("curl", args)).stdout;
  };

  await step(
    "--wait returns when an image has been rolled out in place, and for an upgrade without changes",
    async () => {
      await upgrade(helm4, "--wait");
      const before = await listEnvoyPods();
      await using traffic = await startTraffic();
      await upgrade(helm4, "--wait", NEW_IMAGE);
      assert.equal((await get("envoyfleet")).status.proven.images.a, "localhost/envoy:1.40.2");
      assert.equal((await get("daemonset")).status.updatedNumberScheduled, 2);
      await upgrade(helm4, "--wait", NEW_IMAGE);
      assert.deepEqual((await listEnvoyPods()).map(({ uid }) => uid), before.map(({ uid }) => uid));
      assert.deepEqual((await traffic.stop()).failures, []);
    },
  );

  await step("a change that needs new pods does not count as updated", async () => {
    await upgrade(helm4, NEW_IMAGE, "--set=dnsConfig.searches={example}");
    await kubectl("wait", "--for=condition=NeedsNewPods", `envoyfleet/${NAME}`, "--timeout=120s");
    assert.equal((await get("daemonset")).status.updatedNumberScheduled ?? 0, 0);
    await upgrade(helm4, "--wait", NEW_IMAGE);
  });

  await step("after --force, a new pod does not get the bootstrap that failed on the canary", async () => {
    const good: string = (await get("configmap", "-bootstrap")).data["envoy.yaml"];
    const bad = `--set-file=envoy.bootstrap=${directory.write("bad.yaml", good.replace("status: 200", "status: 503"))}`;
    {
      await using _traffic = await startTraffic();
      await upgrade(helmPath, NEW_IMAGE, bad);
      await waitForStatus("Stopped", "failed", "held");
    }
    await kubectl("patch", "envoyfleet", NAME, "--type=merge", "-p", '{"spec": {"paused": true}}');
    await waitForStatus("Stopped", "failed", "held");
    const { data: credentials } = await get("secret", "-credentials");
    await upgrade(helmPath, NEW_IMAGE, bad, "--force");
    assert.equal(await replacePod(), "200");
    await waitForStatus("Stopped", "failed", "held");
    assert.deepEqual((await get("secret", "-credentials")).data, credentials);
    const { spec, status } = await get("envoyfleet");
    assert.deepEqual([spec.paused, status.controls.paused], [undefined, true]);
  });

  await step("a pod that does start with the failed bootstrap is not current, and is rolled back", async () => {
    await kubectl("delete", "configmap", `${NAME}-approved`);
    assert.equal(await replacePod(), "503");
    await waitForStatus("Stopped", "failed", "failed");
    await kubectl("patch", "envoyfleet", NAME, "--type=merge", "-p", '{"spec": {"paused": false}}');
    await upgrade(helmPath, NEW_IMAGE);
    await waitForStatus("Current", "current", "current");
    assert.match((await get("configmap", "-approved")).data["envoy.yaml"], /status: 200/);
  });
});
