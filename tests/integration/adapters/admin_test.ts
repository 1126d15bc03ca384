import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { EnvoyAdmin } from "../../../lib/adapters/envoy/admin.ts";
import { EnvoyStats } from "../../../lib/adapters/stats/envoy_stats.ts";
import { makeAuthority } from "../../support/certificates.ts";
import { ENVOY_VERSIONS } from "../../support/envoy/envoys.ts";
import { HttpConnection } from "../../support/traffic/http_client.ts";
import { freePort, freePorts } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";
import { startBlackHole } from "../../support/xds/xds.ts";
import { RealEnvoy } from "./real_envoy.ts";

/** Counts the established TCP connections to a local port, as listed in /proc/net/tcp on the server side. */
function countEstablishedConnections(port: number): number {
  const local = `:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  return Deno.readTextFileSync("/proc/net/tcp").split("\n").filter((line) => {
    const [, address, , state] = line.trim().split(/\s+/);
    return address?.endsWith(local) === true && state === "01";
  }).length;
}

async function openKeepAliveConnection(port: number): Promise<HttpConnection> {
  const connection = await HttpConnection.open({ port });
  await connection.request({ path: "/direct" });
  return connection;
}

for (const version of ENVOY_VERSIONS) {
  Deno.test(`EnvoyAdmin, Envoy ${version}: reads the identity and inventory of a static bootstrap`, async () => {
    await using envoy = new RealEnvoy(version);
    await envoy.startLive(0);
    const admin = envoy.privateAdmin;
    const response = await envoy.admin.queryIdentity(admin);
    if (response.kind === "silent") throw new Error(response.detail);
    const { version: fullVersion, ...identity } = response.identity;
    deepStrictEqual(identity, { epoch: 0, state: "LIVE", hotRestartVersion: "11.104", concurrency: 1 });
    strictEqual(fullVersion.split("/")[1], version);
    deepStrictEqual(await envoy.admin.queryLoadedResources(admin), { listeners: 1, clusters: 0 });
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: counts open connections during a drain, excluding admin connections`, async () => {
    await using envoy = new RealEnvoy(version, { flags: { concurrency: 2 } });
    await envoy.startLive(0);
    const admin = envoy.privateAdmin;
    const countConnections = () => envoy.stats.queryConnections(admin);
    deepStrictEqual(await countConnections(), { active: 0, total: 0 });
    using scraper = await HttpConnection.open(envoy.plan.admin);
    await scraper.request({ path: "/ready" });
    const held = await Promise.all([1, 2, 3].map(() => openKeepAliveConnection(envoy.listenPort)));
    try {
      await until("Envoy reports three connections", async () => (await countConnections())?.active === 3);
      strictEqual((await countConnections())?.total, 3);
      strictEqual((await envoy.admin.drain(admin, "listeners")).ok, true);
      // Envoy closes the listener when the drain time ends. The three connections stay open.
      await until(
        "the listener is closed",
        () => Deno.connect({ port: envoy.listenPort }).then((it) => (it.close(), false), () => true),
      );
      // Envoy may take a moment to close the last connection made by the polling above.
      await until("the kernel reports three connections", () => countEstablishedConnections(envoy.listenPort) === 3);
      await until("Envoy reports three connections", async () => (await countConnections())?.active === 3);
      held.shift()?.close();
      await until("Envoy reports two connections", async () => (await countConnections())?.active === 2);
      await until("the kernel reports two connections", () => countEstablishedConnections(envoy.listenPort) === 2);
    } finally {
      for (const connection of held) connection.close();
    }
    await until("Envoy reports no connections", async () => (await countConnections())?.active === 0);
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: the successor reports its parent's connections until the parent exits`, async () => {
    await using envoy = new RealEnvoy(version, { flags: { parentShutdownTimeMs: 600_000 } });
    const parent = await envoy.startLive(0);
    using _held = await openKeepAliveConnection(envoy.listenPort);
    await envoy.startLive(1);
    await until(
      "the successor reports the parent's connection",
      async () => (await envoy.stats.queryConnections(envoy.privateAdmin))?.active === 1,
    );
    deepStrictEqual(await envoy.terminate(parent), { code: 0 });
    await until(
      "the parent's connection is no longer reported",
      async () => (await envoy.stats.queryConnections(envoy.privateAdmin))?.active === 0,
    );
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: counts failed requests, handshakes and upstream connections`, async () => {
    await using dir = tempDir();
    const { certPath: certificatePath, keyPath: privateKeyPath } = makeAuthority(dir);
    const [port, tcpProxyPort, upstreamPort] = freePorts(3) as [number, number, number];
    const tls = { port, certificatePath, privateKeyPath };
    await using envoy = new RealEnvoy(version, { tls, tcpProxyPort, upstreamPort });
    await envoy.startLive(0);
    for (const path of ["/direct", "/direct", "/", "/direct"]) {
      using connection = await HttpConnection.open({ port: envoy.listenPort });
      await connection.request({ path });
    }
    for (const each of [port, port, tcpProxyPort]) {
      using connection = await Deno.connect({ port: each });
      await connection.write(new TextEncoder().encode("this is no TLS\n")).catch(() => {});
      await connection.read(new Uint8Array(9)).catch(() => {});
    }
    const stats = new EnvoyStats(envoy.admin, () => ({ rollbackOn: "errors" }));
    const expected = [
      `responses of listener 127.0.0.1:${envoy.listenPort}, stat_prefix main: 1 of 4`,
      "upstream_responses of cluster upstream: 1 of 1",
      "unused_connections of stat_prefix main: 2 of 6",
      `connections of listener 127.0.0.1:${port}: 2 of 2`,
      "tcp_upstreams of cluster upstream: 1 of 1",
    ];
    await until("the counts have the expected values", async () => {
      const { counts, hidden } = (await stats.queryTraffic(envoy.privateAdmin))!;
      const failures = counts.filter(({ failed }) => failed > 0)
        .map(({ signal, scope, failed, total }) => `${signal} of ${scope}: ${failed} of ${total}`);
      deepStrictEqual([failures, hidden], [expected, undefined]);
      return true;
    });
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: failing health checks keeps the listeners open`, async () => {
    await using envoy = new RealEnvoy(version);
    await envoy.startLive(0);
    const admin = envoy.privateAdmin;
    deepStrictEqual(await envoy.admin.drain(admin, "fail_health"), {
      ok: true,
      detail: "POST /healthcheck/fail: 200 OK",
    });
    const response = await envoy.admin.queryIdentity(admin);
    strictEqual(response.kind === "answered" ? response.identity.state : response.detail, "DRAINING");
    // Envoy still serves the request, then closes the connection with `connection: close`.
    using _connection = await openKeepAliveConnection(envoy.listenPort);
    strictEqual((await envoy.stats.queryConnections(admin))?.total, 1);
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: a unix admin socket responds only while Envoy is running`, async () => {
    await using envoy = new RealEnvoy(version, { adminOnUnix: true });
    const probeIdentity = async () => {
      const response = await envoy.admin.queryIdentity(envoy.plan.admin);
      return response.kind === "silent" ? response.why : response.identity.epoch;
    };
    strictEqual(await probeIdentity(), "refused");
    const child = await envoy.startLive(0);
    strictEqual(await probeIdentity(), 0);
    child.signal("SIGKILL");
    await child.exit;
    await until("the relay has exited too", async () => await probeIdentity() === "refused");
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: a stopped Envoy times out and a dead one refuses the connection`, async () => {
    await using envoy = new RealEnvoy(version);
    const child = await envoy.startLive(0);
    const admin = new EnvoyAdmin({ timeoutMs: 150 });
    const probeIdentity = async () => {
      const response = await admin.queryIdentity(envoy.privateAdmin);
      return response.kind === "silent" ? response.why : "answered";
    };
    Deno.kill(child.pid, "SIGSTOP");
    strictEqual(await probeIdentity(), "timeout");
    strictEqual(await admin.queryLoadedResources(envoy.privateAdmin), undefined);
    strictEqual(
      await new EnvoyStats(admin, () => ({ rollbackOn: "never" })).queryConnections(
        envoy.privateAdmin,
        child.pid,
      ),
      undefined,
    );
    Deno.kill(child.pid, "SIGCONT");
    await until("the admin responds again", async () => await probeIdentity() === "answered");
    child.signal("SIGKILL");
    await child.exit;
    strictEqual(await probeIdentity(), "refused");
    match(
      (await admin.drain(envoy.privateAdmin, "listeners")).detail,
      /^POST \/drain_listeners\?graceful of .*: (connection refused|no such file.*)$/,
    );
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: an unreachable control plane is reported as disconnected`, async () => {
    await using envoy = new RealEnvoy(version, { xds: { kind: "ads", port: freePort(), initialFetchTimeoutMs: 200 } });
    await envoy.startLive(0);
    const { subscriptions = [], ...inventory } = await envoy.admin.queryLoadedResources(envoy.privateAdmin) ??
      {};
    deepStrictEqual(inventory, { controlPlaneConnected: false, listeners: 1, clusters: 1 });
    deepStrictEqual(subscriptions.map(({ name, acceptedAtMs }) => [name, acceptedAtMs !== undefined]), [
      ["cluster_manager.cds", false],
      ["listener_manager.lds", false],
    ]);
  });

  Deno.test(`EnvoyAdmin, Envoy ${version}: an Envoy that waits for its control plane is not LIVE`, async () => {
    const port = freePort();
    await using _silent = startBlackHole(port);
    await using envoy = new RealEnvoy(version, { xds: { kind: "ads", port, initialFetchTimeoutMs: 0 } });
    const child = envoy.start(0);
    await until("Envoy is PRE_INITIALIZING", async () => {
      const response = await envoy.admin.queryIdentity(envoy.privateAdmin);
      return response.kind === "answered" && response.identity.state === "PRE_INITIALIZING";
    });
    child.signal("SIGKILL");
    await child.exit;
  });
}
