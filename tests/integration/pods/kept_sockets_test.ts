/**
 * Tests the copies of the listen sockets that a standby slot and a superseded pod keep.
 *
 * @module
 */

import assert from "node:assert/strict";
import { adminRequest } from "../../support/envoy/admin.ts";
import type { BootstrapOptions } from "../../support/envoy/bootstrap.ts";
import { freePort } from "../../support/ports.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture, type NodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";
import {
  assertNoneRefused,
  hasKeptSockets,
  listListeningSockets,
  waitForKeptSockets,
  waitUntilRefused,
} from "./support/sockets.ts";

const CRASHES = 20;
const WORKERS = 2;
const OPTIONS = { watchdog: "30s", concurrency: WORKERS };
const WITHOUT_REUSE_PORT: Partial<BootstrapOptions> = {
  change: (bootstrap) => {
    for (const listener of bootstrap.static_resources.listeners) listener.enable_reuse_port = false;
  },
};

function startSlot(node: NodeFixture, name: string): Pod {
  const flags = ["--slot", name.slice(0, 1), "--crash-budget", "100 in 10m"];
  return node.startPod(name, { ...OPTIONS, bootstrapPath: node.directory.at("envoy.yaml"), flags });
}

/** Starts a serving supervisor and one that keeps its sockets: the standby slot, or the pod that it has superseded. */
async function startPair(node: NodeFixture, kind: "standby slot" | "superseded pod"): Promise<[Pod, Pod]> {
  const bootstrapPath = node.directory.at("envoy.yaml");
  const start = (name: string) =>
    kind === "standby slot" ? startSlot(node, name) : node.startPod(name, { ...OPTIONS, bootstrapPath });
  const a = start("a");
  await a.waitForReady();
  const b = start("b");
  await (kind === "standby slot" ? b.waitForEvent("standby_checked") : b.waitForReady());
  const [serving, keeper] = kind === "standby slot" ? [a, b] : [b, a];
  await waitForKeptSockets(keeper, node.listenPort);
  return [serving, keeper];
}

/** Asserts that only the serving Envoy's sockets are left, and that each of them is served. */
async function assertEverySocketIsServed(port: number, sockets: number): Promise<void> {
  await until(`${sockets} sockets listen`, () => listListeningSockets(port).length === sockets);
  for (let count = 0; count < 20; count++) assert.equal((await fetchOnce({ port }, { path: "/direct" })).status, 200);
}

async function runCommand(pod: Pod, name: string, ...args: string[]): Promise<void> {
  const { code, stderr } = await pod.command(name, ...args);
  assert.equal(code, 0, stderr);
}

Deno.test(`${CRASHES} kills of the serving slot's Envoy or of its whole container refuse no connection`, async () => {
  await using node = createNodeFixture();
  node.writeBootstrap("envoy");
  let [serving, standby] = await startPair(node, "standby slot");
  for (let crash = 0; crash < CRASHES; crash++) {
    const traffic = node.startTraffic();
    await until("requests are served", () => traffic.snapshot().requests >= 10);
    const killsContainer = crash % 4 >= 2;
    const candidates = killsContainer ? [standby] : [standby, serving];
    const countStarts = () => candidates.map((slot) => slot.eventsNamed("epoch_live").length);
    const before = countStarts();
    if (killsContainer) await serving.kill();
    else Deno.kill([...serving.findEnvoys().values()][0]!, "SIGKILL");
    // The crashed slot starts Envoy itself if the standby is too slow.
    const next = await until("a slot is LIVE", () => candidates.find((_, at) => countStarts()[at]! > before[at]!));
    assertNoneRefused(await traffic.stop());
    const other = killsContainer ? startSlot(node, `${serving.options.name.slice(0, 1)}${crash}`) : serving;
    if (next === standby) [serving, standby] = [standby, other];
    if (killsContainer) await standby.waitForEvent("standby_began");
    await waitForKeptSockets(standby, node.listenPort);
  }
  await assertEverySocketIsServed(node.listenPort, WORKERS);
});

Deno.test("a failover refuses no connection and cuts no stream of a draining epoch", async () => {
  await using node = createNodeFixture();
  node.writeBootstrap("envoy");
  const [a, b] = await startPair(node, "standby slot");
  const held = await node.openStream();
  await runCommand(b, "takeover", "--wait=live");
  const traffic = node.startTraffic();
  await b.kill();
  await a.waitForLive(1);
  assertNoneRefused(await traffic.stop());
  await assertStreamCompletes(held);
  await assertEverySocketIsServed(node.listenPort, WORKERS);
});

for (
  const [kind, changes, sockets] of [
    ["standby slot", {}, WORKERS],
    ["standby slot", WITHOUT_REUSE_PORT, 1],
    ["superseded pod", {}, WORKERS],
    ["superseded pod", WITHOUT_REUSE_PORT, 1],
  ] as const
) {
  const reusePort = changes === WITHOUT_REUSE_PORT ? "without" : "with";
  Deno.test(`a ${kind} keeps no socket that the serving Envoy has closed, ${reusePort} reuse_port`, async () => {
    const extraPort = freePort();
    await using node = createNodeFixture({ ...changes, extraListenPorts: [extraPort] });
    node.writeBootstrap("envoy");
    let [serving, keeper] = await startPair(node, kind);

    await waitForKeptSockets(keeper, extraPort);
    const traffic = node.startTraffic({ keepAliveClients: 0 });
    node.writeBootstrap("envoy", { extraListenPorts: [] });
    await waitUntilRefused(extraPort);
    node.writeBootstrap("envoy");
    await waitForKeptSockets(keeper, extraPort);
    await assertEverySocketIsServed(extraPort, sockets);
    assertNoFailures(await traffic.stop());

    await until("the handoff is committed", () => serving.eventsNamed("handoff_live").length === 2);
    assert.equal((await adminRequest({ port: node.adminPort }, "/drain_listeners", "POST")).status, 200);
    await waitUntilRefused(node.listenPort);
    await runCommand(serving, "restart", "--wait=live");
    await waitForKeptSockets(keeper, node.listenPort);
    await assertEverySocketIsServed(node.listenPort, sockets);

    if (kind === "standby slot") {
      await runCommand(keeper, "takeover", "--cold", "--wait");
      [serving, keeper] = [keeper, serving];
      await assertEverySocketIsServed(node.listenPort, sockets);
      await waitForKeptSockets(keeper, node.listenPort);
    }
    // The other supervisor may start the next Envoy first, so the command's result is not checked.
    await serving.command("restart", "--cold", "--wait");
    await until("an Envoy serves", () => fetchOnce({ port: node.listenPort }, { path: "/direct", timeoutMs: 1_000 }));
    await assertEverySocketIsServed(node.listenPort, sockets);
    assert.deepEqual(node.pods.flatMap((pod) => pod.eventsNamed("serving_epoch_died", "ended")), []);
  });
}

Deno.test("a superseded pod releases its copies when the serving pod stops, before that has exited", async () => {
  await using node = createNodeFixture();
  // With `wait` it would take over again before the drain. The stream keeps it from exiting.
  const old = node.startPod("old", { flags: ["--when-superseded", "exit"] });
  await old.waitForReady();
  await node.openStream();
  const next = node.startPod("next", { flags: ["--pre-drain-delay", "60s", "--replacement-wait", "0s"] });
  await old.waitForEvent("superseded");
  await waitForKeptSockets(old, node.listenPort);
  next.signal("SIGTERM");
  await next.waitForEvent("drain_began");
  await until("the copies are closed", () => !hasKeptSockets(old, node.listenPort));
  next.signal("SIGTERM");
  assert.equal((await within("the new pod's exit", next.exit)).code, 0);
  await old.waitForEvent("successor_vanished");
  await until("an Envoy serves", () => fetchOnce({ port: node.listenPort }, { path: "/direct" }));
  await assertEverySocketIsServed(node.listenPort, 1);
});
