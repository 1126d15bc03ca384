/**
 * Tests that changes which make clients fail are rolled back, with real Envoys. The probation is longer than any test.
 *
 * @module
 */
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePorts } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { holdStream } from "../../support/traffic/held_stream.ts";
import { assertStreamCompletes, createFixture, type Fixture } from "../fixture.ts";
import {
  addCluster,
  applyChange,
  assertOutcome,
  assertRolledBack,
  type Clients,
  denyAllRequests,
  editFilter,
  editRoute,
  rewritePath,
  startClients,
  startWithErrorCheck,
} from "./error_fixture.ts";

type BadChange = readonly [name: string, change: (bootstrap: Json) => void, why: RegExp];

/** Applies the changes one after another. Each rollback's epoch is the baseline of the next change. */
async function assertEachRolledBack(
  t: Deno.TestContext,
  fixture: Fixture,
  start: () => Clients,
  changes: readonly BadChange[],
): Promise<void> {
  const epochd = await startWithErrorCheck(fixture, "10m");
  await using clients = start();
  for (const [name, change, why] of changes) {
    await t.step(name, async () => {
      await clients.waitFor(40);
      await assertRolledBack(epochd, await applyChange(fixture, epochd, { change }), why);
    });
  }
}

Deno.test("a total outage is rolled back before the probation ends, and earlier streams survive", async () => {
  await using fixture = createFixture();
  const epochd = await startWithErrorCheck(fixture, "10m");
  const stream = holdStream({ target: fixture.listener });
  await stream.opened;
  await using clients = startClients(`http://127.0.0.1:${fixture.listener.port}/`);
  await clients.waitFor(50);
  const ended = await applyChange(fixture, epochd, { change: rewritePath("/status?code=503") });
  await assertRolledBack(
    epochd,
    ended,
    // Listeners and clusters are sampled a moment apart, so either can show the outage first.
    /^(listener 127.0.0.1:\d+, stat_prefix main|cluster upstream): \d+ of \d+ .* (were 5xx|failed upstream), before 0 of/,
  );
  await clients.waitFor(10);
  await assertStreamCompletes(stream);
});

Deno.test("a change that fails HTTP requests without a 5xx is rolled back", async (t) => {
  await using fixture = createFixture();
  const start = () => startClients(`http://127.0.0.1:${fixture.listener.port}/`, { timeoutMs: 500 });
  await assertEachRolledBack(t, fixture, start, [
    ["RBAC admits no client", denyAllRequests, /were 4xx|were denied/],
    ["the cluster leads to another service", rewritePath("/status?code=404"), /were 4xx/],
    [
      "every request is redirected",
      (b) => Object.assign(editRoute(b), { route: undefined, redirect: { path_redirect: "/" } }),
      /were 3xx/,
    ],
    ["a route timeout cuts every body", rewritePath("/stream?everyMs=1000", { timeout: "0.1s" }), /cut off|5xx/],
    ["the upstream does not respond and clients give up", rewritePath("/slow?ms=1000"), /given up|cancelled/],
    ["no filter chain matches", ({ static_resources: { listeners: [main] } }) => {
      main.filter_chains[0].filter_chain_match = { destination_port: 1 };
    }, /filter chain match/],
  ]);
});

Deno.test("a change that fails gRPC calls with the HTTP status 200 is rolled back", async (t) => {
  const [deadPort] = freePorts(1) as [number];
  await using fixture = createFixture();
  const headers = { "content-type": "application/grpc" };
  const start = () => startClients(`http://127.0.0.1:${fixture.listener.port}/a.Service/Method`, { headers });
  await assertEachRolledBack(t, fixture, start, [
    ["the route names an unknown cluster", (b) => editRoute(b).route.cluster = "typo", /unknown cluster/],
    ["the upstream is dead", (b) => editRoute(b).route.cluster = addCluster(b, "dead", deadPort), /^cluster dead: /],
    ["RBAC admits no client", denyAllRequests, /were denied/],
  ]);
});

Deno.test("a change that fails the connections of a TCP proxy is rolled back", async (t) => {
  const [tcpProxyPort, deadPort] = freePorts(2) as [number, number];
  await using fixture = createFixture({ bootstrap: { tcpProxyPort } });
  const start = () => startClients(`http://127.0.0.1:${tcpProxyPort}/`, { headers: { connection: "close" } });
  await assertEachRolledBack(t, fixture, start, [
    ["the cluster is unknown", (b) => editFilter(b, "tcp").cluster = "typo", /^stat_prefix tcp: .* unknown cluster/],
    ["the upstream is dead", (b) => editFilter(b, "tcp").cluster = addCluster(b, "dead", deadPort), /no upstream/],
  ]);
});

Deno.test("a healthy listener does not hide a broken one", async (t) => {
  const [smallPort, typoPort] = freePorts(2) as [number, number];
  await using fixture = createFixture({ bootstrap: { extraListenPorts: [smallPort] } });
  const epochd = await startWithErrorCheck(fixture, "10m", "--max-error-increase", "10%");
  await using _large = startClients(`http://127.0.0.1:${fixture.listener.port}/direct`, { requestsPerSecond: 150 });
  await using small = startClients(`http://127.0.0.1:${smallPort}/`, { requestsPerSecond: 10 });
  await t.step("a small listener with the same stat_prefix fails", async () => {
    await small.waitFor(10);
    const change = (b: Json) => editRoute(b, `extra-${smallPort}`).route.cluster = "typo";
    const ended = await applyChange(fixture, epochd, { change });
    await assertRolledBack(epochd, ended, new RegExp(`^listener 127.0.0.1:${smallPort}, stat_prefix main: `));
  });
  await t.step("the busy listener's port has a typo", async () => {
    await small.waitFor(5);
    const ended = await applyChange(fixture, epochd, { listenPort: typoPort });
    await assertRolledBack(
      epochd,
      ended,
      new RegExp(`^listener 127.0.0.1:${fixture.listener.port} had traffic and is`),
    );
  });
});

Deno.test("the removal of a listener that has only a long-lived connection passes", async () => {
  const [tcpProxyPort] = freePorts(1) as [number];
  const change = ({ static_resources: { listeners } }: Json) => listeners.at(-1).stat_prefix = "database";
  await using fixture = createFixture({ bootstrap: { tcpProxyPort, change } });
  const epochd = await startWithErrorCheck(fixture, "2s");
  const stream = holdStream({ target: { port: tcpProxyPort } });
  await stream.opened;
  await using clients = startClients(`http://127.0.0.1:${fixture.listener.port}/`);
  await clients.waitFor(40);
  assertOutcome(await applyChange(fixture, epochd, { tcpProxyPort: undefined }), "passed", /requests succeeded/);
  await assertStreamCompletes(stream);
});

Deno.test("a certificate that clients do not trust is rolled back", { ignore: !hasOpenssl }, async () => {
  await using directory = tempDir();
  const [port] = freePorts(1) as [number];
  const [trusted, untrusted] = ["ca", "other"].map((issuer) => {
    const authority = makeAuthority(directory, issuer);
    const { certPath, keyPath } = makeCertificate(directory, `${issuer}-leaf`, { issuer, altNames: "IP:127.0.0.1" });
    return { caPath: authority.certPath, tls: { port, certificatePath: certPath, privateKeyPath: keyPath } };
  });
  await using fixture = createFixture({ bootstrap: { tls: trusted!.tls } });
  const epochd = await startWithErrorCheck(fixture, "10m");
  await using clients = startClients(`https://127.0.0.1:${port}/`, { caPath: trusted!.caPath });
  await clients.waitFor(40);
  // The clients keep their connections, so the baseline has hardly any handshake.
  const ended = await applyChange(fixture, epochd, { tls: untrusted!.tls });
  await assertRolledBack(epochd, ended, /failed at TLS|without a valid request/);
  await clients.waitFor(10);
});

Deno.test("a typo in the port of one of two listeners that share a listener stat_prefix is rolled back", async () => {
  const [otherPort, typoPort] = freePorts(2) as [number, number];
  const change = ({ static_resources: { listeners } }: Json) => {
    for (const listener of listeners) listener.stat_prefix = "ingress";
  };
  await using fixture = createFixture({ bootstrap: { extraListenPorts: [otherPort], change } });
  const epochd = await startWithErrorCheck(fixture, "10m");
  await using clients = startClients(`http://127.0.0.1:${fixture.listener.port}/`);
  await clients.waitFor(30);
  const ended = await applyChange(fixture, epochd, { listenPort: typoPort });
  await assertRolledBack(epochd, ended, new RegExp(`^listener 127.0.0.1:${fixture.listener.port} had traffic and is`));
});
