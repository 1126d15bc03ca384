/**
 * Tests bootstraps that only Envoy can parse, and those that choose their own log format.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import { freePort } from "../support/ports.ts";
import { until } from "../support/until.ts";
import { createFixture, findEvents, waitForHandoff } from "./fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

/** Bootstraps by file name, each without an admin and with one on 127.0.0.1 and port 0. */
const UNPARSED: Readonly<Record<string, readonly [withoutAdmin: string, withAdmin: string]>> = {
  "brace.yaml": [
    "node: {\n  id: a\n}\n",
    "admin: {\n  address: {socket_address: {address: 127.0.0.1, port_value: 0}}\n}\n",
  ],
  "comma.conf": [
    '{"node": {},}',
    '{"admin": {"address": {"socket_address": {"address": "127.0.0.1", "port_value": 0,}}}}',
  ],
  "text.pb_text": ['node { id: "a" }', 'admin { address { socket_address { address: "127.0.0.1" port_value: 0 } } }'],
  "binary.pb": ["\x0a\x03\x0a\x01a", "\x62\x11\x1a\x0f\x0a\x0d\x12\x09127.0.0.1\x18\x00"],
};

for (const [name, [withoutAdmin, withAdmin]] of Object.entries(UNPARSED)) {
  Deno.test(`${name}, which epochd cannot parse, starts without an admin and hands over to one with an admin`, async () => {
    await using fixture = createFixture();
    const bootstrapPath = fixture.directory.write(name, withoutAdmin);
    const epochd = await fixture.start({ ...SHORT_DRAIN, bootstrapPath, extraArguments: ["--no-watch-config"] });
    assert.match(JSON.stringify(await epochd.status()), /"admin":"unix:/);
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1, "done");
    // Files that it refers to may have changed, so the running bootstrap is validated again.
    assert.equal(findEvents(epochd, "preflight_passed").at(-1)?.known, undefined);
    assert.equal(findEvents(epochd, "bootstrap_unparsed").length, 1);
    fixture.directory.write(name, withAdmin);
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 2, "done");
    assert.match(JSON.stringify(await epochd.status()), /"admin":"127\.0\.0\.1:[1-9]/);
    const { findings } = JSON.parse((await epochd.command("doctor", "--json")).stdout).services[0];
    // doctor's other checks can read JSON with a trailing comma, as YAML.
    for (const check of ["named_files", ...(name === "comma.conf" ? [] : ["udp", "control_plane"])]) {
      const { verdict } = findings.find((one: { check: string }) => one.check === check);
      assert.equal(verdict, "unknown", check);
    }
    epochd.signal("SIGTERM");
    assert.equal((await epochd.exit).code, 0);
  });
}

Deno.test("admin port 0 with TCP socket options keeps its port across a handoff and a crash", async () => {
  const socket_options = [{ level: 6, name: 1, int_value: 1 }];
  await using fixture = createFixture({
    bootstrap: { adminPort: 0, change: (it) => Object.assign(it.admin, { socket_options }) },
  });
  const path = fixture.directory.at("admin-address");
  const extraArguments = ["--on-crash", "restart", `--envoy-arg=--admin-address-path ${path}`];
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments });
  const address = await until("the address is written", () => Deno.readTextFileSync(path) || undefined);
  const admin = { port: Number(address.split(":")[1]) };
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assert.equal((await serverInfo(admin)).epoch, 1);
  // The restart must restore the derived bootstrap.
  Deno.removeSync(`${epochd.stateDir}/bootstrap`, { recursive: true });
  Deno.kill(Number(findEvents(epochd, "epoch_spawned").at(-1)?.pid), "SIGKILL");
  await until("the next Envoy is LIVE", () => findEvents(epochd, "epoch_live").length === 3);
  assert.equal((await serverInfo(admin)).state, "LIVE");
  await until("the file has the same address", () => Deno.readTextFileSync(path) === address);
});

Deno.test("a listener gets the admin's port only in a handoff after the one that moves the admin", async () => {
  const [oldPort, newPort] = [freePort(), freePort()];
  await using fixture = createFixture({ bootstrap: { adminPort: oldPort } });
  const epochd = await fixture.start(SHORT_DRAIN);
  const { findings } = JSON.parse((await epochd.command("doctor", "--json")).stdout).services[0];
  assert.equal(findings.find((one: { check: string }) => one.check === "preflight")?.verdict, "ok");
  fixture.editBootstrap({ adminPort: newPort, extraListenPorts: [oldPort] });
  const { detail } = await epochd.waitForEvent("handoff_failed");
  assert.match(String(detail), new RegExp(`^bind tcp 127.0.0.1:${oldPort} for .*: in use by `));
  fixture.editBootstrap({ adminPort: newPort });
  await epochd.waitForEvent("handoff_done");
  fixture.editBootstrap({ adminPort: newPort, extraListenPorts: [oldPort] });
  await epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 2);
});

Deno.test("a listener that does not bind may name an address that is in use, however it spells false", async () => {
  using taken = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  await using fixture = createFixture();
  const listeners = ["no", "Off", '"false"', "{value: false}"].map((text, index) =>
    `{name: l${index}, bind_to_port: ${text}, filter_chains: {}, ` +
    `address: {socket_address: {address: 192.0.2.${index + 1}, port_value: ${taken.addr.port}}}}`
  );
  const bootstrapPath = fixture.directory.write("a.yaml", `static_resources: {listeners: [${listeners.join(", ")}]}`);
  const epochd = await fixture.start({ ...SHORT_DRAIN, bootstrapPath });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
});

const LOG_FORMATS = {
  text: { text_format: "%Y-%m-%dT%T.%fZ\t%l\tenvoy %n %g:%#\t%v" },
  JSON: { json_format: { level: "%l", nested: { message: "%j" } } },
};

for (const [name, format] of Object.entries(LOG_FORMATS)) {
  Deno.test(`a bootstrap with its own ${name} log format hands over, and its errors are still extracted`, async () => {
    const application_log_config = { log_format: format };
    await using fixture = createFixture({
      bootstrap: { change: (it) => Object.assign(it, { application_log_config }) },
    });
    const epochd = await fixture.start(SHORT_DRAIN);
    epochd.signal("SIGHUP");
    await waitForHandoff(epochd, 1, "done");
    fixture.editBootstrap({
      change: (it) => {
        Object.assign(it, { application_log_config });
        it.static_resources.clusters = [];
      },
    });
    const { detail } = await until("the edit is refused", () => findEvents(epochd, "handoff_failed")[0]);
    assert.match(String(detail), /^route: unknown cluster 'upstream' \(see line \d+, \S+\)$/);
  });
}
