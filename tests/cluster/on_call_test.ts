/**
 * Tests what an engineer on call relies on, in each mode of the chart: the scrapes, the alerts, and the commands through
 * `kubectl exec`.
 *
 * @module
 */
import assert from "node:assert/strict";
import { parseAllDocuments } from "yaml";
import type { Json } from "../support/envoy/listeners.ts";
import { until } from "../support/until.ts";
import { clusterTest, NAMESPACE } from "./support/fixture.ts";
import { onlyPod } from "./support/pods.ts";
import { startPrometheus } from "./support/prometheus.ts";
import { chartDir, IMAGE_FLAGS } from "./support/release.ts";

const POLL_OPTIONS = { timeoutMs: 120_000, everyMs: 500 };
const HTTP = "metrics.enabled=true,metrics.scheme=http";
/** One name is a prefix of the others, so that a selector by the pod's name would mix them up. */
const RELEASES = [
  { name: "epochd", set: `${HTTP},kind=Deployment,replicas=1`, containers: ["envoy"] },
  { name: "epochd-daemon", set: HTTP, containers: ["envoy"] },
  { name: "epochd-fleet", set: "operator.enabled=true,operator.replicas=1", containers: ["envoy-a", "envoy-b"] },
  {
    name: "epochd-surge",
    set: `${HTTP},hostNetwork=true,hotRestart.crossPod=true,hotRestart.surge=true`,
    containers: ["envoy"],
  },
];
const COMMANDS: readonly (readonly [command: string, output: RegExp])[] = [
  ["status", /^envoy: (serving|standing_by)/m],
  ["status --check", /^OK/],
  ["doctor", /ok +preflight[^]* 0 warnings, 0 failed/],
  ["events", /watching the bootstrap/],
  ["history", /revision +running/],
  ["config get", /envoy_config/],
  ["config diff", /^no differences/],
  ["validate --envoy-config /etc/envoy/envoy.yaml", /is valid/],
  ["version", /^epochd /],
];

await clusterTest("every mode can be monitored and debugged", { level: "privileged" }, async (fixture) => {
  const { cluster, step } = fixture;
  const kubectl = (...args: string[]) => cluster.kubectl("-n", NAMESPACE, ...args);
  const manifests: Json[] = [];
  for (const { name, set } of RELEASES) {
    const args = [name, chartDir, "-n", NAMESPACE, ...IMAGE_FLAGS, "--set", `settings.concurrency=1,${set}`];
    await cluster.helm("install", ...args);
    const monitoring = "--set=metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true";
    manifests.push(...parseAllDocuments(await cluster.helm("template", ...args, monitoring)).map((one) => one.toJS()));
  }
  await kubectl("wait", "--for=condition=Ready", "envoyfleet/epochd-fleet", "--timeout=180s");
  await kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=180s");
  const releases = await Promise.all(RELEASES.map(async (release) => {
    const selector = `app.kubernetes.io/name=epochd,app.kubernetes.io/instance=${release.name}`;
    return { ...release, pod: (await onlyPod(cluster, NAMESPACE, selector)).name };
  }));
  const pods = releases.map(({ pod }) => pod);
  const exec = (pod: string, container: string, command: string) =>
    cluster.tryKubectl("-n", NAMESPACE, "exec", pod, "-c", container, "--", "epochd", ...command.split(" "));

  await step("the debugging commands work in every container", async () => {
    for (const { pod, containers } of releases) {
      for (const container of containers) {
        for (const [command, output] of COMMANDS) {
          const { code, stdout, stderr } = await exec(pod, container, command);
          assert.ok(code === 0 && output.test(stdout), `${command} in ${pod}/${container}: ${code} ${stdout}${stderr}`);
        }
      }
    }
  });

  await using prometheus = await startPrometheus(fixture, manifests);
  const waitForSeries = (expression: string, label: string, expected: readonly string[]) =>
    until(`${expression} has the expected series`, async () => {
      assert.deepEqual((await prometheus.query(expression)).map((labels) => labels[label]).sort(), expected.toSorted());
      return true;
    }, POLL_OPTIONS);

  await step(
    "Prometheus scrapes epochd and Envoy in every pod, no target is down, and no alert is pending",
    async () => {
      await waitForSeries("epochd_ready == 1", "pod", pods);
      await waitForSeries("envoy_server_live == 1", "pod", pods);
      const containers = RELEASES.flatMap(({ containers }) => containers);
      await waitForSeries("up == 1", "container", [...containers, ...containers, "operator"]);
      await waitForSeries("up == 0", "pod", []);
      await waitForSeries("ALERTS", "alertname", []);
    },
  );

  await step("the rules of a release select only its own pod", async () => {
    const rules = manifests.filter(({ kind }) => kind === "PrometheusRule");
    for (const [at, { spec }] of rules.entries()) {
      await waitForSeries(spec.groups[0].rules[0].expr.replace("== 0", "== 1"), "pod", [pods[at]!]);
    }
  });

  await step("a refused bootstrap raises the alerts, and fails doctor", async () => {
    const patch = JSON.stringify({ data: { "envoy.yaml": "typo: 1" } });
    for (const { name } of releases) await kubectl("patch", "configmap", `${name}-bootstrap`, "-p", patch);
    await waitForSeries('ALERTS{alertname="EpochdChangeRefused"}', "pod", pods);
    await waitForSeries('ALERTS{alertname="EpochdEnvoyFleetStopped"}', "fleet", ["epochd-fleet"]);
    for (const { pod, containers } of releases) {
      for (const container of containers) {
        const { code, stdout } = await exec(pod, container, "doctor");
        assert.match(`${code} ${stdout}`, /^1 [^]*fail +preflight +no such field: 'typo'/);
      }
    }
  });

  await step("a release without pods raises its own alert for missing metrics", async () => {
    await kubectl("scale", "deploy", "epochd", "--replicas=0");
    await waitForSeries('ALERTS{alertname="EpochdMetricsMissing"}', "app_kubernetes_io_instance", ["epochd"]);
  });
});
