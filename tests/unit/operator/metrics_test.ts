/**
 * Tests the operator's Prometheus metrics for fleets.
 *
 * @module
 */
import assert from "node:assert/strict";
import { OperatorMetrics } from "../../../lib/operator/metrics.ts";
import type { FleetStatus, Member } from "../../../lib/fleet/status.ts";

const makeMember = (node: string, more: Partial<Member> = {}): Member => ({
  node,
  state: "current",
  envoy: "1.40.0",
  bootstrap: "aaaaaaaaaaaa",
  probation: "passed",
  ...more,
});
const members = [
  makeMember("one", { state: "moving", bootstrap: "bbbbbbbbbbbb", probation: "unknown" }),
  makeMember("two"),
  makeMember("three"),
  { node: "four", state: "silent", problem: "connection refused" } as const,
];
const status: FleetStatus = { phase: "Canary", nodes: 4, updated: 0, failed: 0, members };

Deno.test("only the leader exports fleet metrics, counting each node once by digest, version, phase and probation", async () => {
  const metrics = new OperatorMetrics();
  const readMetricLines = async (name: string) =>
    (await metrics.registry.metrics()).split("\n").filter((line) => line.startsWith(`${name}{`)).toSorted();
  metrics.setLeader(true);
  // A newly created fleet has no status yet.
  metrics.setFleets([{ name: "edge", status }, { name: "new", status: {} }]);
  const formatNodesMetric = (digest: string, version: string, phase: string, probation: string, count: number) =>
    `epochd_fleet_nodes{fleet="edge",digest="${digest}",version="${version}",phase="${phase}",probation="${probation}"} ${count}`;
  const expected = [
    formatNodesMetric("", "", "silent", "", 1),
    formatNodesMetric("aaaaaaaaaaaa", "1.40.0", "current", "passed", 2),
    formatNodesMetric("bbbbbbbbbbbb", "1.40.0", "moving", "unknown", 1),
  ];
  assert.deepEqual(await readMetricLines("epochd_fleet_nodes"), expected);
  const phases = (await readMetricLines("epochd_fleet_phase")).filter((line) => line.endsWith(" 1"));
  assert.deepEqual(phases, ['epochd_fleet_phase{fleet="edge",phase="Canary"} 1']);

  metrics.setFleets([{ name: "edge", status: { ...status, members: members.slice(1) } }]);
  assert.deepEqual(
    await readMetricLines("epochd_fleet_nodes"),
    expected.slice(0, 2),
    "a removed node must disappear from the metrics",
  );
  metrics.setLeader(false);
  assert.deepEqual([await readMetricLines("epochd_fleet_nodes"), await readMetricLines("epochd_fleet_phase")], [
    [],
    [],
  ]);
});
