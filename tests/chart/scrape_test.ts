/**
 * Runs a real Prometheus, configured like the chart's PodMonitor, against an epochd started with the chart's arguments.
 * Also checks that it loads the alerts and can run the dashboard's queries.
 *
 * @module
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { parse, parseAllDocuments, stringify } from "yaml";
import { OperatorServer } from "../../lib/operator/server.ts";
import { createFixture } from "../integration/fixture.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { debianProgram } from "../support/system/debian_program.ts";
import { runEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { until } from "../support/until.ts";
import { helmSkipReason, renderChart } from "./helm.ts";

const prometheus = debianProgram("prometheus");
const skipReason = helmSkipReason ?? prometheus.skipReason ?? (hasOpenssl ? undefined : "openssl is missing");

// deno-lint-ignore no-explicit-any
async function renderManifests(port: number): Promise<readonly any[]> {
  const values = ["pod_monitor", "prometheus_rule", "dashboard"].flatMap((name) => [
    "-f",
    join(import.meta.dirname!, `values/${name}.yaml`),
  ]);
  const { code, stdout, stderr } = await renderChart(
    ...values,
    "--set",
    `metrics.port=${port},metrics.address=127.0.0.1`,
  );
  assert.equal(code, 0, stderr);
  return parseAllDocuments(stdout).map((document) => document.toJS());
}

Deno.test({
  name: `Prometheus scrapes epochd with the PodMonitor's configuration${
    skipReason === undefined ? "" : ` (${skipReason})`
  }`,
  ignore: skipReason !== undefined,
  async fn() {
    await using here = createFixture();
    const { directory } = here;
    const [port, ownPort] = freePorts(2) as [number, number];
    const documents = await renderManifests(port);
    const findManifest = (kind: string, end = "") =>
      documents.find((one) => one.kind === kind && String(one.metadata.name).endsWith(end));

    const { certPath: caPath } = makeAuthority(directory);
    const { certPath, keyPath } = makeCertificate(directory, "epochd", { altNames: "DNS:epochd.edge.test" });
    const keysPath = directory.at("keys");
    const key = (await runEpochd(["key", "create", "prometheus", "--role", "read", "--file", keysPath])).stdout.trim();
    const { args } = findManifest("DaemonSet").spec.template.spec.containers[0];
    const mounted = { "/etc/epochd/tls/tls.crt": certPath, "/etc/epochd/tls/tls.key": keyPath };
    const paths: Readonly<Record<string, string>> = { ...mounted, "/etc/epochd/keys/keys": keysPath };
    const listening = args.slice(args.indexOf("--api-listen"), args.indexOf("--api-keys-file") + 2);
    const extraArguments = listening.map((arg: string) => paths[arg] ?? arg);
    const epochd = await here.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 2_000, extraArguments });
    await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));

    const [endpoint] = findManifest("PodMonitor").spec.podMetricsEndpoints;
    const toSnakeCase = (name: string) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    const relabel_configs = endpoint.relabelings.map((one: Record<string, unknown>) =>
      Object.fromEntries(Object.entries(one).map(([name, value]) => [toSnakeCase(name), value]))
    );
    const pod = { namespace: "gateways", pod: "edge-epochd-x7k2p" };
    const discovered = { __meta_kubernetes_pod_ip: "127.0.0.1", __meta_kubernetes_pod_node_name: "node-1" };
    const targetOf = (container: string) => ({
      targets: ["127.0.0.1"],
      labels: { ...pod, ...discovered, __meta_kubernetes_pod_container_name: container },
    });
    const { scheme, path: metrics_path, authorization, tlsConfig } = endpoint;
    // The dashboard also has fleet panels, so serve the operator's metrics too.
    const operator = new OperatorServer({ host: "127.0.0.1", port: 0 });
    operator.metrics.setLeader(true);
    const members = [{ node: "node-1", state: "current" as const }];
    operator.metrics.setFleets([{ name: "edge", status: { phase: "Current", members } }]);
    const config = directory.write(
      "prometheus.yaml",
      stringify({
        rule_files: [directory.write("alerts.yaml", stringify(findManifest("PrometheusRule").spec))],
        scrape_configs: [{
          ...{ job_name: "epochd", scheme, metrics_path, scrape_interval: "500ms", scrape_timeout: "500ms" },
          authorization: { type: authorization.type, credentials: key },
          tls_config: { ca_file: caPath, server_name: tlsConfig.serverName },
          // A container that declares two ports is discovered twice. `logs` stands for a sidecar.
          static_configs: [targetOf("envoy"), targetOf("envoy"), targetOf("logs")],
          relabel_configs,
        }, {
          ...{ job_name: "operator", scrape_interval: "500ms", scrape_timeout: "500ms" },
          static_configs: [{ targets: [`127.0.0.1:${operator.port}`], labels: { namespace: pod.namespace } }],
        }],
      }),
    );
    const child = new Deno.Command(prometheus.path, {
      args: [
        ...[`--config.file=${config}`, `--storage.tsdb.path=${directory.at("tsdb")}`],
        ...[`--web.listen-address=127.0.0.1:${ownPort}`, "--log.level=error"],
      ],
      stdin: "null",
      stdout: "null",
      stderr: "null",
    }).spawn();
    try {
      const query = async (expr: string) => {
        const url = `http://127.0.0.1:${ownPort}/api/v1/query?query=${encodeURIComponent(expr)}`;
        const body = await fetch(url).then((response) => response.json()).catch(() => undefined);
        return body as
          | { status: string; data: { result: { metric: unknown; value: [number, string] }[] } }
          | undefined;
      };
      const queryResult = async (expr: string) => (await query(expr))?.data?.result ?? [];
      const ready = await until("Prometheus has scraped epochd", async () => {
        const result = await queryResult("epochd_ready == 1");
        return result.length > 0 && result;
      });
      const at = { instance: `127.0.0.1:${port}`, job: "epochd", node: "node-1" };
      assert.deepEqual(ready.map(({ metric }) => metric), [{
        __name__: "epochd_ready",
        service: "envoy",
        ...pod,
        ...at,
      }]);
      const rules = await fetch(`http://127.0.0.1:${ownPort}/api/v1/rules`).then((response) => response.json());
      assert.equal(rules.data.groups[0].rules.length, findManifest("PrometheusRule").spec.groups[0].rules.length);

      assert.equal((await epochd.command("restart", "--wait")).code, 0);
      await until("Prometheus has scraped the handoff counter", async () => {
        const result = await queryResult('sum(epochd_handoffs_total{result="live"}) == 1');
        return result.length > 0;
      });
      const { panels } = parse(findManifest("ConfigMap", "-dashboard").data["epochd.json"]);
      const variables = /\$(namespace|pod|service)\b/g;
      for (const { title, targets } of panels) {
        for (const { expr } of targets) {
          const body = await query(expr.replace(variables, ".*").replaceAll("$__rate_interval", "1m"));
          assert.equal(body?.status, "success", `${title}: ${expr}`);
        }
        // This counter has no series until its first increment, so the panel is empty here.
        if (title === "Child exits") continue;
        // Poll for the data, because a scrape that times out marks all series as stale until the next scrape.
        await until(`panel ${title} has data`, async () => {
          const shows = await Promise.all(
            targets.map(({ expr }: { expr: string }) =>
              queryResult(expr.replace(variables, ".*").replaceAll("$__rate_interval", "1m"))
            ),
          );
          return shows.some((result) => result.length > 0);
        });
      }
    } finally {
      child.kill("SIGKILL");
      await child.status;
      await operator.close();
    }
  },
});
