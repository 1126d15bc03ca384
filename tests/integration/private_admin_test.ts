/**
 * Tests that the admin address always leads to the serving epoch of a real Envoy
 * (docs/design/adr/0027-private-admin.md).
 *
 * @module
 */
import assert from "node:assert/strict";
import { adminRequest, serverInfo } from "../support/envoy/admin.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { findRelayPid } from "../support/envoy/relays.ts";
import type { Epochd } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import { openFileCount } from "../support/system/procfs.ts";
import { tempDir } from "../support/tempdir.ts";
import { holdStream } from "../support/traffic/held_stream.ts";
import { HttpConnection, type Target } from "../support/traffic/http_client.ts";
import { pause, until, within } from "../support/until.ts";
import { assertStreamCompletes, createFixture, findEvents, type Fixture } from "./fixture.ts";

/** Sends requests on new connections until it is stopped, and collects every failure. */
function startAdminLoad(admin: Target) {
  const failures: string[] = [];
  let [isStopped, count] = [false, 0];
  const clients = Array.from({ length: 3 }, async () => {
    for (; !isStopped; count++, await pause(5)) {
      const result = await adminRequest(admin, "/ready").then(({ body }) => body.trim(), String);
      if (result !== "LIVE") failures.push(result);
    }
  });
  const stop = async () => {
    isStopped = true;
    await Promise.all(clients);
    return { failures, count };
  };
  return { stop, [Symbol.asyncDispose]: async () => void await stop() };
}

/** Starts a successor that waits for its control plane, and kills it. */
async function failHandoff(fixture: Fixture, epochd: Epochd, serving: number): Promise<void> {
  const failed = findEvents(epochd, "handoff_failed").length;
  fixture.editBootstrap({ xds: { kind: "ads", port: freePort(), initialFetchTimeoutMs: 0 } });
  await epochd.waitForEvent("epoch_progress", ({ epoch }) => epoch === serving + 1);
  assert.equal((await serverInfo(fixture.admin)).epoch, serving);
  Deno.kill(Number(findEvents(epochd, "epoch_spawned").at(-1)!.pid), "SIGKILL");
  await until("the handoff has failed", () => findEvents(epochd, "handoff_failed").length > failed);
}

async function readUptimes(admin: Target): Promise<{ current: number; all: number }> {
  const info = JSON.parse((await adminRequest(admin, "/server_info")).body);
  return { current: parseInt(info.uptime_current_epoch), all: parseInt(info.uptime_all_epochs) };
}

for (const kind of ["TCP", "unix"]) {
  Deno.test(`a ${kind} admin address answers every request through handoffs and failed handoffs`, async () => {
    await using directory = tempDir();
    await using fixture = createFixture({ bootstrap: kind === "TCP" ? {} : { adminPath: directory.at("admin.sock") } });
    const epochd = await fixture.start({ parentShutdownTimeMs: 600_000, extraArguments: ["--retry-limit", "0"] });
    await using load = startAdminLoad(fixture.admin);
    for (let epoch = 1; epoch <= Number(Deno.env.get("EPOCHD_TEST_HANDOFFS") ?? 4); epoch++) {
      if (epoch % 2 === 1) await failHandoff(fixture, epochd, epoch - 1);
      fixture.editBootstrap({ generation: `g${epoch}` });
      await epochd.waitForEvent("epoch_live", (event) => event.epoch === epoch);
      const infos = await Promise.all([1, 2, 3].map(() => serverInfo(fixture.admin)));
      assert.deepEqual(infos.map((info) => info.epoch), [epoch, epoch, epoch]);
    }
    await until("only the serving epoch is left", () => epochd.envoyPids().length === 1);
    const { failures, count } = await load.stop();
    assert.deepEqual(failures, []);
    assert.ok(count > 0);
    const { current, all } = await readUptimes(fixture.admin);
    assert.ok(all > current && all < 3_600, `${all} s in all epochs, ${current} s in this one`);
  });
}

Deno.test("keep-alive admin clients leave a draining epoch, without a failed request", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ parentShutdownTimeMs: 600_000 });
  const readEpoch = async (connection: HttpConnection) => {
    const { body } = await connection.request({ path: "/server_info", timeoutMs: 60_000 });
    return JSON.parse(body).command_line_options.restart_epoch;
  };
  const stream = holdStream({ target: fixture.listener });
  await stream.opened;
  using idle = await HttpConnection.open(fixture.admin);
  using busy = await HttpConnection.open(fixture.admin);
  assert.deepEqual([await readEpoch(idle), await readEpoch(busy)], [0, 0]);

  epochd.signal("SIGHUP");
  const failures: unknown[] = [];
  await until("the busy connection has been told to close", async () => {
    if (busy.reusable) await readEpoch(busy).catch((error) => failures.push(error));
    return !busy.reusable;
  });
  assert.deepEqual(failures, []);
  await until("the idle connection has been closed", () => !idle.reusable);
  assert.equal((await serverInfo(fixture.admin)).epoch, 1);
  await assertStreamCompletes(stream);
});

/** Makes /stats several megabytes long. */
function addClusters({ static_resources: { clusters } }: Json): void {
  for (let index = 0; index < 40; index++) clusters.push({ ...clusters[0], name: `${index}_`.padEnd(1_000, "x") });
}

Deno.test("the forwarded admin address", async (test) => {
  await using fixture = createFixture({ bootstrap: { change: addClusters } });
  const epochd = await fixture.start({ extraArguments: ["--watchdog", "3s"] });
  const { port } = fixture.admin as { port: number };
  const connect = () => Deno.connect({ hostname: "127.0.0.1", port });
  const encode = (path: string) =>
    new TextEncoder().encode(`GET ${path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n`);
  const readText = (connection: Deno.Conn) =>
    within("the end of the response", new Response(connection.readable).text());

  await test.step("keeps a connection alive, and passes a POST body", async () => {
    using connection = await HttpConnection.open({ port });
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    const body = `padding=${"x".repeat(200_000)}`;
    const timeoutMs = 60_000;
    assert.equal((await connection.request({ method: "POST", path: "/reset_counters", body, timeoutMs })).status, 200);
    const logging = await connection.request({
      method: "POST",
      path: "/logging",
      headers,
      body: "lua=trace",
      timeoutMs,
    });
    assert.match(logging.body, /lua: trace/);
  });

  await test.step("gives a slow reader all of a large response, and serves others meanwhile", async () => {
    const slow = await connect();
    await slow.write(encode("/stats"));
    const { body } = await adminRequest({ port }, "/stats");
    const text = await readText(slow);
    assert.ok(body.length > 3_000_000 && text.length > 3_000_000, `${body.length} and ${text.length} bytes`);
    assert.ok(text.endsWith("\r\n0\r\n\r\n"));
  });

  await test.step("closes a half-closed connection, as Envoy does", async () => {
    const connection = await connect();
    await connection.closeWrite();
    assert.equal(await readText(connection), "");
  });

  await test.step("outlasts a flood of connections, and releases their descriptors", async () => {
    const pid = findRelayPid(epochd.baseId, 0)!;
    {
      using flood = new DisposableStack();
      for (let count = 0; count < 500; count++) flood.use(await connect());
      assert.equal((await serverInfo({ port })).epoch, 0);
    }
    await until("the relay has closed them", () => openFileCount(pid) < 40);
  });

  await test.step("queues connections while the relay is dead", async () => {
    epochd.signal("SIGSTOP");
    using _resume = { [Symbol.dispose]: () => epochd.signal("SIGCONT") };
    Deno.kill(findRelayPid(epochd.baseId, 0)!, "SIGKILL");
    await until("the relay is dead", () => findRelayPid(epochd.baseId, 0) === undefined);
    const connection = await connect();
    await connection.write(encode("/ready"));
    epochd.signal("SIGCONT");
    assert.match(await readText(connection), /LIVE/);
  });

  await test.step("works without the state directory, and so does the watchdog", async () => {
    Deno.removeSync(epochd.stateDir, { recursive: true });
    // Longer than the watchdog's timeout.
    await pause(4_500);
    assert.equal((await serverInfo({ port })).epoch, 0);
    assert.deepEqual(findEvents(epochd, "epoch_hung", "serving_epoch_died", "bug"), []);
    await until("the service is ready", () => findEvents(epochd, "ready_changed").at(-1)?.ready === true);
  });
});
