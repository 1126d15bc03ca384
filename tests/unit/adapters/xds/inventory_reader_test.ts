import assert from "node:assert/strict";
import { XDS_SETTINGS_URL } from "../../../../lib/adapters/xds/config_sources.ts";
import { InventoryReader } from "../../../../lib/adapters/xds/inventory_reader.ts";

const COUNTS = { "listener_manager.total_listeners_active": 2, "cluster_manager.active_clusters": 5 };

/** Reads the inventory from a stub admin. `pages` maps URL prefixes to JSON responses. */
function readInventory(stats: Record<string, number>, bootstrap: unknown = {}, pages: Record<string, unknown> = {}) {
  const all = Object.entries({ [XDS_SETTINGS_URL]: { configs: [{ bootstrap }] }, ...pages });
  const fetchStats = (filter: string) =>
    Promise.resolve(new Map(Object.entries(stats).filter(([name]) => new RegExp(filter).test(name))));
  return new InventoryReader({
    fetchBody: (url) => Promise.resolve(JSON.stringify(all.find(([prefix]) => url.startsWith(prefix))?.[1])),
    fetchGauges: fetchStats,
    fetchUsedCounters: fetchStats,
  }).read();
}

const withAds = (service: unknown) => ({ dynamic_resources: { ads_config: { grpc_services: [service] } } });
const ADS = withAds({ envoy_grpc: { cluster_name: "xds:one" } });

Deno.test("a hidden listener count is read from /listeners, and a hidden cluster count is unknown", async () => {
  assert.deepEqual(await readInventory(COUNTS), { listeners: 2, clusters: 5 });
  assert.deepEqual(await readInventory({}, {}, { "/listeners": { listener_statuses: [{}] } }), { listeners: 1 });
  assert.equal(await readInventory({}), undefined);
});

Deno.test("the control plane does not count as connected while its cluster is still connecting", async () => {
  const isConnected = async (state: number, pending: number, active: number) =>
    (await readInventory({
      ...COUNTS,
      "control_plane.connected_state": state,
      "cluster.xds_one.upstream_rq_pending_active": pending,
      "cluster.xds_one.upstream_rq_active": active,
    }, ADS))?.controlPlaneConnected;
  assert.deepEqual([await isConnected(1, 1, 0), await isConnected(1, 0, 1), await isConnected(0, 0, 1)], [
    false,
    true,
    false,
  ]);
});

Deno.test("with hidden statistics, the control plane connection is read from /clusters or is unknown", async () => {
  const clusters = (value?: string) => ({
    "/clusters": {
      cluster_statuses: [{ name: "xds:one", host_statuses: [{ stats: [{ name: "rq_active", value }] }] }],
    },
  });
  assert.equal((await readInventory(COUNTS, ADS, clusters("1")))?.controlPlaneConnected, true);
  assert.equal((await readInventory(COUNTS, ADS, clusters()))?.controlPlaneConnected, false);
  assert.deepEqual(await readInventory(COUNTS, ADS), { listeners: 2, clusters: 5 });
  assert.deepEqual(await readInventory(COUNTS, withAds({ google_grpc: {} }), clusters()), {
    listeners: 2,
    clusters: 5,
  });
});

Deno.test("every kind of subscription is found by its update_time gauge, also one of an unknown type", async () => {
  const expected = {
    "cluster_manager.cds": ["CDS", ""],
    "cluster.api.rds.example": ["EDS", "api.rds.example"],
    "http.in.rds.routes": ["RDS", "routes"],
    "http.in.rds.routes.vhds.routes": ["VHDS", "routes"],
    "http.in.scoped_rds.scopes": ["SRDS", "scopes"],
    "sds.certificate": ["SDS", "certificate"],
    "extension_config_discovery.http_filter.my.lua": ["ECDS", "my.lua"],
    "runtime": ["RTDS", ""],
    "future.thing": ["other", "future.thing"],
  };
  const gauges = Object.fromEntries(Object.keys(expected).map((name) => [`${name}.update_time`, 1]));
  const { subscriptions = [] } = await readInventory({ ...COUNTS, ...gauges }) ?? {};
  assert.deepEqual(Object.fromEntries(subscriptions.map((one) => [one.name, [one.type, one.resource]])), expected);
});

Deno.test("a failed query of a delta subscription's update time is not taken for an accepted update", async () => {
  const bootstrap = { dynamic_resources: { ads_config: { api_type: "DELTA_GRPC" }, cds_config: { ads: {} } } };
  const gauges = new Map(Object.entries({ ...COUNTS, "cluster_manager.cds.update_time": 7 }));
  const counters = new Map(["success", "rejected"].map((name) => [`cluster_manager.cds.update_${name}`, 1]));
  let queries = 0;
  const inventory = await new InventoryReader({
    fetchBody: (url) => Promise.resolve(JSON.stringify({ configs: url === XDS_SETTINGS_URL ? [{ bootstrap }] : [] })),
    fetchGauges: () => Promise.resolve(queries++ === 0 ? gauges : undefined),
    fetchUsedCounters: () => Promise.resolve(counters),
  }).read();
  assert.deepEqual(inventory?.subscriptions?.map(({ acceptedAtMs, versions }) => [acceptedAtMs, versions]), [[
    7,
    undefined,
  ]]);
});
