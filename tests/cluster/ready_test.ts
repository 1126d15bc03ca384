/**
 * Tests that an EnvoyFleet can gate a sync: `kubectl wait`, kstatus, Argo CD's health check and
 * `epochd fleet status --watch` pass only when the release's last change is on the node.
 *
 * @module
 */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { sha256 } from "../../lib/base/content.ts";
import { distDir } from "../../tools/compile.ts";
import { computeHealth, FAILED, HEALTHY, PROGRESSING } from "../support/gitops/health.ts";
import { operatorImage, writeImageArchives } from "../support/images.ts";
import { until } from "../support/until.ts";
import { kubectlPath } from "./support/binaries.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { buildChartBootstrap, HelmRelease, type ReleaseValues } from "./support/release.ts";

const NAME = "epochd";
const FLEET = `envoyfleet/${NAME}`;
const TIMEOUT = "--timeout=180s";
const VALUES = {
  "hotRestart.slots": true,
  "settings.drain_time": "1s",
  "settings.parent_shutdown_time": "2s",
  "settings.probation": "2s",
  "metrics.enabled": true,
  "operator.enabled": true,
  "operator.replicas": 1,
  "operator.image.repository": "localhost/epochd-operator",
  "operator.image.tag": "test",
  "operator.image.pullPolicy": "Never",
};

await clusterTest("an EnvoyFleet is Ready only when the last change is everywhere", { level: "restricted" }, async (
  { cluster, directory, step },
) => {
  const images = [await operatorImage("localhost/epochd-operator:test")];
  await cluster.loadImages(...await writeImageArchives(images, directory.path));
  const release = new HelmRelease(cluster, NAMESPACE, NAME, "envoy-a");
  const first: ReleaseValues = { generation: "first", envoyVersion: "1.39.3", set: VALUES };
  const second: ReleaseValues = { generation: "second", envoyVersion: "1.40.2", set: VALUES };

  const kubectl = (...args: string[]) => cluster.kubectl("-n", NAMESPACE, ...args);
  const get = (...args: string[]) => cluster.kubectlJson("-n", NAMESPACE, "get", ...args);
  const runFleetCommand = (...args: string[]) =>
    cluster.runInNodeNetwork("env", [
      ...[`PATH=${dirname(kubectlPath)}`, join(distDir, "epochd")],
      ...["fleet", ...args, NAME, "-n", NAMESPACE],
    ]);
  const watch = (timeout: string) => runFleetCommand("status", "--watch", timeout);
  const wait = (timeout: string) =>
    cluster.tryKubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", FLEET, timeout);

  async function upgrade(values: ReleaseValues, ...more: string[]): Promise<void> {
    const { code, stderr } = await release.tryInstallOrUpgrade(values, ...more);
    assert.equal(code, 0, stderr);
  }

  /** Checks every gate once, without waiting, and returns how kstatus and Argo CD judge the fleet. */
  async function assertNoGatePasses() {
    const [fleet, waited, watched] = await Promise.all([get(FLEET), wait("--timeout=0"), watch("--timeout=1ms")]);
    assert.match(waited.stderr, /condition not met/);
    assert.match(watched.stderr, /is stalled|is not Ready after/);
    assert.deepEqual([waited.code, watched.code], [1, 1]);
    const health = await computeHealth(fleet);
    assert.ok(health.kstatus !== HEALTHY.kstatus && health.argo !== HEALTHY.argo, JSON.stringify(health));
    return health;
  }

  /** Waits with --watch, and asserts that the node already runs `values` when it returns and that all gates agree. */
  async function assertAllGatesPass({ generation, envoyVersion }: ReleaseValues): Promise<void> {
    const watched = await watch(TIMEOUT);
    assert.equal(watched.code, 0, watched.stderr);
    const fleet = await get(FLEET);
    const [{ envoy, bootstrap }] = fleet.status.members;
    assert.deepEqual([envoy, bootstrap], [envoyVersion, sha256(buildChartBootstrap(generation)).slice(0, 12)]);
    assert.equal((await wait("--timeout=0")).code, 0);
    assert.deepEqual(await computeHealth(fleet), HEALTHY);
  }

  async function assertStalls(reason: RegExp): Promise<void> {
    const { code, stderr } = await watch(TIMEOUT);
    assert.match(stderr, reason);
    assert.equal(code, 1);
    assert.deepEqual(await assertNoGatePasses(), FAILED);
  }

  await step("one helm install creates the CRD and a fleet that becomes Ready", async () => {
    await upgrade(first);
    await assertAllGatesPass(first);
  });

  await step("no gate passes while the operator is scaled to 0", async () => {
    await kubectl("scale", `deploy/${NAME}-operator`, "--replicas=0");
    await kubectl("wait", "--for=delete", "pod", "-l", `app.kubernetes.io/name=${NAME}-operator`, TIMEOUT);
    assert.equal((await runFleetCommand("pause")).code, 0);
    // Helm would restore the replica, and the chart's schema does not allow 0.
    await upgrade({ ...second, set: { ...VALUES, "operator.replicas": 0 } }, "--skip-schema-validation");
    assert.deepEqual(await assertNoGatePasses(), PROGRESSING);
  });

  await step("helm upgrade keeps a pause", async () => {
    await upgrade(second);
    assert.equal((await get(FLEET)).spec.paused, true);
    assert.equal((await runFleetCommand("resume")).code, 0);
  });

  await step("all gates pass once a new bootstrap and image are on the node", () => assertAllGatesPass(second));

  await step("kstatus reports the DaemonSet as current after that", async () => {
    await until(
      "the DaemonSet is current",
      async () => (await computeHealth(await get(`ds/${NAME}`))).kstatus === HEALTHY.kstatus,
    );
  });

  await step("a refused bootstrap passes no gate, stalls the fleet and is published as an Event", async () => {
    const bad = directory.write("bad.yaml", `${buildChartBootstrap("bad")}\nno_such_field: 1\n`);
    // Skip the hooks, which could reject the bootstrap before it is applied.
    await upgrade(second, "--set-file", `envoy.bootstrap=${bad}`, "--no-hooks");
    await assertNoGatePasses();
    await assertStalls(/is stalled: BootstrapRefused: .*no_such_field/);
  });

  await step("pods that differ from the template pass no gate", async () => {
    await upgrade({ ...second, set: { ...VALUES, terminationGracePeriodSeconds: 99 } });
    await assertNoGatePasses();
    await assertStalls(/is stalled: NeedsNewPods: /);
  });

  await step("all gates pass again after the revert, and the refusal was published once", async () => {
    await upgrade(second);
    await assertAllGatesPass(second);
    const events = await until("the Event exists", async () => {
      const selector = "reason=BootstrapRefused,involvedObject.kind=EnvoyFleet";
      const { items } = await get("events", "--field-selector", selector);
      return items.length > 0 ? items : undefined;
    });
    assert.equal(events.length, 1);
    assert.match(events[0].message, /^rollout of bootstrap:[0-9a-f]{12} stopped on node node1: .*no_such_field/);
  });
});
