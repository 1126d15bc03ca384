import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import { Metrics } from "../../../lib/observe/metrics/metrics.ts";

const serving: ServiceStatus = {
  phase: "serving",
  ready: true,
  epochs: [
    {
      epoch: 4,
      attempt: 5,
      role: "newest",
      version: "1.40.0",
      bootstrapDigest: "b",
      binaryDigest: "e",
      admin: "127.0.0.1:1",
      ageMs: 1,
    },
    {
      epoch: 3,
      attempt: 4,
      role: "predecessor",
      bootstrapDigest: "b",
      binaryDigest: "e",
      admin: "127.0.0.1:1",
      ageMs: 9,
    },
  ],
  draining: [
    { epoch: 3, pid: 9, drainingForMs: 1_500, endsInMs: 60_000, connections: 3, memoryBytes: 4_096 },
    { epoch: 2, drainingForMs: 9_000, endsInMs: 500, connections: 2, memoryBytes: 8_192 },
  ],
  handoffs: 1,
  refusals: 0,
  refused: [],
  watch: [],
};

function createMetricsWithFacts(...facts: Fact[]): Metrics {
  const metrics = new Metrics({
    status: () => ({ edge: serving }),
    droppedLogLines: () => 3,
    relayFailures: () => 4,
  });
  facts.forEach((fact, index) => metrics.observe({ seq: index + 1, service: "edge", wallMs: 0, fact }));
  return metrics;
}

function findLineByPrefix(text: string, start: string): string {
  return text.split("\n").find((one) => one.startsWith(start)) ?? `no ${start} in\n${text}`;
}

Deno.test("a handoff is counted by source, with the duration of each phase", async () => {
  const { text } = await createMetricsWithFacts(
    { kind: "handoff_began", handoff: 1, from: 3, to: 4, source: "bootstrap", requests: [] },
    { kind: "preflight_passed", cached: false, tookMs: 120, bootstrapDigest: "b", binaryDigest: "e" },
    { kind: "epoch_spawned", epoch: 4, attempt: 5, pid: 1 },
    { kind: "epoch_live", epoch: 4, pid: 1, version: "x/1.40.0/Clean", tookMs: 170 },
    { kind: "handoff_live", handoff: 1, from: 3, to: 4, requests: [], tookMs: 300 },
    { kind: "handoff_done", handoff: 1, from: 3, to: 4, requests: [], drainedMs: 15_000 },
  ).render();
  assert.equal(
    findLineByPrefix(text, 'epochd_handoffs_total{service="edge",source="bootstrap",result="live"'),
    'epochd_handoffs_total{service="edge",source="bootstrap",result="live"} 1',
  );
  assert.equal(findLineByPrefix(text, "epochd_handoff_seconds_sum"), 'epochd_handoff_seconds_sum{service="edge"} 0.3');
  assert.equal(findLineByPrefix(text, "epochd_drain_seconds_sum"), 'epochd_drain_seconds_sum{service="edge"} 15');
  assert.equal(
    findLineByPrefix(text, "epochd_preflight_seconds_sum"),
    'epochd_preflight_seconds_sum{service="edge"} 0.12',
  );
  assert.equal(findLineByPrefix(text, "epochd_epochs_spawned_total"), 'epochd_epochs_spawned_total{service="edge"} 1');
});

Deno.test("a failed handoff is counted, and so is its refusal by name", async () => {
  const { text } = await createMetricsWithFacts(
    { kind: "handoff_began", handoff: 1, from: 3, to: 4, source: "api", requests: ["r1"] },
    {
      kind: "handoff_failed",
      handoff: 1,
      from: 3,
      to: 4,
      requests: ["r1"],
      refusal: { name: "child_died", detail: "x" },
      tookMs: 10,
    },
  ).render();
  assert.equal(
    findLineByPrefix(text, 'epochd_handoffs_total{service="edge",source="api",result="failed"'),
    'epochd_handoffs_total{service="edge",source="api",result="failed"} 1',
  );
  assert.equal(
    findLineByPrefix(text, "epochd_refusals_total{"),
    'epochd_refusals_total{service="edge",reason="child_died"} 1',
  );
});

Deno.test("probations are counted by outcome", async () => {
  const makeProbationFact = (epoch: number, outcome: "passed" | "failed"): Fact => {
    return { kind: "probation_ended", epoch, handoff: epoch, requests: [], outcome, why: "x" };
  };
  const { text } = await createMetricsWithFacts(
    makeProbationFact(1, "passed"),
    makeProbationFact(2, "failed"),
    makeProbationFact(3, "passed"),
  ).render();
  for (const [outcome, count] of [["passed", 2], ["failed", 1], ["unknown", 0]] as const) {
    const name = `epochd_probations_total{service="edge",outcome="${outcome}"}`;
    assert.equal(findLineByPrefix(text, name), `${name} ${count}`);
  }
});

Deno.test("gauges are read from the current status at scrape time", async () => {
  const { text } = await createMetricsWithFacts().render();
  assert.equal(findLineByPrefix(text, "epochd_ready{"), 'epochd_ready{service="edge"} 1');
  assert.equal(findLineByPrefix(text, "epochd_epoch{"), 'epochd_epoch{service="edge",envoy_version="1.40.0"} 4');
  assert.equal(
    findLineByPrefix(text, 'epochd_epochs{service="edge",role="predecessor"'),
    'epochd_epochs{service="edge",role="predecessor"} 1',
  );
  assert.match(findLineByPrefix(text, "process_cpu_seconds_total"), / \d+(\.\d+)?$/);
  assert.match(findLineByPrefix(text, "process_open_fds"), / [1-9]\d*$/);
});

function assertHasLines(text: string, lines: readonly string[]): void {
  assert.deepEqual(lines.filter((line) => !text.includes(`\n${line}\n`)), []);
}

Deno.test("each draining epoch has gauges for its age, deadline, connections and memory", async () => {
  assertHasLines((await createMetricsWithFacts().render()).text, [
    'epochd_draining_epoch_age_seconds{service="edge",epoch="3"} 1.5',
    'epochd_draining_epoch_deadline_seconds{service="edge",epoch="2"} 0.5',
    'epochd_draining_epoch_connections{service="edge",epoch="2"} 2',
    'epochd_draining_epoch_memory_bytes{service="edge",epoch="3"} 4096',
    'epochd_connections_draining{service="edge"} 5',
  ]);
});

Deno.test("an unknown connection count of a draining epoch has no sample", async () => {
  const edge = { ...serving, draining: [{ epoch: 3, drainingForMs: 1, endsInMs: 1 }] };
  const metrics = new Metrics({ status: () => ({ edge }), droppedLogLines: () => 0, relayFailures: () => 0 });
  assert.doesNotMatch((await metrics.render()).text, /^epochd_(connections_draining|draining_epoch_connections)/m);
});

Deno.test("cut connections, cuts with an unknown count, dropped UDP packets and relay restarts are counted", async () => {
  const cut = { kind: "drain_cut", epoch: 1, drainedMs: 1 } as const;
  const { text } = await createMetricsWithFacts(
    { ...cut, why: "limit", connections: 2 },
    { ...cut, why: "limit", connections: 3 },
    { ...cut, why: "deadline", connections: undefined },
    { kind: "udp_packets_dropped", epoch: 1, packets: 7 },
  ).render();
  assertHasLines(text, [
    'epochd_connections_cut_total{service="edge",reason="limit"} 5',
    'epochd_connections_cut_total{service="edge",reason="deadline"} 0',
    'epochd_uncounted_cuts_total{service="edge",reason="deadline"} 1',
    'epochd_udp_packets_dropped_total{service="edge"} 7',
    'epochd_relay_restarts_total{service="edge"} 4',
  ]);
});

Deno.test("metrics show the digests of the serving epoch", async () => {
  const { text } = await createMetricsWithFacts().render();
  assert.equal(
    findLineByPrefix(text, "epochd_epoch_info{"),
    'epochd_epoch_info{service="edge",bootstrap_digest="b",executable_digest="e"} 1',
  );
});

Deno.test("the child exit counter distinguishes clean exits, signals and failures", async () => {
  const makeExitFact = (code: number, signal?: string): Fact => ({
    kind: "epoch_exited",
    epoch: 1,
    attempt: 1,
    exit: { code, signal },
    role: "newest",
    livedMs: 1,
  });
  const { text } = await createMetricsWithFacts(makeExitFact(0), makeExitFact(137, "SIGKILL"), makeExitFact(1))
    .render();
  for (const how of ["clean", "SIGKILL", "failed"]) {
    const labels = `service="edge",role="newest",how="${how}"`;
    assert.equal(findLineByPrefix(text, `epochd_child_exits_total{${labels}`), `epochd_child_exits_total{${labels}} 1`);
  }
});

Deno.test("counters start at 0, so that their first event shows as an increase", async () => {
  const { text } = await createMetricsWithFacts().render();
  for (
    const labels of [
      'epochd_handoffs_total{service="edge",source="signal",result="failed"}',
      'epochd_triggers_total{service="edge",source="api",answer="dropped"}',
      'epochd_segment_repairs_total{service="edge",result="cleared"}',
      'epochd_newest_deaths_total{service="edge",answer="exit"}',
      'epochd_marker_failures_total{service="edge"}',
      'epochd_handoff_seconds_count{service="edge"}',
    ]
  ) assert.equal(findLineByPrefix(text, labels), `${labels} 0`);
});

Deno.test("metrics show API requests by route pattern, dropped log lines and the current phase", async () => {
  const metrics = createMetricsWithFacts();
  const request = { route: "/v1/services/{name}/restart", method: "POST", code: 202 };
  for (const _ of [1, 2]) metrics.countApiRequest(request);
  const { text, type } = await metrics.render();
  const labels = 'epochd_api_requests_total{route="/v1/services/{name}/restart",method="POST",code="202"}';
  assert.equal(findLineByPrefix(text, labels), `${labels} 2`);
  assert.equal(findLineByPrefix(text, "epochd_log_lines_dropped_total"), "epochd_log_lines_dropped_total 3");
  assert.equal(
    findLineByPrefix(text, 'epochd_phase{service="edge",phase="serving"'),
    'epochd_phase{service="edge",phase="serving"} 1',
  );
  assert.equal(
    findLineByPrefix(text, 'epochd_phase{service="edge",phase="ended"'),
    'epochd_phase{service="edge",phase="ended"} 0',
  );
  assert.match(type, /^text\/plain; version=0\.0\.4/);
});
