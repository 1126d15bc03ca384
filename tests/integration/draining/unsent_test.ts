/**
 * Tests that an epoch which still holds data for a client, an upstream or a collector is not terminated as empty.
 *
 * @module
 */
import assert from "node:assert/strict";
import http2 from "node:http2";
import { H2Connection } from "../../../bench/meter/clients/h2_connection.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePort } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import { withHttp2ProtocolOptions } from "../../support/xds/xds.ts";
import { createFixture, findEvents } from "../fixture.ts";
import { handOff, listCuts, LONG_DEADLINE, waitForDrainingStatus, waitForExit } from "./helpers.ts";

const API = "type.googleapis.com/envoy";

function addCluster(bootstrap: Json, name: string, address: Json): Json {
  const load_assignment = { cluster_name: name, endpoints: [{ lb_endpoints: [{ endpoint: { address } }] }] };
  const cluster = { name, connect_timeout: "5s", load_assignment };
  bootstrap.static_resources.clusters.push(cluster);
  return cluster;
}

const onLoopback = (port: number) => ({ socket_address: { address: "127.0.0.1", port_value: port } });
const getFilterConfig = (listener: Json): Json => listener.filter_chains[0].filters[0].typed_config;

/** Starts a download that takes eight seconds, of which Envoy needs only the first few. Resolves at its first bytes. */
async function startSlowDownload(port: number) {
  const connection = await H2Connection.open("127.0.0.1", port, 750_000);
  let received = 0;
  const onData = (piece: Uint8Array) => received += piece.length;
  const lostBytes = connection.request({ path: "/bytes?count=6000000", authority: "test", onData, stallMs: 60_000 })
    .catch(() => {}).then(() => 6_000_000 - received).finally(() => connection.close());
  await until("the download has begun", () => received > 0);
  return { lostBytes };
}

Deno.test("a slow HTTP/2 reader gets the bytes that wait in the kernel, after a handoff and at a stop", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ drainTimeMs: 60_000, parentShutdownTimeMs: 900_000 });
  const download = await startSlowDownload(fixture.listener.port);
  epochd.signal("SIGTERM");
  assert.equal(await download.lostBytes, 0);
  await within("epochd to exit", epochd.exit);

  const next = await fixture.start(LONG_DEADLINE);
  const second = await startSlowDownload(fixture.listener.port);
  await handOff(fixture, next);
  assert.equal(await second.lostBytes, 0);
  await waitForExit(next, 0);
  assert.deepEqual(listCuts(next), []);
});

Deno.test("a slow upstream gets the whole upload of a TCP proxy client that has gone", async () => {
  const [tcpProxyPort, sinkPort] = [freePort(), freePort()];
  using sink = Deno.listen({ hostname: "127.0.0.1", port: sinkPort });
  const change = (bootstrap: Json) => {
    const smallSendBuffer = { level: 1, name: 7, int_value: 32_768, state: "STATE_PREBIND" };
    addCluster(bootstrap, "sink", onLoopback(sinkPort)).upstream_bind_config = {
      source_address: onLoopback(0).socket_address,
      socket_options: [smallSendBuffer],
    };
    getFilterConfig(bootstrap.static_resources.listeners[1]).cluster = "sink";
  };
  await using fixture = createFixture({ bootstrap: { tcpProxyPort, change } });
  const epochd = await fixture.start(LONG_DEADLINE);
  const client = await Deno.connect({ hostname: "127.0.0.1", port: tcpProxyPort });
  const upstream = await sink.accept();
  await upstream.closeWrite();
  assert.equal(await client.read(new Uint8Array(1)), null);
  await new Blob([new Uint8Array(900_000)]).stream().pipeTo(client.writable);
  await handOff(fixture, epochd);
  await waitForDrainingStatus(epochd, 0, ({ drainingForMs }) => drainingForMs > 3_000).finally(async () => {
    assert.equal((await new Response(upstream.readable).bytes()).length, 900_000);
  });
  await waitForExit(epochd, 0);
  assert.deepEqual(listCuts(epochd), []);
});

/** Sends 3 requests with a path that the collector must then see, and hands off. Returns once epoch 0 has exited. */
async function requestAndHandOff(change: (bootstrap: Json) => void): Promise<void> {
  await using fixture = createFixture({ bootstrap: { change } });
  const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: 9_000 });
  for (let count = 0; count < 3; count++) {
    await fetchOnce(fixture.listener, { path: "/direct/seen", timeoutMs: 60_000 });
  }
  await handOff(fixture, epochd);
  await waitForExit(epochd, 0);
  assert.equal(findEvents(epochd, "predecessor_empty").length, 1);
}

Deno.test("a Zipkin tracer sends its last spans before its epoch is terminated", async () => {
  const port = freePort();
  let spans = 0;
  await using _collector = Deno.serve({ hostname: "127.0.0.1", port, onListen() {} }, async (request) => {
    spans += (await request.json()).length;
    return new Response(null, { status: 202 });
  });
  await requestAndHandOff((bootstrap) => {
    addCluster(bootstrap, "zipkin", onLoopback(port));
    const typed_config = {
      "@type": `${API}.config.trace.v3.ZipkinConfig`,
      collector_cluster: "zipkin",
      collector_endpoint: "/api/v2/spans",
      collector_endpoint_version: "HTTP_JSON",
    };
    getFilterConfig(bootstrap.static_resources.listeners[0]).tracing = { provider: { name: "zipkin", typed_config } };
  });
  assert.equal(spans, 3);
});

Deno.test("a gRPC access log sends its last entries before its epoch is terminated", async () => {
  const port = freePort();
  let received = "";
  const collector = http2.createServer().on("stream", (stream) => {
    stream.on("error", () => {}).on("data", (bytes) => received += bytes.toString("latin1"));
  }).listen(port, "127.0.0.1");
  using _closed = { [Symbol.dispose]: () => void collector.close() };
  await requestAndHandOff((bootstrap) => {
    const cluster = addCluster(bootstrap, "logs", onLoopback(port));
    Object.assign(cluster, withHttp2ProtocolOptions(cluster));
    const typed_config = {
      "@type": `${API}.extensions.access_loggers.grpc.v3.HttpGrpcAccessLogConfig`,
      common_config: {
        log_name: "test",
        buffer_flush_interval: "8s",
        grpc_service: { envoy_grpc: { cluster_name: "logs" } },
      },
    };
    getFilterConfig(bootstrap.static_resources.listeners[0]).access_log = [{ name: "grpc", typed_config }];
  });
  assert.equal(received.match(/\/direct\/seen/g)?.length, 3);
});

for (const filter of ["an HTTP connection manager", "a TCP proxy"]) {
  Deno.test(`an idle pooled connection to ${filter} on an internal listener does not hold an epoch`, async () => {
    const change = (bootstrap: Json) => {
      const { listeners } = bootstrap.static_resources;
      const typed_config = { "@type": `${API}.extensions.bootstrap.internal_listener.v3.InternalListener` };
      bootstrap.bootstrap_extensions = [{ name: "envoy.bootstrap.internal_listener", typed_config }];
      const { filter_chains } = structuredClone(listeners[filter === "a TCP proxy" ? 1 : 0]);
      getFilterConfig({ filter_chains }).stat_prefix = "inner";
      listeners[1] = { name: "inner", internal_listener: {}, filter_chains };
      addCluster(bootstrap, "inner", { envoy_internal_address: { server_listener_name: "inner" } });
      getFilterConfig(listeners[0]).route_config.virtual_hosts[0].routes.at(-1).route.cluster = "inner";
    };
    await using fixture = createFixture({ bootstrap: { tcpProxyPort: freePort(), change } });
    const epochd = await fixture.start(LONG_DEADLINE);
    assert.equal((await fetchOnce(fixture.listener, { path: "/", timeoutMs: 60_000 })).body, "ok\n");
    await handOff(fixture, epochd);
    await waitForExit(epochd, 0);
    assert.deepEqual(listCuts(epochd), []);
  });
}
