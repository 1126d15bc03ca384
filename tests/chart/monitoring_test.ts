/**
 * Checks that the chart's alerts and dashboard query existing metrics, are valid PromQL, and fire when they should.
 *
 * @module
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { parse, stringify } from "yaml";
import { Metrics } from "../../lib/observe/metrics/metrics.ts";
import { OperatorMetrics } from "../../lib/operator/metrics.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { debianProgram } from "../support/system/debian_program.ts";
import { tempDir } from "../support/tempdir.ts";
import { helmSkipReason, renderChart } from "./helm.ts";

const promtool = debianProgram("promtool", "prometheus");

interface Alert {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

interface MetricDescription {
  readonly name: string;
  readonly type: string;
  readonly labelNames: readonly string[];
}

function testUnlessSkipped(name: string, skipReason: string | undefined, run: () => Promise<void>): void {
  Deno.test(skipReason === undefined ? name : `${name} (${skipReason})`, { ignore: skipReason !== undefined }, run);
}

// deno-lint-ignore no-explicit-any
async function renderManifest(valuesName: string, manifest: string, ...helmArgs: string[]): Promise<any> {
  const path = join(import.meta.dirname!, `values/${valuesName}.yaml`);
  const { code, stdout, stderr } = await renderChart(
    "-f",
    path,
    "--show-only",
    `templates/${manifest}.yaml`,
    ...helmArgs,
  );
  assert.equal(code, 0, stderr);
  return parse(stdout);
}

/** Helm flags that enable the operator, which adds the fleet alerts. */
const WITH_OPERATOR = [
  "--set",
  "operator.enabled=true,hotRestart.slots=false,operator.api.serverName=edge,operator.api.key.secretName=edge",
];

// deno-lint-ignore no-explicit-any
async function renderPrometheusRuleSpec(...helmArgs: string[]): Promise<any> {
  return (await renderManifest("prometheus_rule", "prometheusrule", ...WITH_OPERATOR, ...helmArgs)).spec;
}

async function renderAlerts(...helmArgs: string[]): Promise<readonly Alert[]> {
  const { groups } = await renderPrometheusRuleSpec(...helmArgs);
  return groups.flatMap(({ rules }: { rules: Alert[] }) => rules);
}

async function readDashboardQueries(): Promise<readonly string[]> {
  const map = await renderManifest("dashboard", "dashboard");
  assert.equal(map.metadata.labels.grafana_dashboard, "1");
  const { panels } = JSON.parse(map.data["epochd.json"]);
  return panels.flatMap(({ targets }: { targets: { expr: string }[] }) => targets.map(({ expr }) => expr));
}

/** Returns the metrics and labels in a PromQL expression that neither epochd nor the operator exports. */
function findUnknownMetrics(expr: string): readonly string[] {
  const { registry } = new Metrics({
    status: () => ({}),
    droppedLogLines: () => 0,
    relayFailures: () => 0,
  });
  const described = [registry, new OperatorMetrics().registry]
    .flatMap((one) => one.getMetricsAsArray()) as unknown as readonly MetricDescription[];
  const series = new Map<string, readonly string[]>();
  for (const { name, type, labelNames } of described) {
    if (type === "histogram") {
      for (const end of ["_bucket", "_sum", "_count"]) series.set(name + end, labelNames);
    } else series.set(name, labelNames);
  }
  const ofTarget = ["namespace", "pod", "app_kubernetes_io_name", "app_kubernetes_io_instance"];
  const unknown: string[] = [];
  const named = [...expr.matchAll(/\b([a-z_]+)\{([^}]*)\}/g)];
  assert.ok(named.length > 0, `no metric in ${expr}`);
  // Every metric must have a label selector, so that no query matches the series of other releases.
  assert.equal([...expr.matchAll(/\b(epochd|process)_/g)].length, named.length, expr);
  const [, grouped = ""] = /\bby \(([^)]*)\)/.exec(expr) ?? [];
  for (const [, metric, matchers] of named) {
    const own = series.get(metric!);
    if (own === undefined) unknown.push(metric!);
    const matched = [...matchers!.matchAll(/([a-z_]+)=/g)].map(([, label]) => label!);
    const by = grouped.split(",").map((label) => label.trim()).filter((label) => label !== "" && label !== "le");
    for (const label of [...matched, ...by]) {
      if (own !== undefined && ![...own, ...ofTarget].includes(label)) unknown.push(`${metric}{${label}}`);
    }
  }
  return unknown;
}

async function runPromtoolForExitCodeAndOutput(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await new Deno.Command(promtool.path, { args, stdin: "null" }).output();
  const decoder = new TextDecoder();
  return `${code} ${decoder.decode(stdout)}${decoder.decode(stderr)}`;
}

testUnlessSkipped("alerts and dashboard use only metrics and labels that epochd exports", helmSkipReason, async () => {
  const expressions = [...(await renderAlerts()).map(({ expr }) => expr), ...await readDashboardQueries()];
  assert.ok(expressions.length > 25);
  for (const expr of expressions) assert.deepEqual(findUnknownMetrics(expr), [], expr);
});

Deno.test("the metric check detects an unknown metric or label", () => {
  assert.deepEqual(findUnknownMetrics("epochd_redy{} == 0"), ["epochd_redy"]);
  assert.deepEqual(findUnknownMetrics('sum by (role) (epochd_ready{phase="x"})'), [
    "epochd_ready{phase}",
    "epochd_ready{role}",
  ]);
  assert.deepEqual(findUnknownMetrics("rate(epochd_drain_seconds{}[1h])"), ["epochd_drain_seconds"]);
});

testUnlessSkipped("each alert has a severity, a description and a runbook section", helmSkipReason, async () => {
  const runbook = await Deno.readTextFile(join(projectDir, "docs/reference/alerts.md"));
  const chapters = [...runbook.matchAll(/^## (Epochd\w+)$/gm)].map(([, name]) => name);
  const alerts = await renderAlerts();
  assert.deepEqual(alerts.map(({ alert }) => alert), chapters);
  for (const { alert, labels, annotations } of alerts) {
    assert.match(labels.severity!, /^(critical|warning)$/);
    assert.ok(annotations.summary && annotations.description, alert);
    assert.equal(annotations.runbook_url, `https://runbooks.example.test/operations.md#${alert.toLowerCase()}`);
  }
});

testUnlessSkipped(
  "promtool accepts the alerts and the dashboard queries",
  helmSkipReason ?? promtool.skipReason,
  async () => {
    await using directory = tempDir();
    const alerts = directory.write("alerts.yaml", stringify(await renderPrometheusRuleSpec()));
    assert.match(await runPromtoolForExitCodeAndOutput("check", "rules", alerts), /^0 .*SUCCESS: \d+ rules found/s);
    const rules = (await readDashboardQueries()).map((expr, index) => ({
      record: `panel:${index}`,
      expr: expr.replaceAll("$__rate_interval", "5m"),
    }));
    const panels = directory.write("panels.yaml", stringify({ groups: [{ name: "panels", rules }] }));
    assert.match(await runPromtoolForExitCodeAndOutput("check", "rules", panels), /^0 .*SUCCESS/s);
  },
);

const formatPodLabels = (name: string, release: string) =>
  `namespace="gateways",pod="${release}-${name}-x7k2p",app_kubernetes_io_name="${name}",app_kubernetes_io_instance="${release}"`;
const own = formatPodLabels("epochd", "edge");
const edge = `${own},service="edge"`;
const canary = `${formatPodLabels("epochd", "edge-canary")},service="edge"`;
const operator = formatPodLabels("epochd-operator", "edge");
const nodes = (of: string) => `epochd_fleet_nodes{${operator},fleet="edge",${of}}`;
const [old, updated] = ['digest="aa",version="1.39.3"', 'digest="bb",version="1.39.3"'];
/** For each alert, a series (one sample per minute, in promtool's notation) that makes it fire after 20 minutes. */
const fires: readonly (readonly [alert: string, series: string, values: string])[] = [
  ["EpochdNotReady", `epochd_ready{${edge}}`, "1x17 0x10"],
  ["EpochdStandbyUnable", `epochd_standby_able{${edge}}`, "0x30"],
  ["EpochdHandoffsFailing", `epochd_handoffs_total{${edge},source="bootstrap",result="failed"}`, "0x10 1x20"],
  ["EpochdChangeRefused", `epochd_sync_state{${edge},state="refused"}`, "1x30"],
  ["EpochdChangeRefused", `epochd_sync_state{${edge},state="rolled_back"}`, "1x30"],
  ["EpochdFailedChangeServing", `epochd_sync_state{${edge},state="failing"}`, "0x15 1x20"],
  ["EpochdEpochStalled", `epochd_epoch_stalled{${edge}}`, "0x15 1x20"],
  ["EpochdAdminSilent", `epochd_admin_silent{${edge}}`, "0x15 1x20"],
  ["EpochdEpochHung", `epochd_epoch_hangs_total{${edge}}`, "0x15 1x20"],
  ["EpochdMarkerFailing", `epochd_marker_failures_total{${edge}}`, "0x15 1x20"],
  ["EpochdSegmentRepairFailing", `epochd_segment_repairs_total{${edge},result="failed"}`, "0x10 1x20"],
  ["EpochdServiceGap", `epochd_service_gap_seconds_count{${edge}}`, "0x10 1x20"],
  ["EpochdEnvoyDied", `epochd_newest_deaths_total{${edge},answer="revival"}`, "0x10 1x20"],
  ["EpochdRestarted", `process_start_time_seconds{${own}}`, "100x10 700x20"],
  ["EpochdEnvoyFleetProbationUnknown", nodes(`${old},phase="moving",probation="unknown"`), "1x30"],
  // The drift alert needs nodes that differ. Every test case also includes an up-to-date node, which this one differs
  // from.
  ["EpochdEnvoyFleetDrifts", nodes(`${updated},phase="behind",probation="passed"`), "1x30"],
];
const quiet: readonly (readonly [series: string, values: string])[] = [
  [`epochd_ready{${edge}}`, "1x10 0x1 1x20"],
  [`epochd_ready{${edge},container="envoy-b"}`, "0x30"],
  [`epochd_ready{${canary}}`, "0x30"],
  [`epochd_handoffs_total{${edge},source="bootstrap",result="failed"}`, "7x30"],
  [`epochd_handoffs_total{${edge},source="bootstrap",result="live"}`, "0x10 1x20"],
  [`epochd_sync_state{${edge},state="refused"}`, "0x30"],
  [`epochd_sync_state{${edge},state="pending"}`, "1x30"],
  [`epochd_segment_repairs_total{${edge},result="cleared"}`, "0x10 1x20"],
  [`process_start_time_seconds{${own}}`, "100x30"],
  [`epochd_fleet_phase{${operator},fleet="edge",phase="Stopped"}`, "0x30"],
  [nodes(`${old},phase="current",probation="passed"`), "5x30"],
  [nodes(`${old},phase="current",probation="unknown"`), "1x30"],
  // Neither a node that is being updated nor an unreachable node may fire an alert.
  [nodes(`${updated},phase="moving",probation="running"`), "_x12 1x20"],
  [nodes('digest="",version="",phase="silent",probation=""'), "1x30"],
];

const parseLabels = (series: string) =>
  Object.fromEntries([...series.matchAll(/([a-z_]+)="([^"]*)"/g)].map(([, name, value]) => [name!, value!]));

testUnlessSkipped(
  "each alert fires only on its own condition and ignores pods of other releases",
  helmSkipReason ?? promtool.skipReason,
  async () => {
    await using directory = tempDir();
    const { groups } = await renderPrometheusRuleSpec("--set", "metrics.prometheusRule.driftFor=10m");
    const rules = directory.write("alerts.yaml", stringify({ groups: groups.map(withoutAnnotations) }));
    const alerts = await renderAlerts();
    const severity = new Map(alerts.map(({ alert, labels }) => [alert, labels.severity!]));
    const always = [`epochd_ready{${edge}}`, nodes(`${old},phase="current",probation="passed"`)];
    const alertTests = (firing?: string, exp_labels?: Record<string, string | undefined>) =>
      [...severity.keys()].map((alertname) => ({
        eval_time: "20m",
        alertname,
        exp_alerts: alertname === firing ? [{ exp_labels: { ...exp_labels, severity: severity.get(alertname)! } }] : [],
      }));
    const tests = fires.map(([alert, series, values]) => {
      const { namespace, fleet, pod, service, answer } = parseLabels(series);
      const isAggregated = alerts.some((one) => one.alert === alert && one.expr.includes(" by ("));
      const labels = isAggregated ? { namespace, pod, service, answer } : parseLabels(series);
      const others = always.filter((one) => one !== series).map((one) => ({ series: one, values: "1x30" }));
      return {
        interval: "1m",
        input_series: [...others, { series, values }],
        alert_rule_test: alertTests(alert, fleet === undefined ? labels : { namespace, fleet }),
      };
    });
    const input_series = quiet.map(([series, values]) => ({ series, values }));
    const noPod = {
      interval: "1m",
      input_series: [{ series: `epochd_ready{${canary}}`, values: "1x30" }],
      alert_rule_test: alertTests("EpochdMetricsMissing", { ...parseLabels(own), pod: undefined }),
    };
    const all = [...tests, { interval: "1m", input_series, alert_rule_test: alertTests() }, noPod];
    const path = directory.write("tests.yaml", stringify({ rule_files: [rules], tests: all }));
    assert.match(await runPromtoolForExitCodeAndOutput("test", "rules", path), /^0 .*SUCCESS/s);
  },
);

/** Removes a rule group's annotations, which promtool would otherwise compare. Another test covers them. */
// deno-lint-ignore no-explicit-any
function withoutAnnotations(group: any) {
  return { ...group, rules: group.rules.map((rule: Alert) => ({ ...rule, annotations: {} })) };
}

testUnlessSkipped(
  "EpochdRestarted tolerates one restart with crossPod or slots",
  helmSkipReason,
  async () => {
    const exprOf = async (...set: string[]) =>
      (await renderAlerts(...set)).find(({ alert }) => alert === "EpochdRestarted")!.expr;
    assert.match(await exprOf(), / > 0$/);
    assert.match(await exprOf("--set", "hostNetwork=true,hotRestart.crossPod=true"), / > 1$/);
    assert.match(await exprOf("--set", "hotRestart.slots=true"), / > 1$/);
  },
);

/**
 * Applies a PodMonitor endpoint's relabelings and returns the addresses at which Prometheus would scrape a container.
 */
// deno-lint-ignore no-explicit-any
function resolveScrapeAddresses(endpoint: any, container: string, ip: string): readonly string[] {
  const values: Readonly<Record<string, string>> = {
    __meta_kubernetes_pod_container_name: container,
    __meta_kubernetes_pod_ip: ip,
  };
  interface Relabeling {
    readonly action: string;
    readonly sourceLabels: readonly string[];
    readonly regex: string;
    readonly targetLabel?: string;
    readonly replacement: string;
  }
  const valueOf = ({ sourceLabels }: Relabeling) => sourceLabels.map((label) => values[label] ?? "").join(";");
  const all: readonly Relabeling[] = endpoint.relabelings;
  const fits = (one: Relabeling) => new RegExp(`^(?:${one.regex})$`).test(valueOf(one));
  if (!all.filter(({ action }) => action === "keep").every(fits)) return [];
  return all.filter(({ targetLabel }) => targetLabel === "__address__").filter(fits).map((one) =>
    valueOf(one).replace(new RegExp(`^(?:${one.regex})$`), one.replacement)
  );
}

testUnlessSkipped("each slot of a pod is scraped on its own metrics port", helmSkipReason, async () => {
  const { spec } = await renderManifest("slots_metrics", "podmonitor");
  const [endpoint] = spec.podMetricsEndpoints;
  const { containers } = (await renderManifest("slots_metrics", "daemonset")).spec.template.spec;
  const listensAt = (args: readonly string[]) =>
    args.includes("--metrics-listen") ? args[args.indexOf("--metrics-listen") + 1] : undefined;
  const seen = containers.map(({ name, args }: { name: string; args: string[] }) => ({
    name,
    listensAt: listensAt(args),
    askedAt: resolveScrapeAddresses(endpoint, name, "10.0.0.7"),
  }));
  assert.deepEqual(seen, [
    { name: "envoy-a", listensAt: "0.0.0.0:9902", askedAt: ["10.0.0.7:9902"] },
    { name: "envoy-b", listensAt: "0.0.0.0:9903", askedAt: ["10.0.0.7:9903"] },
    { name: "ready", listensAt: undefined, askedAt: [] },
  ]);
});

testUnlessSkipped("the operator is scraped on the port that it listens on", helmSkipReason, async () => {
  const set = ["--set", "metrics.podMonitor.enabled=true,metrics.podMonitor.authorization.secretName=edge"];
  set.push("--set", "metrics.podMonitor.tlsConfig.serverName=edge");
  const monitor = (await renderManifest("operator", "operator/podmonitor", ...set)).spec;
  const { template: { metadata, spec } } = (await renderManifest("operator", "operator/deployment")).spec;
  assert.deepEqual(monitor.selector.matchLabels, metadata.labels);
  const [{ name, containerPort }] = spec.containers[0].ports;
  const [{ port, path }] = monitor.podMetricsEndpoints;
  assert.deepEqual([port, path], [name, "/metrics"]);
  // 9903 is the default port of the operator's --listen flag.
  assert.equal(containerPort, 9903);
});

testUnlessSkipped("the PodMonitor builds scrape addresses for IPv4 and IPv6 pods", helmSkipReason, async () => {
  const { spec } = await renderManifest("pod_monitor", "podmonitor");
  const [endpoint] = spec.podMetricsEndpoints;
  assert.deepEqual(resolveScrapeAddresses(endpoint, "envoy", "10.0.0.7"), ["10.0.0.7:9910"]);
  assert.deepEqual(resolveScrapeAddresses(endpoint, "envoy", "fd00::7"), ["[fd00::7]:9910"]);
});
