/**
 * Tests that a listener behaves after a handoff as it would after a cold start, and after an abort as it did before.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Json } from "../support/envoy/listeners.ts";
import { fetchOnce, type Target } from "../support/traffic/http_client.ts";
import { until } from "../support/until.ts";
import { libc } from "../../lib/adapters/system/libc.ts";
import { unbindableListenerOptions } from "../support/envoy/unbindable.ts";
import { run, waitForCheck } from "./desired/helpers.ts";
import { handOff, LONG_DEADLINE } from "./draining/helpers.ts";
import { assertNoFailures, createFixture, findEvents } from "./fixture.ts";

/** IP_MINTTL: the kernel drops every packet of an ordinary client. */
const DROP_ALL = { level: 0, name: 21, int_value: 255, state: "STATE_PREBIND" };
const SMALL_SEGMENTS = { level: 6, name: 2, int_value: 536, state: "STATE_PREBIND" };

const withFields = (fields: Json) => ({
  change: (bootstrap: Json) => Object.assign(bootstrap.static_resources.listeners[0], fields),
});

/** Sends enough requests to reach every worker's socket. */
async function assertServes(target: Target, generation: string): Promise<void> {
  for (let count = 0; count < 20; count++) {
    const { headers } = await fetchOnce(target, { path: "/direct", timeoutMs: 10_000 });
    assert.equal(headers.get("x-generation"), generation);
  }
}

/** Returns the largest segment that the server accepts from a new client. */
function readSegmentSize(port: number): number {
  const [AF_INET, SOCK_STREAM, size] = [2, 1, Int32Array.of(0)];
  const fd = libc().socket(AF_INET, SOCK_STREAM, 0);
  assert.equal(
    libc().connect(fd, Uint8Array.of(AF_INET, 0, port >> 8, port, 127, 0, 0, 1, ...Array(8).fill(0)), 16),
    0,
  );
  libc().getsockopt(fd, SMALL_SEGMENTS.level, SMALL_SEGMENTS.name, size, Uint32Array.of(4));
  libc().close(fd);
  return size[0]!;
}

Deno.test("a harmful socket option is gone after a rollback, and after a handoff that failed", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DEADLINE);
  fixture.editBootstrap({ generation: "harmful", ...withFields({ socket_options: [DROP_ALL] }) });
  await handOff(fixture, epochd);
  await assert.rejects(fetchOnce(fixture.listener, { path: "/direct", timeoutMs: 1_000 }));
  assert.equal((await epochd.command("rollback", "--wait")).code, 0);
  await until("only the restored epoch serves", () => findEvents(epochd, "handoff_done").length === 2);
  await assertServes(fixture.listener, "first");

  // Envoy sets the options of the first listener before it fails on those of the second.
  const change = (bootstrap: Json) => {
    const { listeners } = bootstrap.static_resources;
    listeners[0].socket_options = [DROP_ALL];
    const address = { socket_address: { address: "127.0.0.1", port_value: 0 } };
    const socket_options = [{ level: 6, name: 9_999, int_value: 1, state: "STATE_PREBIND" }];
    listeners.push({ ...listeners[0], name: "second", address, socket_options });
  };
  fixture.editBootstrap({ generation: "failed", change });
  epochd.signal("SIGHUP");
  assert.match(String((await epochd.waitForEvent("handoff_failed")).refusal), /child_died/);
  await assertServes(fixture.listener, "first");
});

Deno.test("a socket option can be removed and added again without a failed request", async () => {
  await using fixture = createFixture({ bootstrap: withFields({ socket_options: [SMALL_SEGMENTS] }) });
  const epochd = await fixture.start(LONG_DEADLINE);
  const traffic = fixture.startTraffic();
  const listSizes = () => Array.from({ length: 20 }, () => readSegmentSize(fixture.listener.port));
  assert.ok(listSizes().every((size) => size <= 536));
  fixture.editBootstrap(withFields({}));
  await handOff(fixture, epochd);
  assert.ok(listSizes().every((size) => size > 10_000), `${listSizes()}`);
  fixture.editBootstrap({});
  await handOff(fixture, epochd);
  assert.ok(listSizes().every((size) => size <= 536));
  assertNoFailures(await traffic.stop());
});

Deno.test("a field that is fixed at the bind is refused, and applied by restart --cold", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DEADLINE);
  fixture.editBootstrap({ generation: "second", ...withFields({ enable_reuse_port: false }) });
  const { code, stderr } = await epochd.command("restart", "--wait");
  assert.equal(code, 1);
  assert.match(stderr, /enable_reuse_port of the listener on tcp:.*epochd restart --cold/);
  await assertServes(fixture.listener, "first");
  assert.equal((await epochd.command("restart", "--cold", "--wait")).code, 0);
  await assertServes(fixture.listener, "second");
});

Deno.test("a pipe gets its new mode, and a new file if its own was deleted", async () => {
  await using fixture = createFixture();
  const path = fixture.directory.at("listener");
  const setMode = (mode: number, generation: string) =>
    fixture.editBootstrap({ generation, ...withFields({ address: { pipe: { path, mode } } }) });
  const restart = async () => assert.equal((await epochd.command("restart", "--wait")).code, 0);
  setMode(0o666, "first");
  const epochd = await fixture.start(LONG_DEADLINE);
  setMode(0o600, "second");
  await restart();
  assert.equal(Deno.statSync(path).mode! & 0o777, 0o600);
  for (const generation of ["third", "fourth"]) {
    Deno.removeSync(path);
    setMode(0o600, generation);
    await restart();
    await assertServes({ path }, generation);
    assert.equal(Deno.statSync(path).mode! & 0o777, 0o600);
  }
});

Deno.test("a failed handoff leaves the socket files alone that it has named through a symlink", async () => {
  await using fixture = createFixture();
  const { directory } = fixture;
  Deno.symlinkSync(".", directory.at("link"));
  const [listener, admin] = [{ path: directory.at("listener") }, { path: directory.at("admin") }];
  const edit = (generation: string, path: string, adminPath: string, mode = 0o600) => {
    const others = generation === "bad" ? unbindableListenerOptions() : {};
    const change = (bootstrap: Json) => {
      others.change?.(bootstrap);
      withFields({ address: { pipe: { path: directory.at(path), mode } } }).change(bootstrap);
    };
    fixture.editBootstrap({ ...others, generation, adminPath: directory.at(adminPath), change });
  };
  edit("first", "listener", "admin", 0o666);
  const epochd = await fixture.start({ extraArguments: ["--no-watch-config", "--retry-limit", "0"] });
  for (
    const [path, adminPath] of [["link/listener", "link/admin"], ["other", "link/listener"], ["link/admin", "other"]]
  ) {
    edit("bad", path!, adminPath!);
    assert.equal((await epochd.command("restart")).code, 1);
    await assertServes(listener, "first");
    assert.equal((await fetchOnce(admin, { path: "/ready" })).body, "LIVE\n");
  }
  edit("second", "link/listener", "link/admin");
  await run(epochd, "restart");
  await epochd.waitForEvent("handoff_done");
  await assertServes(listener, "second");
  assert.equal((await fetchOnce(admin, { path: "/ready" })).body, "LIVE\n");
  assert.equal(Deno.statSync(listener.path).mode! & 0o777, 0o600);
  assert.deepEqual(findEvents(epochd, "epoch_withdrawn"), []);
});

Deno.test("the service is not Ready while the file of a unix listener is gone or leads to another process", async () => {
  await using fixture = createFixture();
  const path = fixture.directory.at("listener");
  fixture.editBootstrap(withFields({ address: { pipe: { path } } }));
  const epochd = await fixture.start();
  await waitForCheck(epochd, 0);
  Deno.removeSync(path);
  assert.match(await waitForCheck(epochd, 2), /its socket file \S+listener is gone/);
  await run(epochd, "restart");
  await epochd.waitForEvent("handoff_done");
  await waitForCheck(epochd, 0);
  {
    using _ = Deno.listen({ transport: "unix", path: `${path}.new` });
    Deno.renameSync(`${path}.new`, path);
    await epochd.waitForEvent("epoch_withdrawn", ({ epoch }) => epoch === 1);
    await run(epochd, "restart");
    await epochd.waitForEvent("epoch_withdrawn", ({ epoch }) => epoch === 2);
  }
  await run(epochd, "restart");
  await assertServes({ path }, "first");
  await waitForCheck(epochd, 0);
});

Deno.test("an LDS listener cannot get another path to its file, whose loss counts until LDS removes it", async () => {
  await using fixture = createFixture();
  const { directory } = fixture;
  const [path, lds] = [directory.at("listener"), directory.at("lds.json")];
  const publish = (...resources: Json[]) => Deno.renameSync(directory.write("new", JSON.stringify({ resources })), lds);
  fixture.editBootstrap({
    change: (it) => {
      const type = "type.googleapis.com/envoy.config.listener.v3.Listener";
      publish({ ...it.static_resources.listeners[0], "@type": type, name: "pipe", address: { pipe: { path } } });
      it.dynamic_resources = { lds_config: { path_config_source: { path: lds } } };
    },
  });
  const epochd = await fixture.start();
  await waitForCheck(epochd, 0);
  Deno.symlinkSync(".", directory.at("link"));
  const text = Deno.readTextFileSync(lds);
  Deno.writeTextFileSync(lds, text.replace(path, directory.at("link/listener")));
  assert.equal((await epochd.command("restart")).code, 1);
  assert.equal((await epochd.waitForEvent("handoff_failed")).refusal, "socket_not_inheritable");
  Deno.writeTextFileSync(lds, text);
  await run(epochd, "restart");
  Deno.removeSync(path);
  assert.equal((await epochd.waitForEvent("epoch_withdrawn")).path, path);
  publish();
  await waitForCheck(epochd, 0);
});
