/**
 * Runs a real Prometheus that discovers the cluster's pods. This module stands in for the Prometheus Operator, and turns
 * the chart's PodMonitors and PrometheusRules into its configuration.
 *
 * @module
 */
import { join } from "node:path";
import { stringify } from "yaml";
import type { Json } from "../../support/envoy/listeners.ts";
import { clusterDir, installProgram } from "./binaries.ts";
import type { ClusterFixture } from "./fixture.ts";

const ADDRESS = "127.0.0.1:9090";
const POD = "__meta_kubernetes_pod";

export interface Prometheus extends AsyncDisposable {
  /** Returns the labels of each series of an instant query. */
  query(expression: string): Promise<readonly Readonly<Record<string, string>>[]>;
}

/** Starts Prometheus with the PodMonitors and PrometheusRules among `manifests`. It scrapes every 2 s. */
export async function startPrometheus(fixture: ClusterFixture, manifests: readonly Json[]): Promise<Prometheus> {
  const { cluster, directory } = fixture;
  const ofKind = (kind: string) => manifests.filter((one) => one.kind === kind);
  const config = {
    global: { scrape_interval: "2s", evaluation_interval: "2s" },
    rule_files: ofKind("PrometheusRule").map(({ spec }, at) => directory.write(`rules-${at}.yaml`, stringify(spec))),
    scrape_configs: await Promise.all(
      ofKind("PodMonitor").flatMap((monitor) =>
        monitor.spec.podMetricsEndpoints.map((endpoint: Json) => toScrapeConfig(fixture, monitor, endpoint))
      ),
    ),
  };
  const child = cluster.spawnInNodeNetwork(await installProgram("prometheus"), [
    `--config.file=${directory.write("prometheus.yaml", stringify(config))}`,
    ...[`--storage.tsdb.path=${directory.at("tsdb")}`, `--web.listen-address=${ADDRESS}`, "--log.level=warn"],
  ]);
  await child.stdin.close();
  return {
    async query(expression) {
      const args = ["-s", "--data-urlencode", `query=${expression}`, `http://${ADDRESS}/api/v1/query`];
      const { stdout } = await cluster.runInNodeNetwork("curl", args);
      return JSON.parse(stdout).data.result.map(({ metric }: Json) => metric);
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.output();
    },
  };
}

async function toScrapeConfig(
  { cluster, directory }: ClusterFixture,
  { metadata: { name, namespace }, spec }: Json,
  { path, scheme, port, authorization, tlsConfig, relabelings }: Json,
): Promise<object> {
  const writeSecret = async ({ name, key }: Json) => {
    const { data } = await cluster.kubectlJson("-n", namespace, "get", "secret", name);
    return directory.write(`${name}-${key}`, atob(data[key]));
  };
  const keep = (label: string, regex: unknown) => ({ action: "keep", source_labels: [label], regex });
  return {
    job_name: name + path,
    metrics_path: path,
    scheme,
    authorization: authorization && { credentials_file: await writeSecret(authorization.credentials) },
    tls_config: tlsConfig && { server_name: tlsConfig.serverName, ca_file: await writeSecret(tlsConfig.ca.secret) },
    kubernetes_sd_configs: [{
      role: "pod",
      kubeconfig_file: join(clusterDir, "admin.conf"),
      namespaces: { names: [namespace] },
    }],
    relabel_configs: [
      ...Object.entries(spec.selector.matchLabels).map(([key, value]) =>
        keep(`${POD}_label_${key.replace(/\W/g, "_")}`, value)
      ),
      ...(port === undefined ? [] : [keep(`${POD}_container_port_name`, port)]),
      { source_labels: ["__meta_kubernetes_namespace"], target_label: "namespace" },
      { source_labels: [`${POD}_container_name`], target_label: "container" },
      { source_labels: [`${POD}_name`], target_label: "pod" },
      { replacement: `${namespace}/${name}`, target_label: "job" },
      ...relabelings.map(({ sourceLabels, targetLabel, ...rest }: Json) => ({
        ...rest,
        source_labels: sourceLabels,
        target_label: targetLabel,
      })),
    ],
  };
}
