/**
 * Tests handoffs against a realistic control plane: go-control-plane with mutual TLS and a thousand clusters.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createFixture } from "../integration/fixture.ts";
import { adminRequest, fetchStats } from "../support/envoy/admin.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePort, freePorts } from "../support/ports.ts";
import { startTraffic } from "../support/traffic/traffic.ts";
import { pause, until } from "../support/until.ts";
import { startUpstream } from "../support/traffic/upstream.ts";
import { buildControlPlaneOrSkipReason, ControlPlane } from "./control_plane.ts";
import { buildEdgeProxyResources, createAdsBootstrapModifier, listenerAddress } from "./resources.ts";

const skipReason = hasOpenssl ? await buildControlPlaneOrSkipReason() : "openssl is missing";
const [LISTENERS, CLUSTERS] = [200, 1_000];
const RUN = {
  drainTimeMs: 1_000,
  parentShutdownTimeMs: 30_000,
  // Lower Envoy's log level, or it would log a line for each listener and cluster.
  extraArguments: ["--envoy-arg", "-l", "--envoy-arg", "error", "--control-plane-wait", "3m", "--live-timeout", "3m"],
};
/** Loading a thousand clusters is slow on a busy machine. */
const LONG_TIMEOUT = { timeoutMs: 180_000 };

for (const apiType of ["GRPC", "DELTA_GRPC"] as const) {
  Deno.test({
    name: `${apiType}: no request fails in handoffs while the control plane is busy, slow or restarting${
      skipReason === undefined ? "" : ` (${skipReason})`
    }`,
    ignore: skipReason !== undefined,
    async fn(t) {
      const [port, upstreamPort] = freePorts(2) as [number, number];
      await using _upstream = startUpstream(upstreamPort);
      const files = { caPath: "", certPath: "", keyPath: "" };
      const xdsPort = freePort();
      await using here = createFixture({
        bootstrap: { change: (bootstrap) => createAdsBootstrapModifier(xdsPort, apiType, files)(bootstrap) },
      });
      const authority = makeAuthority(here.directory);
      const own = makeCertificate(here.directory, "server", {
        altNames: `IP:127.0.0.1,IP:${listenerAddress(LISTENERS - 1)}`,
      });
      Object.assign(files, makeCertificate(here.directory, "envoy"), { caPath: authority.certPath });
      here.editBootstrap({});
      const certificate = { chain: Deno.readTextFileSync(own.certPath), key: Deno.readTextFileSync(own.keyPath) };
      const options = { listeners: LISTENERS, clusters: CLUSTERS, port, upstreamPort, certificate };
      await using xds = new ControlPlane(xdsPort, own, authority);
      await xds.start("1", buildEdgeProxyResources(options, "1"));

      const epochd = await here.start(RUN);
      /** Reads an Envoy stat, retrying because a busy Envoy may not respond immediately. */
      const stat = (name: string) =>
        until(`Envoy reports ${name}`, async () => [...(await fetchStats(here.admin, `^${name}$`)).values()])
          .then(([value]) => value);
      const listening = () => stat("listener_manager.total_listeners_active");
      assert.equal(await listening(), LISTENERS);
      // Use only new connections. Keep-alive connections could be cut by the short drain, which is not under test here.
      const load = { port, requestsPerSecond: 100, keepAliveClients: 0, timeoutMs: 60_000 };
      await using first = startTraffic({ ...load, hostname: listenerAddress(0), path: "/0" });
      await using last = startTraffic({ ...load, hostname: listenerAddress(LISTENERS - 2), path: `/${CLUSTERS - 1}` });
      let epoch = 0;
      const handoff = async (beforeLive: () => unknown = () => {}) => {
        epoch++;
        epochd.signal("SIGHUP");
        await beforeLive();
        await epochd.waitForEvent("handoff_live", (event) => event.to === epoch, LONG_TIMEOUT);
        assert.equal(await listening(), LISTENERS);
        await epochd.waitForEvent("handoff_done", (event) => event.to === epoch);
        assert.deepEqual((await xds.listXdsStreams()).flatMap(({ nacks }) => nacks), []);
      };

      await t.step("the control plane pushes updates continuously", async () => {
        let isOver = false;
        const push = async () => {
          for (let version = 2; !isOver; version++) {
            await xds.serveSnapshot(String(version), buildEdgeProxyResources(options, String(version)));
            const served = async () => {
              const { headers } = await fetchOnce({ hostname: listenerAddress(0), port }, { path: "/0" });
              return headers.get("x-generation") === String(version);
            };
            await until(`version ${version} is served`, served, LONG_TIMEOUT);
            // Pause between pushes, which would otherwise saturate the machine.
            await pause(500);
          }
        };
        await Promise.all([push(), handoff().finally(() => isOver = true)]);
      });
      await t.step("the control plane is slow and responds only to a node's newest stream", async () => {
        await xds.setBehaviour({ delay: "200ms", answers: "newest" });
        await handoff();
      });
      await t.step("the new epoch waits while the control plane responds only to the oldest stream", async () => {
        await xds.setBehaviour({ answers: "oldest" });
        await handoff(async () => {
          const hasSentRequest = async () =>
            (await xds.listXdsStreams()).some((one) => one.epoch === String(epoch) && one.requests > 0);
          await until("the new epoch has sent a discovery request", hasSentRequest);
          await xds.setBehaviour({});
        });
      });
      await t.step("the control plane restarts with a different configuration version", async () => {
        await xds.kill();
        await until("Envoy has noticed the disconnect", async () => await stat("control_plane.connected_state") === 0);
        await handoff(async () => {
          await epochd.waitForEvent("control_plane_awaited");
          await xds.start("after", buildEdgeProxyResources(options, "after"));
        });
      });
      await t.step("the control plane can tell the epochs' streams apart by their header", async () => {
        const expected = [`test-node ${epoch - 1} closed`, `test-node ${epoch} open`].join();
        await until(`the control plane has seen ${expected}`, async () => {
          const seen = (await xds.listXdsStreams()).map((one) =>
            `${one.node} ${one.epoch} ${one.open ? "open" : "closed"}`
          );
          return seen.sort().join() === expected;
        });
      });
      await t.step("Envoy uses the runtime, extension config and secret from the control plane", async () => {
        const { body } = await until("Envoy responds to /runtime", () => adminRequest(here.admin, "/runtime"));
        assert.equal(JSON.parse(body).entries["epochd.generation"].final_value, "after");
        const caCerts = [Deno.readTextFileSync(authority.certPath)];
        const hostname = listenerAddress(LISTENERS - 1);
        using connection = await Deno.connectTls({ hostname, port, caCerts });
        await connection.write(new TextEncoder().encode("GET /5 HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"));
        const response = await new Response(connection.readable).text();
        assert.match(response, /^HTTP\/1\.1 200 OK\r\n[^]*x-generation: after\r\n/);
      });
      for (const traffic of [first, last]) {
        const report = await traffic.stop();
        assert.deepEqual([report.failures, report.failed], [[], 0]);
        assert.ok(report.requests > 0);
      }
      const unexpectedEvents = ["successor_incomplete", "successor_unchecked", "handoff_failed"];
      assert.deepEqual(epochd.log.events.filter(({ event }) => unexpectedEvents.includes(event)), []);
    },
  });
}
