/**
 * Short-run options and report helpers for the tests of epochd-bench, which counts dropped requests.
 *
 * @module
 */
import assert from "node:assert/strict";
import { http3SkipReason } from "../../bench/meter/clients/http3.ts";
import type { Row, ScenarioReport } from "../../bench/meter/results/meter_report.ts";
import type { MeterOptions } from "../../bench/meter/options.ts";
import { type Protocol, PROTOCOL_NAMES } from "../../bench/meter/protocols.ts";

export const SHORT_RUN: Partial<MeterOptions> = {
  scenarios: ["restart"],
  handoffs: 2,
  rolls: 2,
  requestsPerSecond: 300,
  drainTimeMs: 2_000,
  // A client session lasts three fifths of this time. The rest is headroom for a busy machine.
  parentShutdownTimeMs: 6_000,
  program: "source",
};
export const ignoreProgress = () => {};
export const TESTED_PROTOCOLS = PROTOCOL_NAMES.filter((name) => name !== "h3" || http3SkipReason() === undefined);

export function findProtocolRow(report: ScenarioReport, protocol: Protocol | "load"): Row {
  const row = report.rows.find((row) => row.protocol === protocol);
  assert.ok(row !== undefined, `the report has no row for ${protocol}`);
  return row;
}

/** Returns a minimal bash supervisor. On SIGHUP it runs the shell command `onHup` and then starts a new Envoy. */
export function buildSupervisorScript(onHup: string): string {
  return `#!/bin/bash
start() {
  "$METER_ENVOY" -c "$METER_BOOTSTRAP" --base-id "$METER_BASE_ID" --restart-epoch 0 \\
    --drain-time-s "$METER_DRAIN_S" --parent-shutdown-time-s "$METER_PARENT_SHUTDOWN_S" 2>/dev/null &
  child=$!
}
again() { ${onHup}; start; }
trap again HUP
trap 'kill $child; exit 0' TERM INT
start
while :; do wait $child; sleep 0.05; done
`;
}

export function buildOptionsForOtherSupervisor(script: string): Partial<MeterOptions> {
  return { peer: `bash ${script}`, peerOnly: true };
}
