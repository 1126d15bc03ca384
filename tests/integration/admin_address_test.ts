/**
 * Tests that epochd finds Envoy's admin wherever the bootstrap puts it, and adds one if there is none.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { type Epochd, epochdCommand, runEpochd } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import { fetchOnce, type Target } from "../support/traffic/http_client.ts";
import { startXdsServer } from "../support/xds/server.ts";
import { until } from "../support/until.ts";
import { assertNoFailures, createFixture, findEvents, waitForHandoff, withWrapper } from "./fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };
const toEnvoyArgs = (...args: string[]) => args.map((one) => `--envoy-arg=${one}`);
const makeTcpAddress = (address: string, port: number) => ({ socket_address: { address, port_value: port } });

async function readAdminFromStatus(epochd: Epochd): Promise<string> {
  const status = await epochd.status() as { services: { envoy: { epochs: { admin: string }[] } } };
  return status.services.envoy.epochs[0]!.admin;
}

async function assertDoctorReachesAdmin(epochd: Epochd): Promise<void> {
  const { findings } = JSON.parse((await epochd.command("doctor", "--json")).stdout).services[0];
  assert.match(
    findings.find(({ check }: { check: string }) => check === "admin").found,
    /the admin reports epoch.*(leads to it|blocks)/,
  );
}

function isRefused(admin: Target): Promise<boolean> {
  return serverInfo(admin).then(() => false, ({ kind }) => kind === "refused");
}

async function assertStopsCleanly(epochd: Epochd): Promise<void> {
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assert.deepEqual(findEvents(epochd, "handoff_failed", "relay_failed", "epoch_hung", "bug"), []);
}

Deno.test("handoffs add, move and remove the admin address without a failed request", async () => {
  await using fixture = createFixture({ bootstrap: { adminPort: undefined } });
  const epochd = await fixture.start(SHORT_DRAIN);
  const added = `${epochd.stateDir}/admin-${epochd.baseId}.sock`;
  assert.equal(Deno.statSync(added).mode! & 0o777, 0o600);
  const traffic = fixture.startTraffic();
  const port = freePort();
  const steps = [
    [makeTcpAddress("0.0.0.0", 0), /^127\.0\.0\.1:[1-9]\d+$/],
    [{ pipe: { path: `@epochd test ${port}` } }, /^unix:@epochd test/],
    [{ socket_address: { address: "::", port_value: port, ipv4_compat: true } }, new RegExp(`:${port}$`)],
    [undefined, new RegExp(`^unix:${RegExp.escape(added)}$`)],
  ] as const;
  for (const [index, [address, expected]] of steps.entries()) {
    fixture.editBootstrap({ change: (it) => it.admin = { address } });
    await waitForHandoff(epochd, index + 1, "done");
    if (index === 0) assert.equal(await isRefused({ path: added }), true);
    if (index === 3) assert.equal(await isRefused({ port }), true);
    assert.match(await readAdminFromStatus(epochd), expected);
    await assertDoctorReachesAdmin(epochd);
  }
  assertNoFailures(await traffic.stop());
  await assertStopsCleanly(epochd);
});

Deno.test("a handoff changes the admin address to one that overlaps it, and back", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const { port } = fixture.admin as { port: number };
  for (const [index, host] of ["0.0.0.0", "127.0.0.1"].entries()) {
    fixture.editBootstrap({ change: (it) => it.admin = { address: makeTcpAddress(host, port) } });
    await waitForHandoff(epochd, index + 1);
    assert.equal((await until("the new address is bound", () => serverInfo({ port }))).epoch, index + 1);
    assert.equal(await isRefused({ hostname: "127.0.0.2", port }), host !== "0.0.0.0");
  }
  await assertStopsCleanly(epochd);
});

Deno.test("an admin socket with a relative path is found by epochd and by doctor in another directory", async () => {
  await using fixture = createFixture({ bootstrap: { adminPath: "./relative.sock" } });
  const epochd = await fixture.start({
    ...SHORT_DRAIN,
    program: withWrapper(["env", "-C", fixture.directory.path], epochdCommand()),
  });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  const { stdout } = await runEpochd(["doctor", "--api-socket", epochd.apiSocket]);
  assert.match(stdout, /the admin reports epoch 1, LIVE/);
});

Deno.test("a --config-yaml that sets only the admin's port moves the admin", async () => {
  await using fixture = createFixture();
  const port = freePort();
  const yaml = `admin: {address: {socketAddress: {portValue: 0x${port.toString(16)}}}}`;
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: toEnvoyArgs("--config-yaml", yaml) });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  assert.equal(await readAdminFromStatus(epochd), `127.0.0.1:${port}`);
});

Deno.test("adding an admin keeps the meaning of the user's --config-yaml, even if epochd cannot parse it", async () => {
  const texts = [
    "node: {id: 'no', metadata: {a: no, b: 010}}\n!ignore admin: {address: {pipe: {path: /nowhere/a}}}",
    "# block\n---\n  node: {id: 'no', metadata: {a: no, b: 010}\n  }\n",
    "--- {node: {id: 'no', metadata: {a: no, b: 010}}}\n---\n[",
  ];
  for (const [index, text] of texts.entries()) {
    await using fixture = createFixture({ bootstrap: { adminPort: undefined } });
    const epochd = await fixture.start({ extraArguments: toEnvoyArgs("--config-yaml", text) });
    assert.equal(findEvents(epochd, "bootstrap_unparsed").length, index === 0 ? 0 : 1, text);
    const path = (await readAdminFromStatus(epochd)).slice("unix:".length);
    const { node } = JSON.parse((await fetchOnce({ path }, { path: "/server_info" })).body);
    assert.deepEqual([node.id, node.metadata], ["no", { a: false, b: 8 }], text);
  }
});

Deno.test("admin port 0 stays at the port in the user's --admin-address-path", async () => {
  await using fixture = createFixture({ bootstrap: { adminPort: 0 } });
  const path = fixture.directory.at("admin-address");
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: toEnvoyArgs("--admin-address-path", path) });
  const address = await until("the address is written", () => Deno.readTextFileSync(path) || undefined);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assert.equal((await serverInfo({ port: Number(address.split(":")[1]) })).epoch, 1);
  assert.equal(Deno.readTextFileSync(path), address);
});

Deno.test("an admin is added even if the state directory's path is too long for a socket", async () => {
  await using fixture = createFixture({ bootstrap: { adminPort: undefined } });
  const epochd = await fixture.start({
    ...SHORT_DRAIN,
    extraArguments: ["--state-dir", fixture.directory.at("s".repeat(110))],
  });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  await assertStopsCleanly(epochd);
  Deno.removeSync(`/dev/shm/epochd_admin_${epochd.baseId}.sock`);
});

for (const allowed of [["/ready", "/stats"], ["/stats/prometheus"]]) {
  Deno.test(`an admin that allows only ${allowed.join(" and ")} hands over and stays restricted`, async () => {
    await using fixture = createFixture({
      bootstrap: { change: (it) => it.admin.allow_paths = allowed.map((prefix) => ({ prefix })) },
    });
    const epochd = await fixture.start(SHORT_DRAIN);
    await until("the service is ready", () => Deno.statSync(epochd.readyMarker));
    const traffic = fixture.startTraffic();
    for (const handoff of [1, 2]) {
      epochd.signal("SIGHUP");
      await waitForHandoff(epochd, handoff, "done");
    }
    assertNoFailures(await traffic.stop());
    assert.equal((await fetchOnce(fixture.admin, { path: "/server_info" })).status, 403);
    assert.match(String(findEvents(epochd, "epoch_live").at(-1)!.version), /1\.\d+\.\d+/);
    await assertDoctorReachesAdmin(epochd);
    await assertStopsCleanly(epochd);
    const blocked = findEvents(epochd, "admin_path_blocked").map(({ path }) => path);
    assert.ok(blocked.includes("/server_info"));
    assert.deepEqual(blocked, [...new Set(blocked)]);
  });
}

Deno.test("an Envoy whose admin blocks every path is not LIVE while it waits for its control plane", async () => {
  await using fixture = createFixture({
    bootstrap: {
      xds: { kind: "rest", port: freePort() },
      change: (it) => {
        it.admin.allow_paths = [{ exact: "/nothing" }];
        for (const source of Object.values<Json>(it.dynamic_resources)) source.initial_fetch_timeout = "3s";
      },
    },
  });
  const epochd = await fixture.start();
  assert.equal(findEvents(epochd, "epoch_progress")[0]?.state, "INITIALIZING");
  assert.ok(Number(findEvents(epochd, "epoch_live")[0]!.tookMs) >= 3_000);
});

Deno.test("an Envoy whose admin blocks /stats becomes ready once it has a listener from its control plane", async () => {
  const port = freePort();
  await using _server = await startXdsServer(port, {
    listenPorts: [freePort()],
    upstreamPort: freePort(),
    generation: "a",
  });
  await using fixture = createFixture({
    bootstrap: { xds: { kind: "ads", port }, change: (it) => it.admin.allow_paths = [{ exact: "/ready" }] },
  });
  const epochd = await fixture.start(SHORT_DRAIN);
  await epochd.waitForEvent("ready_changed", ({ ready }) => ready === true);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  await until("the new epoch is ready", () => findEvents(epochd, "ready_changed").at(-1)?.ready === true);
});
