/**
 * Generates the Grafana dashboard charts/epochd/files/dashboard.json, which the chart puts into a ConfigMap.
 *
 * @module
 */

interface Panel {
  readonly title: string;
  readonly description?: string;
  readonly type?: "timeseries" | "stat" | "state-timeline";
  readonly unit?: string;
  /** The panel's queries, each a PromQL expression and its legend. */
  readonly queries: readonly (readonly [expr: string, legend: string])[];
}

const pods = 'namespace=~"$namespace",pod=~"$pod"';
const own = `${pods},service=~"$service"`;
/** Label matcher for fleet metrics. They come from the operator's pod, so the pod filter does not apply. */
const fleets = 'namespace=~"$namespace"';
/** Readiness per pod. It uses max, because if a pod has two Envoy containers, only the serving one reports ready. */
const ready = `max by (namespace, pod, service) (epochd_ready{${own}})`;
const columns = 3;
const [width, height] = [24 / columns, 8];

const increaseQuery = (metric: string, by: string) => `sum by (${by}) (increase(${metric}{${own}}[$__rate_interval]))`;

/** Returns the p50 and p99 queries for a histogram. The window is one hour because handoffs are rare. */
function quantileQueries(metric: string, what: string): Panel["queries"] {
  return [0.5, 0.99].map((share) => [
    `histogram_quantile(${share}, sum by (le) (rate(${metric}_bucket{${own}}[1h])))`,
    `${what} p${share * 100}`,
  ]);
}

const panels: readonly Panel[] = [
  {
    title: "Ready pods",
    type: "stat",
    queries: [[`sum(epochd_ready{${own}})`, "ready"], [`count(${ready} == 0) or vector(0)`, "not ready"]],
  },
  {
    title: "Readiness",
    description: "1 while the service is ready, else 0",
    type: "state-timeline",
    queries: [[ready, "{{pod}} {{service}}"]],
  },
  {
    title: "Epoch",
    queries: [[
      `max by (pod, service, envoy_version) (epochd_epoch{${own}})`,
      "{{pod}} {{service}} {{envoy_version}}",
    ]],
  },
  {
    title: "Handoffs by result",
    queries: [[increaseQuery("epochd_handoffs_total", "result, source"), "{{result}} ({{source}})"]],
  },
  {
    title: "Triggers by outcome",
    queries: [[increaseQuery("epochd_triggers_total", "answer, source"), "{{answer}} ({{source}})"]],
  },
  {
    title: "Durations: preflight, start, handoff",
    description: "Over the last hour; empty if there was no handoff",
    unit: "s",
    queries: [
      ...quantileQueries("epochd_preflight_seconds", "preflight"),
      ...quantileQueries("epochd_epoch_start_seconds", "spawn to LIVE"),
      ...quantileQueries("epochd_handoff_seconds", "handoff"),
    ],
  },
  {
    title: "Drain",
    description:
      "Time from the new Envoy being LIVE to the old one's exit. Connections still open at the parent shutdown time are closed",
    unit: "s",
    queries: quantileQueries("epochd_drain_seconds", "drain"),
  },
  { title: "Envoys by role", queries: [[`sum by (role) (epochd_epochs{${own}})`, "{{role}}"]] },
  { title: "Phases", queries: [[`sum by (phase) (epochd_phase{${own}}) > 0`, "{{phase}}"]] },
  {
    title: "Refusals",
    queries: [
      [increaseQuery("epochd_refusals_total", "reason"), "{{reason}}"],
      [`sum by (state) (epochd_sync_state{${own},state!="synced"})`, "services {{state}}"],
    ],
  },
  {
    title: "Child exits",
    queries: [
      [increaseQuery("epochd_child_exits_total", "role, how"), "{{role}} {{how}}"],
      [increaseQuery("epochd_newest_deaths_total", "answer"), "serving epoch died, {{answer}}"],
    ],
  },
  {
    title: "Time without service",
    description: "Time in which no Envoy accepted connections",
    unit: "s",
    queries: [[increaseQuery("epochd_service_gap_seconds_sum", "pod, service"), "{{pod}} {{service}}"]],
  },
  {
    title: "Problems",
    queries: [
      [increaseQuery("epochd_epoch_hangs_total", "pod"), "{{pod}} hung"],
      [increaseQuery("epochd_marker_failures_total", "pod"), "{{pod}} marker not written"],
      [
        `sum by (pod) (increase(epochd_segment_repairs_total{${own},result="failed"}[$__rate_interval]))`,
        "{{pod}} segment not repaired",
      ],
      [
        `sum by (pod) (increase(epochd_log_lines_dropped_total{${pods}}[$__rate_interval]))`,
        "{{pod}} log lines dropped",
      ],
      [`changes(process_start_time_seconds{${pods}}[$__rate_interval])`, "{{pod}} started"],
    ],
  },
  {
    title: "Memory of epochd",
    unit: "bytes",
    queries: [[`max by (pod) (process_resident_memory_bytes{${pods}})`, "{{pod}}"]],
  },
  {
    title: "CPU of epochd",
    description: "CPU cores used by epochd, excluding Envoy",
    queries: [[`max by (pod) (rate(process_cpu_seconds_total{${pods}}[$__rate_interval]))`, "{{pod}}"]],
  },
  // The fleet panels start a new row.
  {
    title: "Fleets",
    description: "The phase of each EnvoyFleet; empty without the operator",
    type: "state-timeline",
    queries: [[`max by (namespace, fleet, phase) (epochd_fleet_phase{${fleets}}) == 1`, "{{fleet}} {{phase}}"]],
  },
  {
    title: "Fleet nodes by rollout state",
    queries: [[`sum by (fleet, phase) (epochd_fleet_nodes{${fleets}})`, "{{fleet}} {{phase}}"]],
  },
  {
    title: "Fleet nodes by Envoy version and bootstrap",
    queries: [[
      `sum by (fleet, version, digest) (epochd_fleet_nodes{${fleets}})`,
      "{{fleet}} Envoy {{version}}, bootstrap {{digest}}",
    ]],
  },
];

export function generateDashboard(): string {
  const shown = panels.map((panel, index) => JSON.stringify(renderPanel(panel, index)));
  const head = JSON.stringify({
    uid: "epochd",
    title: "epochd",
    description: "Generated by tools/generate/dashboard.ts; edit that file.",
    tags: ["epochd", "envoy"],
    schemaVersion: 39,
    editable: true,
    refresh: "30s",
    time: { from: "now-6h", to: "now" },
    templating: { list: buildTemplateVariables() },
  });
  // Write one panel per line to keep diffs readable.
  return `${head.slice(0, -1)},\n"panels": [\n${shown.join(",\n")}\n]}\n`;
}

function buildTemplateVariables(): readonly unknown[] {
  const query = (name: string, of: string) => ({
    name,
    type: "query",
    datasource,
    query: `label_values(${of}, ${name})`,
    refresh: 2,
    sort: 1,
    multi: true,
    includeAll: true,
    allValue: ".*",
    current: { text: "All", value: "$__all" },
  });
  return [
    { name: "datasource", type: "datasource", query: "prometheus" },
    query("namespace", "epochd_ready"),
    query("pod", 'epochd_ready{namespace=~"$namespace"}'),
    query("service", `epochd_ready{${pods}}`),
  ];
}

const datasource = { type: "prometheus", uid: "${datasource}" };

function renderPanel(
  { title, description, type = "timeseries", unit = "short", queries }: Panel,
  index: number,
) {
  return {
    id: index + 1,
    title,
    description,
    type,
    datasource,
    gridPos: { x: (index % columns) * width, y: Math.floor(index / columns) * height, w: width, h: height },
    fieldConfig: { defaults: { unit, min: 0 }, overrides: [] },
    targets: queries.map(([expr, legendFormat], at) => ({
      refId: String.fromCharCode(65 + at),
      datasource,
      expr,
      legendFormat,
    })),
  };
}
