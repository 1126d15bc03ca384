/**
 * Tests that a stats sink sees continuous counters and correct gauges across handoffs. See also bench/continuity.
 *
 * @module
 */
import assert from "node:assert/strict";
import { totalIncrease } from "../../../bench/continuity/promql.ts";
import {
  CONNECTIONS,
  HANDOFFS,
  HELD,
  scrapeMetricsAcrossHandoffs,
  SINK_CONNECTIONS,
} from "../../../bench/continuity/run.ts";
import { ENVOY_VERSIONS } from "../../support/envoy/envoys.ts";

const HANDOFF_COUNT = 3;

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: a stats sink counts each request once and has correct gauges across ${HANDOFF_COUNT} handoffs`, async () => {
    const run = await scrapeMetricsAcrossHandoffs({
      version,
      program: Deno.env.get("EPOCHD_TEST_PROGRAM") === "dist" ? "dist" : "source",
      handoffs: HANDOFF_COUNT,
      everyMs: 2_700,
      scrapeEveryMs: 500,
      scrapeTimeoutMs: 60_000,
      flushEveryMs: 100,
      requestsPerSecond: 150,
      held: 25,
      drainTimeMs: 1_000,
      parentShutdownTimeMs: 2_000,
    });
    assert.equal(run.failed, 0);
    assert.ok(run.sent > 0, "no requests were sent");
    assert.equal(run.counted, run.sent);
    const getLastValue = (name: string) => run.envoy.series.get(name)?.at(-1)?.value;
    assert.deepEqual([getLastValue(CONNECTIONS), getLastValue(SINK_CONNECTIONS), getLastValue(HELD)], [25, 25, 25]);
    assert.equal(totalIncrease(run.epochd.series.get(HANDOFFS) ?? []), HANDOFF_COUNT);
    for (const [name, points] of run.epochd.series) {
      points.forEach(({ value }, at) =>
        assert.ok(value >= (points[at - 1]?.value ?? 0), `${name} decreased to ${value}`)
      );
    }
  });
}
