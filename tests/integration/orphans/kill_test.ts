/**
 * Tests --on-supervisor-death serve: Envoy outlives a killed or crashed epochd, and the next one takes over.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeLargeBaseId } from "../../support/envoy/base_ids.ts";
import { runEpochd } from "../../support/epochd.ts";
import { readProcessInfo } from "../../support/system/procfs.ts";
import { ENVOY_VERSIONS } from "../../support/envoy/envoys.ts";
import { unbindableListenerOptions } from "../../support/envoy/unbindable.ts";
import { pause, until, within } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createHostFixture } from "./host_fixture.ts";

const KILLS = 20;

Deno.test("with --on-supervisor-death serve, Envoy is not epochd's child but a normal stop still terminates it", async () => {
  await using host = await createHostFixture();
  const epochd = await host.startServing();
  const [pid] = [...host.findEnvoys().values()] as [number];
  assert.notEqual(readProcessInfo(pid)?.parentPid, epochd.pid);
  await until("the epochd-launch watcher is running", () => epochd.findEnvoyExitWatcherPids().length === 1);
  assert.equal(await epochd.stop(), 0);
  assert.deepEqual(epochd.eventsNamed("epoch_exited").map(({ exitCode }) => exitCode), [0]);
  assert.deepEqual([...host.findEnvoys()], []);
  await until("no launcher is left", () => host.findLaunchers().length === 0);
});

Deno.test(`killing and restarting epochd ${KILLS} times fails no request and breaks no stream`, async () => {
  await using host = await createHostFixture();
  let epochd = await host.startServing();
  const traffic = host.node.startTraffic({ heldStreams: 1, stream: { chunks: 10, everyMs: 50 } });
  for (let kill = 0; kill < KILLS; kill++) {
    const socket = await openEchoWebSocket(host.node.listenPort);
    await epochd.kill();
    assert.ok(host.findEnvoys().size > 0, "Envoy must outlive the supervisor");
    assert.equal(await socket.echo(`${kill}`), `${kill}`, "the WebSocket must survive the kill");
    epochd = await host.startServing({ version: ENVOY_VERSIONS[kill % ENVOY_VERSIONS.length]! });
    assert.equal(await socket.echo(`${kill} again`), `${kill} again`, "the WebSocket must survive the handoff");
    await socket.close();
  }
  assertNoFailures(await traffic.stop());
  await epochd.waitForEvent("ready_changed", ({ ready }) => ready === true);
  assert.equal(await epochd.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("a restarted epochd takes over an orphaned Envoy whose socket numbers exceed 2^31", async () => {
  await using host = await createHostFixture({}, freeLargeBaseId());
  const epochd = await host.startServing();
  const traffic = host.node.startTraffic();
  await epochd.kill();
  const next = await host.startServing();
  assert.deepEqual(next.eventsNamed("orphan_awaited", "orphan_killed"), []);
  await next.waitForEvent("predecessor_empty");
  await until("the orphaned Envoy has exited", () => !host.findEnvoys().has(0));
  assertNoFailures(await traffic.stop());
  assert.equal(await next.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("killing epochd repeatedly during its startup fails no request", async () => {
  await using host = await createHostFixture();
  await (await host.startServing()).kill();
  const traffic = host.node.startTraffic();
  for (let moment = 0; moment < KILLS; moment++) {
    const epochd = await host.start();
    await epochd.waitForEvent("supervisor_started");
    // Vary the moment of the kill, from before epochd's first check for orphans until after LIVE.
    await pause(moment * 40);
    await epochd.kill();
  }
  const last = await host.startServing();
  await last.waitForEvent("ready_changed", ({ ready }) => ready === true);
  assertNoFailures(await traffic.stop());
  assert.equal(await last.stop(), 0);
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("an Envoy started by epochd-launch that exits before LIVE is reported with a pointer to its log", async () => {
  await using host = await createHostFixture();
  const epochd = await host.start({
    bootstrapPath: host.node.writeBootstrap("unbindable", unbindableListenerOptions()),
  });
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
  const [ended] = epochd.eventsNamed("ended");
  assert.match(String(ended?.reason), /^epoch 0 exited before LIVE: .*: see Envoy's log$/);
});

Deno.test("--on-supervisor-death serve is refused with exit code 2 when epochd is PID 1", async () => {
  await using host = await createHostFixture();
  const epochd = await host.start({ wrapper: ["unshare", "--pid", "--fork", "--mount-proc", "--mount"] });
  assert.equal((await within("epochd's exit", epochd.exit)).code, 2);
  const refused = epochd.eventsNamed("start_refused");
  assert.equal(refused.length, 1);
  assert.match(
    String(refused[0]?.problem),
    /^--on-supervisor-death serve: epochd is PID 1, so Envoy is killed when epochd exits/,
  );
  assert.deepEqual([...host.findEnvoys()], []);
});

Deno.test("--on-supervisor-death serve is refused with exit code 2 in a Kubernetes pod or without epochd-launch", async () => {
  await using host = await createHostFixture();
  const pod = await host.start({ environment: { KUBERNETES_SERVICE_HOST: "10.0.0.1" } });
  assert.equal((await within("epochd's exit", pod.exit)).code, 2);
  assert.match(String(pod.eventsNamed("start_refused")[0]?.problem), /epochd runs in a Kubernetes pod/);
  const bare = await host.start({ environment: { EPOCHD_LAUNCHER: "/none/epochd-launch" } });
  assert.equal((await within("epochd's exit", bare.exit)).code, 2);
  assert.match(
    String(bare.eventsNamed("start_refused")[0]?.problem),
    /\/none\/epochd-launch is not an executable file/,
  );
});

Deno.test("status and doctor report that Envoy outlives epochd", async () => {
  await using host = await createHostFixture();
  const epochd = await host.startServing();
  await until(
    "the API responds",
    async () => (await runEpochd(["status", "--api-socket", epochd.apiSocket])).code === 0,
  );
  const status = await runEpochd(["status", "--api-socket", epochd.apiSocket]);
  assert.match(status.stdout, /Envoy keeps serving if epochd dies/);
  const doctor = await runEpochd(["doctor", "--api-socket", epochd.apiSocket]);
  assert.match(doctor.stdout, /ok +supervisor death +epoch 0 is a child of process \d+ and outlives epochd/);
  assert.equal(await epochd.stop(), 0);
});

for (const signal of ["SIGABRT", "SIGSEGV"] as const) {
  Deno.test(`Envoy keeps serving after epochd dies of ${signal}, and the next epochd takes over`, async () => {
    await using host = await createHostFixture();
    const first = await host.startServing();
    const traffic = host.node.startTraffic();
    const held = traffic.hold();
    await held.opened;
    await first.kill(signal);
    const second = await host.startServing();
    await assertStreamCompletes(held);
    assertNoFailures(await traffic.stop());
    assert.equal(await second.stop(), 0);
    assert.equal(second.eventsNamed("predecessor_empty", "drain_cut").length, 1);
    // epochd cannot wait for a process that is not its child. It sees the orphan close its sockets, just before the exit.
    await until("the orphan has exited", () => host.findEnvoys().size === 0);
  });
}

Deno.test("a killed epochd-launch watcher is restarted and not mistaken for an Envoy exit", async () => {
  await using host = await createHostFixture();
  const epochd = await host.startServing();
  const traffic = host.node.startTraffic();
  for (let kill = 0; kill < 3; kill++) {
    const [watcher] = await until("the watcher is running", () => {
      const found = epochd.findEnvoyExitWatcherPids();
      return found.length === 1 ? found as [number] : undefined;
    });
    Deno.kill(watcher, "SIGKILL");
    await until("a new watcher is running", () => epochd.findEnvoyExitWatcherPids().some((pid) => pid !== watcher));
  }
  assert.deepEqual(epochd.eventsNamed("epoch_exited", "serving_epoch_died"), []);
  assertNoFailures(await traffic.stop());
  const [pid] = [...host.findEnvoys().values()] as [number];
  Deno.kill(pid, "SIGKILL");
  const died = await epochd.waitForEvent("epoch_exited");
  assert.deepEqual([died.exitCode, died.exitSignal], [137, "SIGKILL"]);
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
});

/** Opens a WebSocket through Envoy to the echo upstream. */
async function openEchoWebSocket(port: number) {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/ws`);
  const once = (name: "open" | "message" | "close") =>
    new Promise<unknown>((resolve, reject) => {
      socket.addEventListener(name, (event) => resolve("data" in event ? event.data : undefined), { once: true });
      if (name !== "close") {
        socket.addEventListener("close", () => reject(new Error("the WebSocket was closed")), { once: true });
      }
    });
  await within("the WebSocket to open", once("open"));
  return {
    async echo(text: string) {
      const response = once("message");
      socket.send(text);
      return await within("the echoed message", response);
    },
    async close() {
      const closed = once("close");
      socket.close();
      await within("the WebSocket to close", closed);
    },
  };
}
