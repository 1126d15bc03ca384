/**
 * A small version of the simulation in bench/error_check.ts.
 *
 * @module
 */
import assert from "node:assert/strict";
import { simulate, TRAFFIC_KINDS } from "../../../bench/error_check/simulation.ts";

Deno.test("no simulated good change is rolled back", () => {
  for (const [kind, toListeners] of Object.entries(TRAFFIC_KINDS)) {
    for (const [rate, errors] of [[1, 0.2], [100, 0.05], [10_000, 0.01], [10_000, 0.2]] as const) {
      const failed = simulate({ listeners: toListeners(rate, errors) }, 20).filter(({ outcome }) =>
        outcome === "failed"
      );
      assert.deepEqual(failed, [], `${kind}, ${rate} requests a second, ${errors} errors`);
    }
  }
});

Deno.test("simulated bad changes at 100 requests a second are rolled back in time", () => {
  for (const [errors, withinMs] of [[0.05, 30_000], [0.2, 4_000], [1, 1_500]] as const) {
    const fault = { startMs: 0, endMs: Infinity, errors };
    const results = simulate({ listeners: [{ requestsPerSecond: 100, errors: 0 }], predecessorMs: 60_000, fault }, 50);
    assert.deepEqual(results.filter(({ afterMs }) => afterMs > withinMs), [], `${errors} errors`);
  }
});
