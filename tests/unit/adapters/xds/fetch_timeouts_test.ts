import assert from "node:assert/strict";
import { addInitialFetchTimeRemaining } from "../../../../lib/adapters/xds/fetch_timeouts.ts";

const names = ["cluster_manager.cds", "listener_manager.lds", "http.a.rds.b"] as const;
const adsConfigSource = (timeout?: string) => ({ ads: {}, initial_fetch_timeout: timeout });

function computeFetchDeadlines(
  updateTimeBySubscription: Partial<Record<string, number>>,
  listenerConfigDump: unknown,
  lds = adsConfigSource("30s"),
) {
  const dynamic_resources = { ads_config: { api_type: "GRPC" }, lds_config: lds, cds_config: adsConfigSource() };
  return addInitialFetchTimeRemaining({
    subscriptions: names.map((name) => ({
      name,
      hasAcceptedUpdate: name in updateTimeBySubscription,
      accepted: 0,
      rejected: 0,
    })),
    updatedAt: (name) => updateTimeBySubscription[name] ?? 0,
    startedAt: 1_000,
    now: 5_000,
    sources: JSON.stringify({ configs: [{ bootstrap: { dynamic_resources } }] }),
    listeners: listenerConfigDump === undefined ? undefined : JSON.stringify({ configs: [listenerConfigDump] }),
  }).map(({ givesUp }) => givesUp);
}

Deno.test("each xDS fetch timeout counts from when Envoy subscribes: clusters, then listeners, then routes", () => {
  assert.deepEqual(computeFetchDeadlines({}, undefined), [{ inMs: 11_000, ofMs: 15_000 }, {
    inMs: 26_000,
    ofMs: 30_000,
  }, undefined]);
  const listener = {
    warming_state: {
      listener: { filter: [{ rds: { config_source: adsConfigSource("2s") } }, { sds_config: adsConfigSource() }] },
    },
  };
  const updated = { [names[0]]: 2_000, [names[1]]: 4_000 };
  assert.deepEqual(computeFetchDeadlines(updated, listener), [undefined, undefined, { inMs: 1_000, ofMs: 2_000 }]);
});

Deno.test("a fetch timeout of 0s means no deadline, and routes use the LDS timeout if their own is unknown", () => {
  assert.deepEqual(computeFetchDeadlines({ [names[0]]: 2_000 }, undefined, adsConfigSource("0s")), [
    undefined,
    undefined,
    undefined,
  ]);
  const updated = { [names[0]]: 2_000, [names[1]]: 4_000 };
  assert.deepEqual(computeFetchDeadlines(updated, undefined)[2], { inMs: 29_000, ofMs: 30_000 });
  assert.deepEqual(computeFetchDeadlines(updated, undefined, adsConfigSource("0s"))[2], undefined);
});
