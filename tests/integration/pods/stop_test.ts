/**
 * Tests SIGTERM and SIGKILL of a pod's supervisor at each stage of a handoff between pods.
 *
 * @module
 */

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { freePorts } from "../../support/ports.ts";
import { until, within } from "../../support/until.ts";
import { startXdsServer } from "../../support/xds/server.ts";
import { blackHole } from "../../support/xds/xds.ts";
import { assertUnhurt, assertWhole } from "../scene.ts";
import { provideStandIn } from "../../../tools/native/stand_in.ts";
import { node } from "./support/node.ts";
import { watchReadiness } from "./support/readiness.ts";

// Build epochd-stand-in at the path where an epochd that runs from source expects it.
await provideStandIn();

Deno.test("after a takeover, even two SIGTERMs let the old pod's Envoy drain until its successor terminates it", async () => {
  await using here = node();
  const old = here.pod("old", { version: "1.39.3", parentShutdownTime: "4s", gracePeriod: "20s" });
  await old.ready();
  const traffic = here.traffic();
  const next = here.pod("next", { parentShutdownTime: "4s", gracePeriod: "20s" });
  const readiness = watchReadiness(here.pods, here.listenPort);
  const held = traffic.hold();
  await held.opened;
  await next.live(1);
  await old.event("successor_attached");
  old.signal("SIGTERM");
  await old.event("stop_asked", ({ times }) => times === 1);
  old.signal("SIGTERM");
  await old.event("stop_asked", ({ times }) => times === 2);
  await assertWhole(held);
  assert.equal((await within("the old pod's exit", old.exit)).code, 0);
  await next.ready();
  await readiness.stop();
  assertUnhurt(await traffic.stop());
  assert.deepEqual(old.said("epoch_ending", "drain_began"), []);
  assert.deepEqual(old.said("epoch_exited").map(({ exitCode }) => exitCode), [0]);
  // Do not check noneReady: the old pod exits with its Envoy, possibly before the new pod is reported ready.
  assert.deepEqual(readiness.gaps().hollow, []);
});

Deno.test("after SIGTERM, the old pod keeps serving while its successor waits for the control plane", async () => {
  await using here = node();
  const [xdsPort, dynamicPort] = freePorts(2) as [number, number];
  const snapshot = { listenPorts: [dynamicPort], upstreamPort: here.listenPort, generation: "dynamic" };
  await using xds = await startXdsServer(xdsPort, snapshot);
  xds.pace("silent");
  const old = here.pod("old", { gracePeriod: "60s" });
  await old.ready();
  const traffic = here.traffic();
  const gated = { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } } as const;
  const next = here.pod("next", { version: "1.39.3", bootstrap: gated, gracePeriod: "60s" });
  const readiness = watchReadiness(here.pods, here.listenPort);
  await until("the successor has sent an xDS request", () => xds.requests.length > 0);
  old.signal("SIGTERM");
  const asked = await old.event("stop_asked");
  // The old pod must still be running after ten seconds in which the new one cannot serve.
  await until("ten seconds have passed", () => Date.now() - asked.receivedAtMs > 10_000, { everyMs: 200 });
  assert.equal(old.ended, undefined);
  xds.pace({ delayMs: 0 });
  await next.live(1);
  assert.equal((await within("the old pod's exit", old.exit)).code, 0);
  await next.ready();
  await readiness.stop();
  assertUnhurt(await traffic.stop());
  assert.deepEqual(old.said("epoch_ending", "drain_began"), []);
  assert.deepEqual(readiness.gaps().hollow, []);
});

Deno.test("after SIGTERM, the old pod waits for a successor that is still in preflight", async () => {
  await using here = node();
  const old = here.pod("old", { gracePeriod: "60s" });
  await old.ready();
  const traffic = here.traffic();
  const binary = here.directory.at("slow-envoy");
  const gate = here.directory.at("gate");
  slowToValidate(binary, gate);
  const next = here.pod("next", { envoyPath: binary, gracePeriod: "60s" });
  await until("the new pod is validating its bootstrap", () => existsSync(`${gate}.reached`));
  old.signal("SIGTERM");
  await old.event("successor_awaited");
  assert.equal(old.envoys().size, 1);
  const readiness = watchReadiness([old, next], here.listenPort);
  await until("ten readiness samples are taken", () => readiness.samples.length >= 10);
  assert.deepEqual(readiness.gaps(), { noneReady: [], hollow: [] });
  Deno.writeTextFileSync(gate, "");
  await next.live(1);
  assert.equal((await within("the old pod's exit", old.exit)).code, 0);
  await readiness.stop();
  assertUnhurt(await traffic.stop());
  assert.deepEqual(old.said("epoch_ending", "drain_began"), []);
});

Deno.test("after SIGTERM, the old pod drains and exits with 0 if its successor dies before LIVE", async () => {
  await using here = node();
  const [xdsPort] = freePorts(1) as [number];
  await using hole = blackHole(xdsPort);
  const old = here.pod("old", { gracePeriod: "60s" });
  await old.ready();
  const gated = { xds: { kind: "ads", port: xdsPort, initialFetchTimeoutMs: 0 } } as const;
  const next = here.pod("next", { bootstrap: gated });
  await until("the successor has connected to its control plane", () => hole.connections > 0);
  const traffic = here.traffic();
  old.signal("SIGTERM");
  await old.event("successor_attached");
  await next.kill();
  await old.event("successor_vanished", ({ wasLive }) => wasLive === false);
  const began = await old.event("drain_began");
  assertUnhurt(await traffic.stop());
  const { code } = await within("the old pod's exit", old.exit);
  assert.equal(code, 0);
  assert.equal(began.epoch, 0);
  assert.deepEqual(old.envoys().size, 0);
});

Deno.test("SIGTERM to a pod without a successor drains it and lets an open stream finish", async () => {
  await using here = node();
  const old = here.pod("old", { drainTime: "30s", parentShutdownTime: "35s", gracePeriod: "60s" });
  await old.ready();
  const traffic = here.traffic({ newConnectionClients: 0, keepAliveClients: 0 });
  const held = traffic.hold();
  await held.opened;
  old.signal("SIGTERM");
  await old.event("drain_began");
  await assertWhole(held);
  assert.equal((await within("the pod's exit", old.exit)).code, 0);
  assert.deepEqual(old.said("drain_ended").map(({ why }) => why), ["quiet"]);
});

Deno.test("SIGTERM to a superseded pod exits with 0 immediately and does not affect the new pod", async () => {
  await using here = node();
  const old = here.pod("old");
  await old.ready();
  const next = here.pod("next", { version: "1.39.3" });
  await old.event("superseded");
  await next.ready();
  assert.equal((await old.status()).phase, "superseded");
  assert.equal((await old.command("restart")).code === 0, false, "a superseded pod must refuse a restart");
  assert.equal(await old.stop(), 0);
  assert.deepEqual(old.said("drain_began"), [], "a superseded pod has no Envoy to drain");
  assert.equal(next.envoys().size, 1);
});

Deno.test("SIGTERM to the new pod waits for the old pod's Envoy to drain, and then the old pod serves again", async () => {
  await using here = node();
  const old = here.pod("old", { parentShutdownTime: "4s" });
  await old.ready();
  const traffic = here.traffic({ newConnectionClients: 0, keepAliveClients: 0 });
  const held = traffic.hold();
  await held.opened;
  const next = here.pod("next", { parentShutdownTime: "4s" });
  await next.live(1);
  next.signal("SIGTERM");
  await assertWhole(held);
  await old.event("epoch_exited");
  assert.equal((await within("the new pod's exit", next.exit)).code, 0);
  // The old pod was not asked to stop, so it starts a new Envoy.
  await old.event("successor_vanished");
  await old.live(0, old.said("epoch_live").length);
  assert.equal(await old.stop(), 0);
});

Deno.test("the new pod's Envoy keeps serving with a stand-in parent if the old pod is killed during the drain", async () => {
  await using here = node();
  const old = here.pod("old", { parentShutdownTime: "13s" });
  await old.ready();
  const next = here.pod("next", { parentShutdownTime: "13s" });
  await next.live(1);
  const traffic = here.traffic({ keepAliveClients: 0 });
  await old.kill();
  await next.event("peer_lost");
  await next.event("stand_in_began");
  await next.ready();
  assert.equal((await next.event("stand_in_ended", undefined, 40_000)).why, "terminated");
  const third = here.pod("third", { parentShutdownTime: "2s" });
  await third.ready();
  const { failures } = await traffic.stop();
  assert.deepEqual(failures, []);
  assert.equal(next.said("newest_died").length, 0);
  const { state, epoch } = await serverInfo({ port: here.adminPort });
  assert.deepEqual({ state, epoch }, { state: "LIVE", epoch: 2 });
});

Deno.test("a third pod can take over immediately after the draining first pod is killed", async () => {
  await using here = node();
  const old = here.pod("old", { parentShutdownTime: "40s" });
  await old.ready();
  const next = here.pod("next", { parentShutdownTime: "40s" });
  await next.live(1);
  const traffic = here.traffic({ keepAliveClients: 0 });
  await old.kill();
  await next.event("stand_in_began");
  const third = here.pod("third", { parentShutdownTime: "2s" });
  await third.live(2);
  assert.equal((await next.event("stand_in_ended")).why, "terminated");
  await third.ready();
  assert.deepEqual((await traffic.stop()).failures, []);
});

/** Writes an Envoy wrapper script to `path` whose `--mode validate` blocks until the file `gate` exists. */
function slowToValidate(path: string, gate: string): void {
  const script = [
    "#!/bin/sh",
    `case "$*" in *validate*) touch ${gate}.reached; while [ ! -e ${gate} ]; do sleep 0.05; done;; esac`,
    `exec ${envoyPath("1.40.0")} "$@"`,
  ];
  Deno.writeTextFileSync(path, `${script.join("\n")}\n`, { mode: 0o755 });
}
