import assert from "node:assert/strict";
import { parse } from "yaml";
import { EnvoyStats } from "../../../lib/adapters/stats/envoy_stats.ts";
import { type HiddenStat, summarizeHiddenStats } from "../../../lib/adapters/stats/hidden_stats.ts";
import { makeAuthority } from "../../support/certificates.ts";
import { adminRequest } from "../../support/envoy/admin.ts";
import { ENVOY_VERSIONS, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePort } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { fetchOnce, HttpConnection } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { RealEnvoy } from "./real_envoy.ts";

const ALL_PROTECTIONS = { rollbackOn: "errors" } as const;
/** Envoy creates these counters when an upstream first responds, which none does here. */
const CREATED_ON_USE = /\.upstream_rq_(completed|5xx)$/;

/** Starts an Envoy with TLS and ADS. Returns what epochd finds hidden and the names of the statistics that exist. */
async function inspectEnvoy(version: EnvoyVersion, ports: Json, change: (bootstrap: Json) => void) {
  await using dir = tempDir();
  const { certPath: certificatePath, keyPath: privateKeyPath } = makeAuthority(dir);
  await using envoy = new RealEnvoy(version, {
    tls: { port: freePort(), certificatePath, privateKeyPath },
    upstreamPort: ports.upstream,
    xds: { kind: "ads", port: ports.xds, initialFetchTimeoutMs: 50 },
    change(bootstrap) {
      // Only one listener has TLS counters, so drop the other one.
      bootstrap.static_resources.listeners = [{ ...bootstrap.static_resources.listeners[1], stat_prefix: "tls" }];
      change(bootstrap);
    },
  });
  const { pid } = await envoy.startLive(0);
  const admin = envoy.privateAdmin;
  const stats = new EnvoyStats(envoy.admin, () => ALL_PROTECTIONS);
  const visibility = await until("Envoy responds", () => stats.queryVisibility({ admin, pid }));
  assert.ok(visibility.kind === "known");
  const { body } = await adminRequest(admin, "/stats");
  return { hidden: visibility.hidden, names: new Set(body.split("\n").map((line) => line.split(": ")[0])) };
}

function listCheckableNames(hidden: readonly HiddenStat[]): readonly string[] {
  return hidden.map(({ name }) => name).filter((name) => !name.includes("*") && !CREATED_ON_USE.test(name));
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: the statistics found hidden are those that are missing, and the fix restores them`, async () => {
    await using controlPlane = startBlackHole(freePort());
    const ports = { upstream: freePort(), xds: controlPlane.port };
    const setMatcher = (stats_matcher: Json) => (bootstrap: Json) => bootstrap.stats_config = { stats_matcher };
    const none = await inspectEnvoy(version, ports, setMatcher({ reject_all: true }));
    const { protections, fix } = summarizeHiddenStats(none.hidden);
    assert.equal(protections.length, 5);
    const needed = listCheckableNames(none.hidden);

    const fixed = await inspectEnvoy(version, ports, setMatcher(parse(/ with (inclusion_list: .*)/.exec(fix)![1]!)));
    assert.deepEqual([fixed.hidden, needed.filter((name) => !fixed.names.has(name))], [[], []]);

    const partial = await inspectEnvoy(version, ports, (bootstrap) => {
      const patterns = [{ prefix: "cluster.xds." }, { safe_regex: { regex: ".*update_[rs].*" } }, { contains: "ssl" }];
      setMatcher({ exclusion_list: { patterns } })(bootstrap);
      const own = {
        "@type": "type.googleapis.com/envoy.config.metrics.v3.StatsMatcher",
        exclusion_list: { patterns: [{ suffix: "_5XX", ignore_case: true }, { suffix: "cx_total" }] },
      };
      const { listeners, clusters } = bootstrap.static_resources;
      listeners[0].metadata = clusters[0].metadata = { typed_filter_metadata: { "envoy.stats_matcher": own } };
    });
    assert.deepEqual(listCheckableNames(partial.hidden), needed.filter((name) => !partial.names.has(name)));
  });

  Deno.test(`Envoy ${version}: if admin.allow_paths blocks /stats, the kernel counts connections`, async () => {
    await using envoy = new RealEnvoy(version, { change: (it) => it.admin.allow_paths = [{ prefix: "/server_info" }] });
    const { pid } = await envoy.startLive(0);
    const admin = envoy.privateAdmin;
    const stats = new EnvoyStats(envoy.admin, () => ALL_PROTECTIONS);
    assert.deepEqual(await stats.queryVisibility({ admin, pid }), { kind: "blocked", path: "/stats" });
    await fetchOnce({ port: envoy.listenPort }, { path: "/direct" });
    using connection = await HttpConnection.open({ port: envoy.listenPort });
    await connection.request({ path: "/direct" });
    await until("one connection is counted", async () => (await stats.queryConnections(admin, pid))?.active === 1);
    // Without a pid there is no /proc to read.
    assert.equal(await stats.queryConnections(admin), undefined);
    assert.equal((await stats.queryTraffic(admin, pid))?.hidden, "admin.allow_paths blocks /stats");
  });
}
