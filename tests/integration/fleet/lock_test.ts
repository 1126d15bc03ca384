/**
 * A node that fails keeps the fleet's lock, and releases it once the failed change is reverted.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { runEpochd } from "../../support/epochd.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { FleetLockServer } from "../../support/peers/fleet_lock.ts";
import { until } from "../../support/until.ts";
import { createFixture, findEvents, type Fixture, waitForHandoff } from "../fixture.ts";

const UNKNOWN_FIELD = { change: (bootstrap: Json) => void (bootstrap.no_such_field = 1) };

const startNode = (node: Fixture, url: string, environment: Record<string, string> = {}) =>
  node.start({ extraArguments: ["--gate-url", url, "--gate-id", "a", "--probation", "1s"], environment });

async function startNodeAndApplyBadBootstrap(node: Fixture, server: FleetLockServer) {
  const epochd = await startNode(node, server.url);
  node.editBootstrap(UNKNOWN_FIELD);
  await epochd.waitForEvent("fleet_lock_kept");
  assert.deepEqual([...server.holders], ["a"]);
  return epochd;
}

Deno.test("a node whose bootstrap is refused while it waits for the lock keeps the lock once it gets it", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  server.holders.add("other");
  const epochd = await startNode(node, server.url);
  node.editBootstrap(UNKNOWN_FIELD);
  await until("the node has requested the lock three times", () => server.requests.length >= 3);
  server.holders.delete("other");
  await epochd.waitForEvent("fleet_lock_kept");
  assert.deepEqual([[...server.holders], findEvents(epochd, "fleet_lock_released")], [["a"], []]);
});

Deno.test("a failed node that gets a 429 remembers its lock and releases it after a revert", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const epochd = await startNodeAndApplyBadBootstrap(node, server);
  server.fault = "rate_limited";
  node.editBootstrap({ generation: "second" });
  await epochd.waitForEvent("gate_closed");
  node.editBootstrap({});
  await epochd.waitForEvent("content_changed", () => findEvents(epochd, "content_changed").length === 3);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 2);
  server.fault = undefined;
  await until("the lock is released", () => server.holders.size === 0);
});

Deno.test("a failed node releases its lock when it is restarted after a revert", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const epochd = await startNodeAndApplyBadBootstrap(node, server);
  epochd.signal("SIGTERM");
  await epochd.exit;
  assert.deepEqual([...server.holders], ["a"]);
  node.editBootstrap({});
  await startNode(node, server.url);
  await until("the lock is released", () => server.holders.size === 0);
});

Deno.test("a second supervisor that fails to start does not change the first one's lock or records", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const extraArguments = ["--gate-url", server.url, "--gate-id", "a", "--probation", "10m"];
  const earlier = await startNode(node, server.url);
  await earlier.waitForEvent("probation_ended");
  earlier.signal("SIGTERM");
  await earlier.exit;
  const first = await node.start({ extraArguments });
  const readRecord = () => {
    const [gate, journal] = ["gate", "journal"].map((name) => Deno.readTextFileSync(`${first.stateDir}/${name}.json`));
    const { lastGood } = JSON.parse(journal!);
    assert.notEqual(lastGood, undefined);
    return [gate, lastGood];
  };
  node.editBootstrap({ generation: "second" });
  await waitForHandoff(first, 1);
  const before = readRecord();
  const { code, stderr } = await runEpochd([
    ...["run", "--envoy-path", envoyPath(), "--envoy-config", node.bootstrapPath, "--base-id", String(first.baseId)],
    ...["--state-dir", first.stateDir, "--api-socket", first.apiSocket, ...extraArguments],
  ]);
  assert.equal(code, 3, stderr);
  assert.deepEqual([[...server.holders], readRecord()], [["a"], before]);
});

Deno.test("an https gate is verified against SSL_CERT_FILE", { ignore: !hasOpenssl }, async () => {
  await using node = createFixture();
  const authority = makeAuthority(node.directory);
  const { certPath, keyPath } = makeCertificate(node.directory, "gate", { altNames: "IP:127.0.0.1" });
  const tls = { cert: Deno.readTextFileSync(certPath), key: Deno.readTextFileSync(keyPath) };
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {}, ...tls }, () => new Response());
  const url = `https://127.0.0.1:${server.addr.port}`;
  const epochd = await startNode(node, url, { DENO_TLS_CA_STORE: "", SSL_CERT_FILE: authority.certPath });
  node.editBootstrap({ generation: "second" });
  await until(
    "the gate request has succeeded or failed",
    () => findEvents(epochd, "gate_passed", "gate_unreachable").length > 0,
  );
  assert.deepEqual(findEvents(epochd, "gate_unreachable"), []);
});

Deno.test("an http gate works although SSL_CERT_FILE is unreadable", async () => {
  await using server = new FleetLockServer(1);
  await using node = createFixture();
  const epochd = await startNode(node, server.url, { DENO_TLS_CA_STORE: "", SSL_CERT_FILE: node.directory.path });
  node.editBootstrap({ generation: "second" });
  await waitForHandoff(epochd, 1);
});
