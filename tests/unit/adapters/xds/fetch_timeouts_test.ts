import assert from "node:assert/strict";
import type { DeclaredSubscription } from "../../../../lib/adapters/xds/config_sources.ts";
import { addInitialFetchTimeRemaining } from "../../../../lib/adapters/xds/fetch_timeouts.ts";
import { buildHiddenSubscription } from "../../../../lib/adapters/xds/subscriptions.ts";
import type { XdsType } from "../../../../lib/core/model/xds.ts";

/** Returns the deadline of each pending subscription of an Envoy that started at 1 s, in Unix seconds. */
function computeDeadlines(
  acceptedAtS: Partial<Record<XdsType, number | "pending">>,
  { ldsTimeoutMs = 30_000, declared = [] as readonly DeclaredSubscription[] } = {},
) {
  const subscriptions = addInitialFetchTimeRemaining({
    subscriptions: Object.entries(acceptedAtS).map(([type, atS]) =>
      buildHiddenSubscription(type as XdsType, "a", atS === "pending" ? undefined : atS * 1_000)
    ),
    settings: {
      lds: { fetchTimeoutMs: ldsTimeoutMs, isDelta: false },
      cds: { fetchTimeoutMs: 15_000, isDelta: false },
    },
    declared,
    startedAtMs: 1_000,
    nowMs: 0,
  });
  return Object.fromEntries(
    subscriptions.flatMap(({ type, givesUp }) => givesUp ? [[type, givesUp.inMs / 1_000]] : []),
  );
}

Deno.test("each xDS fetch timeout counts from when Envoy subscribes: clusters, then listeners, then routes", () => {
  assert.deepEqual(computeDeadlines({ CDS: "pending", LDS: "pending" }), { CDS: 16, LDS: 46 });
  assert.deepEqual(computeDeadlines({ CDS: 2, LDS: "pending" }), { LDS: 32 });
  const declared = [{ type: "RDS", resource: "a", declaredIn: "listener", fetchTimeoutMs: 2_000 }] as const;
  assert.deepEqual(computeDeadlines({ CDS: 2, LDS: 4, RDS: "pending" }, { declared }), { RDS: 6 });
});

Deno.test("the timeout for listeners does not run while Envoy still waits for endpoints", () => {
  assert.deepEqual(computeDeadlines({ CDS: 2, EDS: "pending", LDS: "pending" }), { EDS: 17, LDS: 47 });
  assert.deepEqual(computeDeadlines({ CDS: 2, EDS: 9, LDS: "pending" }), { LDS: 39 });
});

Deno.test("the routes of a static listener have a deadline without LDS", () => {
  const declared = [{ type: "RDS", resource: "a", declaredIn: "listener", fetchTimeoutMs: 2_000 }] as const;
  assert.deepEqual(computeDeadlines({ RDS: "pending" }, { declared }), { RDS: 3 });
});

Deno.test("a fetch timeout of 0s means no deadline, and routes use the LDS timeout if their own is unknown", () => {
  assert.deepEqual(computeDeadlines({ CDS: 2, LDS: "pending", RDS: "pending" }, { ldsTimeoutMs: Infinity }), {});
  assert.deepEqual(computeDeadlines({ CDS: 2, LDS: 4, RDS: "pending" }), { RDS: 34 });
});
