/**
 * Tests handoffs between pods that differ in concurrency, admin address, timeouts, user or base id.
 *
 * @module
 */

import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { HttpConnection } from "../../support/traffic/http_client.ts";
import { freePorts } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";
import { assertNoFailures } from "../fixture.ts";
import { holdLock } from "./support/lock_holder.ts";
import { createNodeFixture } from "./support/node_fixture.ts";
import type { Pod } from "./support/pod.ts";

Deno.test("a new pod with a different --concurrency adopts the running Envoy's value", async () => {
  await using node = createNodeFixture();
  const a = node.startPod("a", { concurrency: 1 });
  await a.waitForReady();
  const b = node.startPod("b", { concurrency: 3 });
  await b.waitForReady();
  assert.equal((await serverInfo({ port: node.adminPort })).concurrency, 1);
  assert.match(String(b.eventsNamed("concurrency_chosen")[0]?.msg), /--concurrency 1, .* instead of the configured 3/);
  // Without owner.json, the pod must get the concurrency from Envoy's admin.
  await using _ = await holdLock(`${node.stateDir}/epoch.lock`);
  Deno.removeSync(`${node.stateDir}/owner.json`);
  const c = node.startPod("c", { concurrency: 4 });
  await c.waitForReady();
  assert.equal((await serverInfo({ port: node.adminPort })).concurrency, 1);
});

Deno.test("a new pod with a different admin address finds the running Envoy through owner.json", async () => {
  await using node = createNodeFixture();
  const [firstPort, secondPort] = freePorts(2) as [number, number];
  const a = node.startPod("a", { bootstrap: { adminPort: firstPort } });
  await a.waitForReady();
  const traffic = node.startTraffic();
  const b = node.startPod("b", { bootstrap: { adminPort: secondPort } });
  await b.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(b.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[0, "admin"]]);
  assert.equal((await serverInfo({ port: secondPort })).epoch, 1);
  // owner.json only says that the pod is ready after its next heartbeat.
  const owner = await until("owner.json says that pod b is ready", () => {
    const record = JSON.parse(Deno.readTextFileSync(`${node.stateDir}/owner.json`));
    return record.pod === "b" && record.ready && record;
  });
  assert.deepEqual([owner.epoch, owner.admin.port], [1, secondPort]);
});

Deno.test("the old pod terminates its draining Envoy in time for its own grace period", async () => {
  await using node = createNodeFixture();
  const a = node.startPod("a", { gracePeriod: "9s" });
  await a.waitForReady();
  await node.openStream();
  const b = node.startPod("b");
  assert.equal((await a.waitForEvent("drain_cut")).why, "deadline");
  await b.waitForReady();
  assert.equal(await a.stop(), 0);
});

Deno.test("a draining epoch loses its idle admin connections, and a third pod takes over from its successor", async () => {
  await using node = createNodeFixture();
  const a = node.startPod("a");
  await a.waitForReady();
  await node.openStream();
  using pooled = await HttpConnection.open({ port: node.adminPort });
  assert.equal(JSON.parse((await pooled.request({ path: "/server_info" })).body).state, "LIVE");
  const b = node.startPod("b");
  await b.waitForLive(1);
  await until("the idle admin connection has been closed", () => !pooled.reusable);
  const c = node.startPod("c");
  await c.waitForLive(2);
  assert.deepEqual(c.eventsNamed("predecessor_found").map(({ epoch, by }) => [epoch, by]), [[1, "admin"]]);
});

Deno.test("a pod whose user does not own the shared memory segment exits with 3 while the old pod keeps serving", async () => {
  await using node = createNodeFixture();
  const a = node.startPod("a");
  await a.waitForReady();
  // Give the other user its own state directory, so that only the ownership of Envoy's shared memory can cause the
  // refusal.
  Deno.chmodSync(node.directory.path, 0o755);
  const own = node.directory.at("nobody");
  for (const path of [own, `${own}/pod`]) {
    Deno.mkdirSync(path);
    Deno.chownSync(path, 65534, 65534);
  }
  const path = node.writeBootstrap("b");
  Deno.chmodSync(path, 0o644);
  const b = node.startPod("b", { isolated: false, ...buildPodOptionsForUserNobody(own), bootstrapPath: path });
  assert.equal((await within("the new pod's exit", b.exit)).code, 3);
  assert.match(
    b.log.tail(),
    /segment_foreign: join .* belongs to uid 0, epochd and Envoy run as uid 65534; delete the old pod before/,
  );
  assert.equal((await a.status()).ready, true);
});

Deno.test("a state directory cannot be used with another base id while its Envoy is running", async () => {
  await using node = createNodeFixture();
  await using otherNode = createNodeFixture();
  const a = node.startPod("a");
  await a.waitForReady();
  const b = otherNode.startPod("b", { stateDir: node.stateDir });
  assert.equal((await within("the new pod's exit", b.exit)).code, 3);
  assert.match(
    b.log.tail(),
    new RegExp(`state directory belongs to base id ${node.baseId}, on which an Envoy of a is running`),
  );
  assert.equal(await a.stop(), 0);
  const c = otherNode.startPod("c", { stateDir: node.stateDir });
  await c.waitForReady();
  assert.deepEqual(c.eventsNamed("start_began").map(({ epoch, cause }) => [epoch, cause]), [[0, "first"]]);
});

Deno.test("a new pod finds the running Envoy by its sockets and admin when the state files are corrupt or stale", async () => {
  await using node = createNodeFixture();
  let old: Pod = node.startPod("p0");
  await old.waitForReady();
  const corruptions: (() => void)[] = [
    () => Deno.writeTextFileSync(`${node.stateDir}/epoch`, "7 17"),
    () => Deno.writeTextFileSync(`${node.stateDir}/owner.json`, '{"epoch": 12, "ready'),
    () => Deno.writeTextFileSync(`${node.stateDir}/epoch`, `41 ${Date.now() + 3_600_000}\n`),
    () => {
      const path = `${node.stateDir}/owner.json`;
      const owner = JSON.parse(Deno.readTextFileSync(path));
      const admin = { kind: "tcp", host: "127.0.0.1", port: 1 };
      Deno.writeTextFileSync(path, JSON.stringify({ ...owner, bootId: "of another boot", admin, epoch: 99 }));
    },
  ];
  for (const [index, corrupt] of corruptions.entries()) {
    const traffic = node.startTraffic();
    // Hold the lock so that no supervisor can repair the corrupted files.
    const lock = await holdLock(`${node.stateDir}/epoch.lock`);
    corrupt();
    const next = node.startPod(`p${index + 1}`);
    await next.waitForLive(index + 1);
    await lock[Symbol.asyncDispose]();
    await next.waitForReady();
    assertNoFailures(await traffic.stop());
    assert.equal(await old.stop(), 0);
    old = next;
  }
});

Deno.test("with a read-only state directory the service keeps serving and reports failed heartbeats", async () => {
  await using node = createNodeFixture();
  const mount = (...args: string[]) => new Deno.Command("mount", { args }).outputSync();
  Deno.mkdirSync(node.stateDir, { mode: 0o700 });
  assert.ok(mount("-t", "tmpfs", "-o", "mode=700", "none", node.stateDir).success, "mounting a tmpfs needs root");
  try {
    const a = node.startPod("a", { isolated: false, watchdog: "60s" });
    await a.waitForReady();
    const traffic = node.startTraffic();
    // The remount fails while a file is open for writing, so retry it.
    await until("the state directory is remounted read-only", () => mount("-o", "remount,ro", node.stateDir).success);
    await a.waitForEvent("publish_failed");
    const b = node.startPod("b", { isolated: false });
    assert.equal((await within("the new pod's exit", b.exit)).code, 2);
    assert.equal((await a.status()).ready, true);
    // The handoff is retried only a few times, so restore the directory right after it has failed.
    a.signal("SIGHUP");
    await a.waitForEvent("handoff_failed");
    assert.ok(mount("-o", "remount,rw", node.stateDir).success);
    await a.waitForEvent("publish_restored");
    await a.waitForEvent("handoff_done");
    assertNoFailures(await traffic.stop());
    assert.equal(await a.stop(), 0);
  } finally {
    // Unmount lazily, so that a pod which still uses the directory cannot mask the test's real failure.
    await new Deno.Command("umount", { args: ["--lazy", node.stateDir] }).output();
  }
});

function buildPodOptionsForUserNobody(directory: string) {
  return {
    directory: `${directory}/pod`,
    stateDir: `${directory}/state`,
    wrapper: ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups"],
  };
}
