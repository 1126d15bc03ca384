/**
 * Tests what an operator has set through Envoy's admin, and that clients cannot lock epochd out of it.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Json } from "../support/envoy/listeners.ts";
import { fetchOnce, HttpConnection } from "../support/traffic/http_client.ts";
import { until } from "../support/until.ts";
import { fetchStatus, LONG_DEADLINE } from "./draining/helpers.ts";
import { createFixture, findEvents, type Fixture } from "./fixture.ts";

const API = "type.googleapis.com/envoy.extensions";

function askAdmin({ admin }: Fixture, method: "GET" | "POST", path: string) {
  return fetchOnce(admin, { method, path, timeoutMs: 30_000 });
}

const withLayers = (...layers: Json[]) => ({ change: (bootstrap: Json) => bootstrap.layered_runtime = { layers } });

Deno.test("a failed health check and runtime overrides outlast handoffs, until the operator undoes them", async () => {
  const base = { name: "base", static_layer: { "kill.switch": "unused" } };
  await using fixture = createFixture({ bootstrap: withLayers(base, { name: "admin", admin_layer: {} }) });
  const epochd = await fixture.start(LONG_DEADLINE);
  const restart = async () => {
    const result = await epochd.command("restart", "--wait");
    assert.equal(result.code, 0, result.stderr);
    return result.stdout + result.stderr;
  };
  const readSwitch = async () =>
    JSON.parse((await askAdmin(fixture, "GET", "/runtime")).body).entries["kill.switch"].final_value;
  await askAdmin(fixture, "POST", "/healthcheck/fail");
  await askAdmin(fixture, "POST", `/runtime_modify?kill.switch=${encodeURIComponent("on & 100%")}`);
  const before = await readSwitch();
  for (let count = 0; count < 2; count++) {
    await restart();
    assert.deepEqual([(await askAdmin(fixture, "GET", "/ready")).status, await readSwitch()], [503, before]);
    assert.equal((await fetchStatus(epochd)).ready, false);
  }
  const { stdout } = await epochd.command("status");
  assert.match(stdout, /failed its health check/);
  assert.match(stdout, /kill\.switch/);

  await askAdmin(fixture, "POST", "/healthcheck/ok");
  await until("the service is ready", async () => (await fetchStatus(epochd)).ready);
  fixture.editBootstrap(withLayers(base));
  assert.match(await restart(), /kill\.switch/);
  assert.deepEqual([(await askAdmin(fixture, "GET", "/ready")).status, await readSwitch()], [200, "unused"]);
  assert.equal(findEvents(epochd, "admin_state_carried").at(-1)?.level, "warn");
});

const CONNECTION_LIMITS: Record<string, (bootstrap: Json) => void> = {
  "the runtime's connection limit":
    withLayers({ name: "limit", static_layer: { "overload.global_downstream_max_connections": 5 } }).change,
  "the overload manager's connection limit": (bootstrap) => {
    const typed_config = {
      "@type": `${API}.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig`,
      max_active_downstream_connections: 5,
    };
    const name = "envoy.resource_monitors.global_downstream_max_connections";
    bootstrap.overload_manager = { resource_monitors: [{ name, typed_config }] };
  },
};

for (const [limit, change] of Object.entries(CONNECTION_LIMITS)) {
  Deno.test(`clients that fill ${limit} do not lock epochd out of the admin`, async () => {
    await using fixture = createFixture({ bootstrap: { change } });
    const epochd = await fixture.start(LONG_DEADLINE);
    using clients = new DisposableStack();
    await assert.rejects(async () => {
      for (let count = 0; count < 6; count++) {
        await clients.use(await HttpConnection.open(fixture.listener, 60_000)).request({ path: "/direct" });
      }
    });
    assert.equal((await askAdmin(fixture, "GET", "/ready")).status, 200);
    assert.equal((await epochd.command("restart", "--wait")).code, 0);
  });
}

Deno.test("the overload manager's actions do not lock epochd out of the admin", async () => {
  await using fixture = createFixture();
  const filename = fixture.directory.write("pressure", "0");
  const name = "envoy.resource_monitors.injected_resource";
  const typed_config = { "@type": `${API}.resource_monitors.injected_resource.v3.InjectedResourceConfig`, filename };
  const whenFull = (action: string) => ({ name: action, triggers: [{ name, threshold: { value: 0.9 } }] });
  const overload_manager = {
    refresh_interval: "0.1s",
    resource_monitors: [{ name, typed_config }],
    actions: ["stop_accepting_requests", "stop_accepting_connections", "reject_incoming_connections"]
      .map((action) => whenFull(`envoy.overload_actions.${action}`)),
    loadshed_points: ["tcp_listener_accept", "http_connection_manager_decode_headers", "http1_server_abort_dispatch"]
      .map((point) => whenFull(`envoy.load_shed_points.${point}`)),
  };
  fixture.editBootstrap({ change: (bootstrap) => bootstrap.overload_manager = overload_manager });
  const epochd = await fixture.start(LONG_DEADLINE);
  Deno.renameSync(fixture.directory.write("new", "1"), filename);
  await until(
    "Envoy is overloaded",
    () =>
      fetchOnce(fixture.listener, { path: "/direct", timeoutMs: 1_000 }).then(
        ({ status }) => status !== 200,
        () => true,
      ),
  );
  assert.equal((await askAdmin(fixture, "GET", "/ready")).status, 200);
  fixture.editBootstrap({});
  assert.equal((await epochd.command("restart", "--wait")).code, 0);
});

Deno.test("silent connections to the admin address do not lock out a health checker", async () => {
  await using fixture = createFixture();
  await fixture.start(LONG_DEADLINE);
  const { port } = fixture.admin as { port: number };
  using silent = new DisposableStack();
  for (let count = 0; count < 4_200; count++) silent.use(await Deno.connect({ hostname: "127.0.0.1", port }));
  assert.equal((await askAdmin(fixture, "GET", "/ready")).status, 200);
});
