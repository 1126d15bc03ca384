/**
 * Tests that a new pod or the other slot aborts an Envoy that lacks a listener of the serving one.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freePort } from "../../support/ports.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";
import { until } from "../../support/until.ts";
import { XdsFiles } from "../../support/xds/files.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture } from "./support/node_fixture.ts";

const TIMES = { watchdog: "30s" };

Deno.test("a new pod whose Envoy lacks a listener exits, and the old pod keeps serving", async () => {
  const upstreamPort = freePort();
  await using _upstream = startUpstream(upstreamPort);
  await using node = createNodeFixture();
  const files = new XdsFiles(node.directory, upstreamPort);
  const start = (name: string) => node.startPod(name, { ...TIMES, bootstrap: { change: files.addToBootstrap } });
  const old = start("old");
  await old.waitForReady();
  const envoys = old.findEnvoys();
  const traffic = node.startTraffic({ port: files.listenPort, path: "/", requestsPerSecond: 100 });
  const stream = traffic.hold();
  await stream.opened;
  files.writeInPlace("lds");
  const aborted = start("aborted");
  const { missing, isAborted } = await aborted.waitForEvent("successor_incomplete");
  assert.deepEqual([missing, isAborted], [[`listener web (127.0.0.1:${files.listenPort})`], true]);
  assert.equal((await aborted.waitForEvent("supervisor_exited")).exitCode, 4);
  assert.deepEqual(aborted.eventsNamed("ready_changed").filter(({ ready }) => ready), []);
  await until("the old pod is serving", async () => (await old.status()).phase === "serving");
  assert.deepEqual(old.eventsNamed("ready_changed").map(({ ready }) => ready), [true]);
  assert.deepEqual(old.findEnvoys(), envoys);
  await assertStreamCompletes(stream);
  files.restore("lds");
  const next = start("next");
  await next.waitForLive(1);
  await next.waitForReady();
  assert.deepEqual(next.eventsNamed("successor_unchecked"), []);
  assertNoFailures(await traffic.stop());
});

Deno.test("a slot whose Envoy lacks a listener returns to standby, unless the takeover is forced", async () => {
  const upstreamPort = freePort();
  await using _upstream = startUpstream(upstreamPort);
  await using node = createNodeFixture();
  const files = new XdsFiles(node.directory, upstreamPort);
  const bootstrapPath = node.writeBootstrap("envoy", { change: files.addToBootstrap });
  const start = (slot: string) => node.startPod(slot, { ...TIMES, bootstrapPath, flags: ["--slot", slot] });
  const [a, b] = [start("a"), start("b")];
  await a.waitForReady();
  await b.waitForEvent("standby_checked");
  const envoys = a.findEnvoys();
  const traffic = node.startTraffic({ port: files.listenPort, path: "/", requestsPerSecond: 100 });
  const stream = traffic.hold();
  await stream.opened;
  files.writeInPlace("lds");
  const refused = await b.command("takeover", "--wait");
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /successor_incomplete.*lacked listener web /);
  await until("slot b is on standby", async () => (await b.status()).phase === "standing_by");
  await until("slot a is serving", async () => (await a.status()).phase === "serving");
  await until("the aborted successor has drained", () => b.findEnvoys().size === 0);
  assert.deepEqual(a.findEnvoys(), envoys);
  await assertStreamCompletes(stream);
  assertNoFailures(await traffic.stop());
  const forced = await b.command("takeover", "--wait", "--force");
  assert.equal(forced.code, 0, forced.stderr);
  assert.deepEqual(b.eventsNamed("successor_incomplete").map(({ isAborted }) => isAborted), [true, false]);
});
