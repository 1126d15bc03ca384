/**
 * Situations in which a copy of a listen socket could swallow connections or keep Envoy from binding its address. See
 * crash.ts for what the copies are for.
 *
 * @module
 */

import assert from "node:assert/strict";
import { adminRequest } from "../../../support/envoy/admin.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { buildListeners, type Json } from "../../../support/envoy/listeners.ts";
import { freePort, freePorts } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { fetchOnce, type Target } from "../../../support/traffic/http_client.ts";
import { until } from "../../../support/until.ts";
import { startXdsServer } from "../../../support/xds/server.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import type { FixtureOptions, ScenarioContext } from "../support/context.ts";
import { createBlockingEnvoy } from "../support/envoy_wrappers.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import { countListenSockets, isRefused } from "../support/listen_sockets.ts";
import { MAX_RECOVERY_MS, NO_EPOCH_SERVES, type Scenario } from "../support/scenario.ts";

const RESTART = ["--on-crash", "restart"];
const HOLD_MS = 5_000;
const NO_CLIENTS = { newConnectionClients: 0, keepAliveClients: 0 };

function disableReusePort(bootstrap: Json): void {
  for (const listener of bootstrap.static_resources.listeners) listener.enable_reuse_port = false;
}

/** Waits until a listener refuses connections, which should take `expectedMs` at most. Returns how long it took. */
async function waitUntilRefused(listener: Target, expectedMs = 1_000): Promise<number> {
  const startMs = performance.now();
  await until("connections are refused", () => isRefused(listener), { timeoutMs: expectedMs + MAX_RECOVERY_MS });
  return Math.round(performance.now() - startMs);
}

async function assertServes(listener: Target): Promise<void> {
  assert.equal((await fetchOnce(listener, { path: "/direct" })).status, 200);
}

async function postToAdmin(fixture: ScenarioFixture, path: string): Promise<void> {
  assert.equal((await adminRequest(fixture.admin, path, "POST")).status, 200);
}

/** Starts epochd with an inbound TCP listener and a unix listener besides the main one, and waits for their copies. */
async function startWithThreeListeners(context: ScenarioContext, options: FixtureOptions = {}) {
  const [inboundPort, replacedPort] = freePorts(2) as [number, number];
  const path = context.use(tempDir()).at("listener");
  const fixture = await context.startServing({
    ...options,
    bootstrap: {
      extraListenPorts: [inboundPort, replacedPort],
      change: ({ static_resources: { listeners } }) => {
        listeners[1].traffic_direction = "INBOUND";
        listeners[2].address = { pipe: { path } };
      },
    },
  });
  await fixture.waitForKeptSockets({ path });
  return { fixture, main: { port: fixture.listenPort }, inbound: { port: inboundPort }, unix: { path } };
}

export const scenarios: readonly Scenario[] = [{
  name: "/drain_listeners?inboundonly closes the copies of inbound listeners only, and /drain_listeners all of them",
  async run(context) {
    const { fixture, main, inbound, unix } = await startWithThreeListeners(context, { concurrency: 2 });
    await postToAdmin(fixture, "/drain_listeners?inboundonly");
    const inboundMs = await waitUntilRefused(inbound);
    assert.equal(countListenSockets(fixture.epochd.pid, main), 2);
    await fixture.waitForMoreRequests();
    await fixture.traffic.stop();
    await postToAdmin(fixture, "/drain_listeners");
    const allMs = await waitUntilRefused(main) + await waitUntilRefused(unix);
    return `refused after ${inboundMs} ms and ${allMs} ms`;
  },
}, {
  name: "/drain_listeners?graceful closes the copies when Envoy closes its listeners",
  async run(context) {
    const { fixture, main, inbound, unix } = await startWithThreeListeners(context, { traffic: NO_CLIENTS });
    await postToAdmin(fixture, "/drain_listeners?graceful");
    const tookMs = await waitUntilRefused(main, 2_000) + await waitUntilRefused(inbound) + await waitUntilRefused(unix);
    return `refused after ${tookMs} ms, with a drain time of 1 s`;
  },
}, {
  name: "a stop closes the copies while Envoy is still draining",
  async run(context) {
    const options = { traffic: NO_CLIENTS, drainTimeMs: 200_000 };
    const { fixture, main, unix } = await startWithThreeListeners(context, options);
    const held = fixture.traffic.hold();
    await held.opened;
    const startMs = performance.now();
    fixture.epochd.signal("SIGTERM");
    const countCopies = () =>
      countListenSockets(fixture.epochd.pid, main) + countListenSockets(fixture.epochd.pid, unix);
    await until("the copies are closed", () => countCopies() === 0, { timeoutMs: MAX_RECOVERY_MS });
    const tookMs = Math.round(performance.now() - startMs);
    await assertStreamCompletes(held);
    return `closed after ${tookMs} ms`;
  },
}, {
  name: "a handoff that removes listeners closes their copies while the predecessor is still draining",
  async run(context) {
    const { fixture, inbound, unix } = await startWithThreeListeners(context);
    const held = fixture.traffic.hold();
    await held.opened;
    fixture.writeBootstrap({ extraListenPorts: [], change: undefined });
    await fixture.waitForEvent("handoff_live", undefined, 0);
    const tookMs = await waitUntilRefused(inbound) + await waitUntilRefused(unix);
    await assertStreamCompletes(held);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    await Promise.all([inbound, unix].map(assertServes));
    return `refused after ${tookMs} ms; the next handoff added them again`;
  },
}, {
  name: "a cold restart can bind a port without reuse_port",
  mayFail: NO_EPOCH_SERVES,
  async run(context) {
    const fixture = await context.startServing({ bootstrap: { change: disableReusePort } });
    await fixture.waitForKeptSockets();
    const { code, stderr } = await fixture.epochd.command("restart", "--cold", "--wait");
    assert.equal(code, 0, stderr);
    await fixture.assertHealthy(0);
    assert.equal(fixture.countEvents("epoch_spawned"), 2);
    await fixture.waitForKeptSockets();
    return "epoch 0 started at the first attempt";
  },
}, {
  name: "LDS listeners can be removed and added again with and without reuse_port, and refuse after a crash",
  async run(context) {
    const directory = context.use(tempDir());
    const [listenPort, plainPort] = freePorts(2) as [number, number];
    const dynamic = [{ port: listenPort }, { port: plainPort }];
    const resources = buildListeners({ listenPort, extraListenPorts: [plainPort] }).map((listener, index) => ({
      ...listener,
      "@type": "type.googleapis.com/envoy.config.listener.v3.Listener",
      name: `dynamic-${index}`,
      enable_reuse_port: index === 0,
    }));
    const ldsPath = directory.write("lds.json", JSON.stringify({ resources }));
    const cdsPath = directory.write("cds.json", JSON.stringify({ resources: [] }));
    const writeLds = (resources: readonly Json[]) =>
      Deno.renameSync(directory.write("lds.new", JSON.stringify({ resources })), ldsPath);
    const envoy = createBlockingEnvoy(context, envoyPath());
    const fixture = await context.startServing({
      envoyPath: envoy.path,
      concurrency: 2,
      extraArguments: RESTART,
      traffic: NO_CLIENTS,
      bootstrap: { xds: { kind: "filesystem", ldsPath, cdsPath } },
    });
    // Epoch 1 inherits the sockets through its relay, which must not keep them either.
    envoy.releaseOne();
    await fixture.waitForHandoffDone(await fixture.sighupAndWait());
    writeLds([]);
    for (const listener of dynamic) await waitUntilRefused(listener);
    writeLds(resources);
    for (const listener of dynamic) {
      await until("the listener is back", async () => !await isRefused(listener));
      for (let request = 0; request < 10; request++) await assertServes(listener);
    }
    await fixture.waitForKeptSockets({ port: fixture.listenPort }, 2);
    const since = fixture.getLogPosition();
    Deno.kill(fixture.getEpochPid(1), "SIGKILL");
    await fixture.waitForEvent("serving_epoch_died", undefined, since);
    assert.deepEqual(await Promise.all(dynamic.map(isRefused)), [true, true]);
    envoy.releaseAll();
    await fixture.waitForEvent("epoch_live", undefined, since);
    await Promise.all(dynamic.map(assertServes));
    return "served after they were added again; refused between the crash and the next Envoy";
  },
}, {
  name: "connections are refused a few seconds after a crash if the next Envoy hangs before it asks for the sockets",
  mayFail: [...NO_EPOCH_SERVES, "timeout"],
  async run(context) {
    const envoy = createBlockingEnvoy(context, envoyPath());
    const fixture = await context.startServing({ envoyPath: envoy.path, extraArguments: RESTART });
    await fixture.crashEpoch(0);
    const tookMs = await waitUntilRefused({ port: fixture.listenPort }, HOLD_MS);
    assert.ok(tookMs > HOLD_MS - 1_000, `refused after only ${tookMs} ms`);
    envoy.releaseAll();
    await fixture.assertHealthy(1);
    return `refused after ${tookMs} ms; served once epoch 1 was LIVE`;
  },
}, {
  name: "connections are refused a few seconds after a crash if the next Envoy has the sockets and waits for xDS",
  mayFail: [...NO_EPOCH_SERVES, "timeout"],
  async run(context) {
    const server = context.use(
      await startXdsServer(freePort(), { listenPorts: [], upstreamPort: freePort(), generation: "xds" }),
    );
    const fixture = await context.startServing({
      concurrency: 2,
      extraArguments: RESTART,
      bootstrap: { xds: { kind: "ads", port: server.port, initialFetchTimeoutMs: 0 } },
    });
    const main = { port: fixture.listenPort };
    server.setResponseMode("silent");
    await fixture.waitForKeptSockets(main, 2);
    const since = fixture.getLogPosition();
    Deno.kill(fixture.getEpochPid(0), "SIGKILL");
    const tookMs = await waitUntilRefused(main, HOLD_MS);
    assert.ok(tookMs > HOLD_MS - 1_000, `refused after only ${tookMs} ms`);
    await fixture.waitForEvent("epoch_progress", undefined, since);
    server.setResponseMode({ delayMs: 0 });
    await fixture.assertHealthy(1);
    await assertServes(main);
    // The sockets listen again, so they are kept for the next crash.
    await fixture.waitForKeptSockets(main, 2);
    return `refused after ${tookMs} ms; served once epoch 1 was LIVE`;
  },
}];
