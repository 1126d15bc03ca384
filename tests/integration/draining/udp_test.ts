/**
 * Tests how epochd detects UDP listeners, and the rules for draining that then apply.
 *
 * @module
 */
import assert from "node:assert/strict";
import { staticLoopbackCluster, udpListener } from "../../../bench/meter/bootstrap.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { TYPE } from "../../support/envoy/resource_files.ts";
import { fetchStats } from "../../support/envoy/admin.ts";
import { assertWaitedBetween, msBetween } from "../../support/log_lines.ts";
import { freePort } from "../../support/ports.ts";
import { argvOf } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { unbindableListenerOptions } from "../../support/envoy/unbindable.ts";
import { assertNoFailures, assertStreamCompletes, createFixture, findEvents } from "../fixture.ts";
import {
  fetchStatus,
  findPid,
  handOff,
  listCuts,
  LONG_DEADLINE,
  openStream,
  waitForDrainingStatus,
  waitForExit,
} from "./helpers.ts";
import { createQuicFixture, startQuicFlows } from "./udp_fixture.ts";

function addUdpCluster(bootstrap: Json): void {
  bootstrap.static_resources.clusters.push(staticLoopbackCluster("udp", freePort()));
}

function hasIpv6(): boolean {
  try {
    Deno.listen({ hostname: "::1", port: 0 }).close();
    return true;
  } catch {
    return false;
  }
}

for (const address of ["0.0.0.0", ...(hasIpv6() ? ["::1", "::"] : [])]) {
  Deno.test(`a UDP listener on ${address} keeps an empty epoch running, by default for 45 s`, async () => {
    const listener = udpListener(freePort());
    listener.address.socket_address.address = address;
    const change = (bootstrap: Json) => {
      addUdpCluster(bootstrap);
      bootstrap.static_resources.listeners.push(listener);
    };
    await using fixture = createFixture({ bootstrap: { change } });
    const epochd = await fixture.start({ usesDefaultTimes: true });
    await handOff(fixture, epochd);
    // The probe at LIVE can time out on a busy machine. A handoff repeats it.
    await until("status shows the UDP listener", async () => (await fetchStatus(epochd)).hasUdpListeners);
    assert.match(argvOf(findPid(epochd, 1)).join(" "), /--parent-shutdown-time-s 45\b/);
    const status = await waitForDrainingStatus(epochd, 0, (one) => one.connections === 0 && one.drainingForMs > 2_500);
    assert.equal(status.sharesUdp, true);
    assert.ok(Math.abs(status.drainingForMs + status.endsInMs - 45_000) < 100, JSON.stringify(status));
  });
}

Deno.test("a UDP listener that LDS adds after the start is detected at the next change", async () => {
  await using fixture = createFixture();
  const none = JSON.stringify({ resources: [] });
  const [ldsPath, cdsPath] = [fixture.directory.write("lds.json", none), fixture.directory.write("cds.json", none)];
  fixture.editBootstrap({ xds: { kind: "filesystem", ldsPath, cdsPath }, change: addUdpCluster });
  const epochd = await fixture.start({ usesDefaultTimes: true, extraArguments: ["--no-watch-config"] });
  assert.equal((await fetchStatus(epochd)).hasUdpListeners, undefined);
  const resources = [{ "@type": TYPE.listener, ...udpListener(freePort()) }];
  Deno.renameSync(fixture.directory.write("lds.new", JSON.stringify({ resources })), ldsPath);
  const active = "listener_manager.total_listeners_active";
  await until("Envoy has the listener", async () => (await fetchStats(fixture.admin, active)).get(active) === 2);
  await handOff(fixture, epochd);
  assert.equal((await fetchStatus(epochd)).hasUdpListeners, true);
  assert.match(argvOf(findPid(epochd, 1)).join(" "), /--parent-shutdown-time-s 45\b/);
  assert.equal((await waitForDrainingStatus(epochd, 0, (one) => one.connections === 0)).sharesUdp, true);
});

for (const version of ENVOY_VERSIONS) {
  Deno.test(`Envoy ${version}: with a UDP listener the predecessor exits at its deadline, and QUIC continues`, async () => {
    await using fixture = createQuicFixture();
    const epochd = await fixture.start({ envoyPath: envoyPath(version), drainTimeMs: 1_000 });
    using flows = startQuicFlows(fixture.quicPort, 50);
    await handOff(fixture, epochd);
    const exited = await waitForExit(epochd, 0);
    const spawned = await epochd.waitForEvent("handoff_began");
    assert.ok(msBetween(spawned, exited) >= 4_000, "the predecessor exited before parent_shutdown_time");
    await flows.waitForResponses();
    assert.deepEqual(listCuts(epochd).map(([epoch, why]) => [epoch, why]), [[0, "udp"]]);
    assert.equal(findEvents(epochd, "handoff_began").length, 1);
  });
}

Deno.test("with a UDP listener a second change waits for drain_time, and then replaces the draining epoch", async () => {
  await using fixture = createQuicFixture();
  const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: 3_000 });
  using flows = startQuicFlows(fixture.quicPort, 50);
  const held = await openStream(fixture);
  const traffic = fixture.startTraffic({ requestsPerSecond: 40, keepAliveClients: 0, timeoutMs: 60_000 });
  const first = await handOff(fixture, epochd);
  await handOff(fixture, epochd);
  assertWaitedBetween(first, findEvents(epochd, "handoff_began")[1]!, 3_000);
  await waitForExit(epochd, 0);
  assert.equal((await held.outcome).kind, "broken");
  assert.deepEqual(listCuts(epochd).map(([epoch]) => epoch), [0]);
  await flows.waitForResponses();
  assert.deepEqual((await fetchStatus(epochd)).draining.map(({ epoch }) => epoch), [1]);
  const refused = await epochd.command("terminate", "1");
  assert.deepEqual([refused.code, /UDP/.test(refused.stderr)], [1, true], refused.stderr);
  assertNoFailures(await traffic.stop());
});

Deno.test("with a UDP listener a failed change leaves the draining epoch running", async () => {
  const udp = udpListener(freePort());
  const addUdp = (bootstrap: Json) => {
    addUdpCluster(bootstrap);
    bootstrap.static_resources.listeners.push(udp);
  };
  await using fixture = createFixture({ bootstrap: { change: addUdp } });
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: ["--no-watch-config", "--retry-limit", "0"] });
  const held = await openStream(fixture);
  await handOff(fixture, epochd);
  const bad = unbindableListenerOptions();
  fixture.editBootstrap({ ...bad, change: (bootstrap) => [bad.change!, addUdp].forEach((one) => one(bootstrap)) });
  epochd.signal("SIGHUP");
  assert.equal((await epochd.waitForEvent("handoff_failed")).refusal, "child_died");
  await assertStreamCompletes(held);
  assert.equal((await waitForDrainingStatus(epochd, 0, ({ connections }) => connections === 0)).sharesUdp, true);
  assert.deepEqual(listCuts(epochd), []);
});
