/**
 * Verifies what Envoy's request time histograms contain during a hot restart. Latency checks rely on this.
 *
 * @module
 */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { ENVOY_VERSIONS } from "../../support/envoy/envoys.ts";
import { holdStream } from "../../support/traffic/held_stream.ts";
import { HttpConnection } from "../../support/traffic/http_client.ts";
import { freePort } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";
import { RealEnvoy } from "./real_envoy.ts";

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: slow requests served by a draining parent are not in the child's histogram`, async () => {
    const upstreamPort = freePort();
    await using upstream = startUpstream(upstreamPort);
    await using envoy = new RealEnvoy(version, { upstreamPort, flags: { parentShutdownTimeMs: 600_000 } });
    const target = { port: envoy.listenPort };
    const fetchTrafficStats = async (slowRequestMs: number) =>
      (await envoy.admin.queryTraffic(envoy.privateAdmin, undefined, { slowRequestMs }))!;
    const sendSlowRequest = async (connection: HttpConnection) =>
      (await connection.request({ path: "/slow?ms=300" })).headers.get("x-epoch");

    await envoy.startLive(0);
    const leaving = holdStream({ target });
    await leaving.opened;
    leaving.abandon();
    await until("the upstream has seen the client disconnect", () => upstream.openStreams === 0);
    using old = await HttpConnection.open(target);
    strictEqual(await sendSlowRequest(old), "0");
    await until(
      "the parent's slow request is in the histogram",
      async () => (await fetchTrafficStats(250)).slowRequests!.all > 0,
    );
    deepStrictEqual((await fetchTrafficStats(250)).slowRequests, { thresholdMs: 250, all: 1, bad: 1 });
    deepStrictEqual((await fetchTrafficStats(60_000)).slowRequests, { thresholdMs: 60_000, all: 1, bad: 0 });

    await envoy.startLive(1);
    strictEqual(await sendSlowRequest(old), "0");
    for (const which of ["first", "second"]) {
      const { flush } = await fetchTrafficStats(250);
      await until(`the ${which} stats flush`, async () => (await fetchTrafficStats(250)).flush! > flush!);
    }
    using own = await HttpConnection.open(target);
    strictEqual(await sendSlowRequest(own), "1");
    await until(
      "the child's slow request is in the histogram",
      async () => (await fetchTrafficStats(250)).slowRequests!.all > 0,
    );
    strictEqual((await fetchTrafficStats(250)).slowRequests!.all, 1);
  });
}
