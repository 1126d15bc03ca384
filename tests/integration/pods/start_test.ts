/**
 * Tests supervisors that start on a shared base id: concurrent starts, locks, and control plane outages.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeLargeBaseId } from "../../support/envoy/base_ids.ts";
import { serverInfo } from "../../support/envoy/admin.ts";
import { freePorts } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";
import { startXdsServer } from "../../support/xds/server.ts";
import { assertNoFailures } from "../fixture.ts";
import { holdLock } from "./support/lock_holder.ts";
import { createNodeFixture, type NodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";

for (const count of [2, 3]) {
  Deno.test(`${count} supervisors started together on an empty state directory run epochs 0 to ${count - 1} in turn`, async () => {
    await using node = createNodeFixture();
    const pods = Array.from({ length: count }, (_, index) => node.startPod(`p${index}`));
    const epochs = await Promise.all(pods.map(async (pod) => Number((await pod.waitForEvent("epoch_live")).epoch)));
    assert.deepEqual(epochs.toSorted(), Array.from({ length: count }, (_, index) => index));
    const last = pods[epochs.indexOf(count - 1)]!;
    await last.waitForReady();
    const causes = pods.flatMap((pod) => pod.eventsNamed("start_began").map(({ cause }) => cause)).toSorted();
    assert.deepEqual(causes, ["first", ...Array.from({ length: count - 1 }, () => "join")]);
    for (const pod of pods) {
      if (pod !== last) assert.equal((await pod.waitForEvent("superseded")).policy, "wait");
    }
    assert.equal((await serverInfo({ port: node.adminPort })).epoch, count - 1);
    // No epoch may have crashed or outlived its parent shutdown time.
    assert.equal(pods.flatMap((pod) => pod.eventsNamed("serving_epoch_died", "drain_cut")).length, 0);
    for (const pod of pods) assert.equal(await pod.stop(), 0);
  });
}

Deno.test("a joining pod skips validation only if its bootstrap and binary match the serving pod's", async () => {
  await using node = createNodeFixture();
  const path = node.writeBootstrap("shared");
  const [a, b] = await startPodThenReplaceIt(node, path);
  assert.deepEqual(b.eventsNamed("preflight_passed").map(({ cached }) => cached), [true]);
  assert.equal(await a.stop(), 0);
  const other = node.startPod("other", { bootstrapPath: path, version: "1.39.3" });
  await other.waitForReady();
  assert.deepEqual(other.eventsNamed("preflight_passed").map(({ cached }) => cached), [false]);
  const edited = node.startPod("edited", { version: "1.39.3" });
  await edited.waitForReady();
  assert.deepEqual(edited.eventsNamed("preflight_passed").map(({ cached }) => cached), [false]);
  const wrong = node.startPod("wrong", {
    version: "1.39.3",
    bootstrap: { change: (bootstrap) => bootstrap.no_such = 1 },
  });
  assert.equal((await within("the invalid pod's exit", wrong.exit)).code, 3);
  assert.equal((await edited.status()).ready, true);
});

Deno.test("a bootstrap edit seen by two pods triggers a handoff only in the serving pod", async () => {
  await using node = createNodeFixture();
  const path = node.writeBootstrap("shared");
  const [a, b] = await startPodThenReplaceIt(node, path);
  const traffic = node.startTraffic();
  node.writeBootstrap("shared", { generation: "edited" });
  await b.waitForEvent("handoff_done", ({ to }) => to === 2);
  await a.waitForEvent("content_changed");
  assert.equal((await a.status()).phase, "superseded");
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.generations, ["shared", "edited"]);
  assert.deepEqual(a.eventsNamed("handoff_began"), []);
  assert.equal((await serverInfo({ port: node.adminPort })).epoch, 2);
});

Deno.test("a bootstrap edit made while another pod joins is applied without failed requests", async () => {
  await using node = createNodeFixture();
  const path = node.writeBootstrap("shared");
  const flags = ["--debounce", "0s"];
  const a = node.startPod("a", { bootstrapPath: path, flags });
  await a.waitForReady();
  const traffic = node.startTraffic();
  const b = node.startPod("b", { bootstrapPath: path, flags });
  await b.waitForEvent("supervisor_started");
  node.writeBootstrap("shared", { generation: "edited" });
  await until("the edited bootstrap is served", () => traffic.snapshot().generations.includes("edited"));
  await until("one pod is serving and the other is superseded", async () => {
    const states = await Promise.all([a, b].map(async (pod) => (await pod.status()).phase));
    return states.includes("superseded") && states.includes("serving");
  });
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.generations, ["shared", "edited"]);
});

Deno.test("a joining pod waits for an unreachable control plane while the old pod keeps serving", async () => {
  await using node = createNodeFixture();
  const [xdsPort, dynamicPort] = freePorts(2) as [number, number];
  const snapshot = { listenPorts: [dynamicPort], upstreamPort: node.listenPort, generation: "dynamic" };
  await using xds = await startXdsServer(xdsPort, snapshot);
  const bootstrap = { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 15_000 } } as const;
  const a = node.startPod("a", { bootstrap });
  await a.waitForReady();
  const traffic = node.startTraffic({ port: dynamicPort });
  await xds.stop();
  const b = node.startPod("b", { bootstrap });
  await b.waitForEvent("control_plane_awaited");
  assert.equal((await a.status()).ready, true);
  await xds.start();
  await b.waitForLive(1);
  await b.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.equal(await a.stop(), 0);
  // If the control plane stays down, the joining pod gives up with exit code 4.
  await xds.stop();
  const c = node.startPod("c", { bootstrap, flags: ["--control-plane-wait", "1s"] });
  assert.equal((await within("the joining pod's exit", c.exit)).code, 4);
  assert.match(c.log.tail(), /control_plane_unreachable: epoch 1 of another supervisor/);
  assert.equal((await b.status()).ready, true);
});

Deno.test("while handoff.lock is held, a joining pod exits with 4 and the serving pod's handoff is refused", async () => {
  await using node = createNodeFixture();
  // Use a short --live-timeout, but one that is long enough for this pod's own Envoy to start.
  const old = node.startPod("old", { flags: ["--live-timeout", "4s"] });
  await old.waitForReady();
  const traffic = node.startTraffic();
  await using _ = await holdLock(`${node.stateDir}/handoff.lock`);
  old.signal("SIGHUP");
  const next = node.startPod("next", { flags: ["--live-timeout", "1s"] });
  assert.equal((await within("the joining pod's exit", next.exit)).code, 4);
  assert.match(String(next.eventsNamed("ended")[0]?.msg), /another supervisor has held handoff\.lock for 2 s/);
  await old.waitForEvent("handoff_failed", ({ msg }) => String(msg).includes("handoff.lock"));
  assert.equal((await old.status()).ready, true);
  // The serving pod must be able to shut down while another process holds handoff.lock.
  assertNoFailures(await traffic.stop());
  assert.equal(await old.stop(), 0);
});

Deno.test("while epoch.lock is held, heartbeats are skipped and logged but pods can still join", async () => {
  await using node = createNodeFixture();
  const old = node.startPod("old");
  await old.waitForReady();
  {
    await using _ = await holdLock(`${node.stateDir}/epoch.lock`);
    await old.waitForEvent(
      "publish_failed",
      ({ problem }) => String(problem).includes("epoch.lock is held by another"),
    );
    // Without a fresh heartbeat, the new pod finds the running Envoy by its sockets and admin.
    const next = node.startPod("next");
    await next.waitForLive(1);
    await old.waitForEvent("superseded");
    await next.waitForEvent("publish_failed");
  }
  const next = node.pods.at(-1)!;
  await next.waitForEvent("publish_restored");
  await next.waitForReady();
});

Deno.test("without --cross-pod, a base id in use fails the start with exit code 3, and --base-id auto picks a free one", async () => {
  await using node = createNodeFixture();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const flags = ["--no-cross-pod", "--when-superseded", "exit"];
  const first = node.startPod("first", { isolated: false, flags });
  await first.waitForReady();
  const elsewhere = { isolated: false, bootstrap: { listenPort, adminPort }, stateDir: node.directory.at("elsewhere") };
  const second = node.startPod("second", { ...elsewhere, flags });
  assert.equal((await within("the second supervisor's exit", second.exit)).code, 3);
  const [refused] = second.eventsNamed("ended");
  assert.match(String(refused?.msg), /base_id_held: .* held by process \d+ and \d+; stop it or use another --base-id/);
  assert.equal(first.findEnvoys().size, 1);
  const third = node.startPod("third", { ...elsewhere, flags: [...flags, "--base-id", "auto"] });
  await third.waitForReady();
  const [chosen] = third.eventsNamed("base_id_chosen");
  assert.notEqual(chosen?.baseId, node.baseId);
  assert.equal((await serverInfo({ port: adminPort })).state, "LIVE");
  assert.equal(await third.stop(), 0);
  assert.equal(await first.stop(), 0);
});

Deno.test("--base-id auto with --cross-pod exits with 2", async () => {
  await using node = createNodeFixture();
  const pod = node.startPod("pod", { flags: ["--base-id", "auto"] });
  assert.equal((await within("epochd's exit", pod.exit)).code, 2);
  assert.match(pod.log.tail(), /--base-id auto: expected a number/);
});

/** Starts two pods with the same bootstrap and waits until the second has superseded the first. */
async function startPodThenReplaceIt(node: NodeFixture, bootstrapPath: string): Promise<[Pod, Pod]> {
  const a = node.startPod("a", { bootstrapPath });
  await a.waitForReady();
  const b = node.startPod("b", { bootstrapPath });
  await b.waitForReady();
  await a.waitForEvent("superseded");
  return [a, b];
}

Deno.test("a pod takes over on a base id whose socket numbers exceed 2^31", async () => {
  await using node = createNodeFixture({}, freeLargeBaseId());
  await node.startPod("old").waitForReady();
  const pod = node.startPod("new");
  await pod.waitForLive(1);
  await pod.waitForReady();
});
