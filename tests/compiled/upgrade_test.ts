/**
 * Tests `epochd upgrade` with a real Envoy under traffic.
 *
 * @module
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { version } from "../../lib/base/version.ts";
import { assertNoFailures } from "../integration/fixture.ts";
import { freeBaseId, removeSharedMemory } from "../support/envoy/base_ids.ts";
import { type BootstrapOptions, writeBootstrap } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { findRelayPid, listRelays } from "../support/envoy/relays.ts";
import { freePort, freePorts } from "../support/ports.ts";
import { argvOf, isAlive } from "../support/system/procfs.ts";
import { startTraffic } from "../support/traffic/traffic.ts";
import { unbindableListenerOptions } from "../support/envoy/unbindable.ts";
import { until, within } from "../support/until.ts";
import { startBlackHole } from "../support/xds/xds.ts";
import { createUpgradeFixture, fetchStatus, INSTALLED, OTHER_VERSION } from "./upgrade_fixture.ts";

const LONG_DRAIN_MS = 600_000;

Deno.test("four upgrades and downgrades in a row update the installed binary, and neither wait for a stream nor cut it", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({
    parentShutdownTimeMs: LONG_DRAIN_MS,
    extraArguments: ["--cross-pod", "--max-draining-epochs", "5"],
  });
  const traffic = fixture.startTraffic({ heldStreams: 1, stream: { chunks: 10, everyMs: 50 } });
  const streams = [];
  let before = await fetchStatus(epochd);
  assert.deepEqual([before.version, before.executable], [version, fixture.installed]);
  for (
    const [to, expected] of [
      [fixture.other, OTHER_VERSION],
      [fixture.previous, version],
      [fixture.previous, OTHER_VERSION],
      [fixture.previous, version],
    ] as const
  ) {
    const held = traffic.hold({ chunks: Infinity });
    streams.push(held);
    await held.opened;
    const { code, stdout, stderr } = await fixture.upgrade(to, "--json");
    assert.equal(code, 0, stderr);
    const result = JSON.parse(stdout);
    assert.deepEqual([result.outcome, result.from, result.installed, result.previous], [
      "upgraded",
      { version: before.version, pid: before.pid },
      fixture.installed,
      fixture.previous,
    ]);
    const now = await fetchStatus(epochd);
    assert.deepEqual([now.pid, now.version, now.executable], [result.to.pid, expected, fixture.installed]);
    before = now;
  }
  // The staging directory that the supervisor started from is gone by now, and the new epoch needs a relay.
  const restarted = await epochd.command("restart", "--wait");
  assert.equal(restarted.code, 0, restarted.stderr);
  assert.equal(fixture.findSupervisors().length, 5);
  for (const stream of streams) assert.equal((await stream.finish()).kind, "complete");
  await fixture.waitForOneSupervisor();
  assert.deepEqual(epochd.log.events.filter(({ event }) => event === "relay_failed" || event === "bug"), []);
  assert.equal((await within("the first supervisor's exit", epochd.exit)).code, 0);
  const left = [...Deno.readDirSync(fixture.directory.at("bin"))].map(({ name }) => name).sort();
  assert.deepEqual(left, [...INSTALLED, "epochd.previous"].sort());
  assertNoFailures(await traffic.stop());
  await fixture.stop();
});

Deno.test("a handoff after two upgrades uses the relay next to the installed executable", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start();
  const traffic = fixture.startTraffic();
  for (const to of [fixture.other, fixture.previous]) {
    const { code, stderr } = await fixture.upgrade(to);
    assert.equal(code, 0, stderr);
  }
  await fixture.waitForOneSupervisor();
  const { code, stderr } = await epochd.command("restart", "--wait");
  assert.equal(code, 0, stderr);
  assert.equal(argvOf(findRelayPid(epochd.baseId, 3)!)[0], fixture.directory.at("bin/epochd-relay"));
  assertNoFailures(await traffic.stop());
});

Deno.test("upgrade --no-install runs the new binary in place, and upgrading to it again copies nothing", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start();
  const traffic = fixture.startTraffic();
  for (const flags of [["--dry-run"], []]) {
    const { stderr } = await fixture.upgrade(fixture.other, "--no-install", ...flags);
    assert.match(stderr, /refused \(executable_wrong\): \S+new\/epochd-relay is needed by /);
  }
  Deno.copyFileSync(fixture.directory.at("bin/epochd-relay"), fixture.directory.at("new/epochd-relay"));
  const first = await fixture.upgrade(fixture.other, "--no-install");
  assert.equal(first.code, 0, first.stderr);
  const [, to, from] =
    /done: epochd (\S+) \(pid \d+\) is serving, (\S+) \(pid \d+\) exits once its epochs have drained\n$/.exec(
      first.stdout,
    ) ?? [];
  assert.deepEqual([to, from], [OTHER_VERSION, version]);
  assert.equal((await fetchStatus(epochd)).executable, fixture.other);
  Deno.symlinkSync(fixture.other, fixture.directory.at("link"));
  const second = await fixture.upgrade(fixture.directory.at("link"));
  assert.equal(second.code, 0, second.stderr);
  assert.doesNotMatch(second.stdout, /installed|copied/);
  assertNoFailures(await traffic.stop());
  await fixture.stop();
});

Deno.test("a service that fails to start under the new supervisor stays with the old one until the next upgrade", async () => {
  await using fixture = await createUpgradeFixture();
  const [aAdmin, aListen, bAdmin, bListen] = freePorts(4) as [number, number, number, number];
  const writeServiceBootstrap = (
    name: string,
    adminPort: number,
    listenPort: number,
    changes: Partial<BootstrapOptions> = {},
  ) => writeBootstrap(fixture.directory.at(name), { adminPort, listenPort, generation: name, ...changes });
  const b = writeServiceBootstrap("b.yaml", bAdmin, bListen);
  const [aBase, bBase] = [freeBaseId(), freeBaseId()];
  const buildService = (path: string, baseId: number, dir: string) => ({
    envoy_path: envoyPath(),
    envoy_config: path,
    base_id: baseId,
    concurrency: 1,
    drain_time: "1s",
    parent_shutdown_time: "3s",
    state_dir: fixture.directory.at(dir),
    watch_config: false,
    cross_pod: true,
    retry_limit: 0,
  });
  const services = {
    a: buildService(writeServiceBootstrap("a.yaml", aAdmin, aListen), aBase, "state-a"),
    b: buildService(b, bBase, "state-b"),
  };
  const configPath = fixture.directory.write("epochd.yaml", JSON.stringify({ services }));
  const epochd = await fixture.start({ configPath, baseId: aBase, extraArguments: [] });
  for (const name of ["a", "b"]) {
    await epochd.waitForEvent("ready_changed", ({ service, ready }) => service === name && ready === true);
  }
  const traffics = [aListen, bListen].map((port) => startTraffic({ port }));
  writeServiceBootstrap("b.yaml", bAdmin, bListen, unbindableListenerOptions());
  const { code, stderr } = await fixture.upgrade(fixture.other);
  assert.equal(code, 1);
  assert.match(
    stderr,
    /upgrade_failed\): service b was not taken over \(.*\); the new supervisor keeps running the other services/,
  );
  assert.equal(fixture.findSupervisors().length, 2);
  writeServiceBootstrap("b.yaml", bAdmin, bListen);
  await until("the old supervisor serves b and has released a", async () => {
    const { services } = await fetchStatus(epochd);
    return services.b!.phase === "serving" && services.b!.ready && services.a!.phase === "ended";
  });
  const again = await fixture.upgrade(fixture.other);
  assert.equal(again.code, 0, again.stderr);
  await fixture.waitForOneSupervisor();
  const now = await fetchStatus(epochd);
  assert.deepEqual([now.version, now.services.a!.phase, now.services.b!.phase], [OTHER_VERSION, "serving", "serving"]);
  for (const traffic of traffics) assertNoFailures(await traffic.stop());
  await fixture.stop();
  removeSharedMemory(bBase);
});

Deno.test("of two concurrent upgrades, one succeeds and the other is refused as busy", async () => {
  await using fixture = await createUpgradeFixture();
  await fixture.start();
  const traffic = fixture.startTraffic();
  const both = await Promise.all([fixture.upgrade(fixture.other), fixture.upgrade(fixture.other)]);
  assert.equal(both.filter(({ code }) => code === 0).length, 1, JSON.stringify(both));
  assert.match(
    both.find(({ code }) => code !== 0)!.stderr,
    /refused \(busy\): another upgrade .* wait for it to finish\n$/,
  );
  await fixture.waitForOneSupervisor();
  const left = [...Deno.readDirSync(fixture.directory.at("bin"))].map(({ name }) => name).sort();
  assert.deepEqual(left, [...INSTALLED, "epochd.previous"].sort());
  assertNoFailures(await traffic.stop());
  await fixture.stop();
});

Deno.test("the new supervisor refuses another upgrade until the old one has handed over", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start({ extraArguments: ["--cross-pod", "--no-watch-config"] });
  // The new Envoy waits for this control plane, so that the old supervisor is paused before it can hand over.
  await using controlPlane = startBlackHole(freePort());
  fixture.editBootstrap({ xds: { kind: "ads", port: controlPlane.port, initialFetchTimeoutMs: 3_000 } });
  const first = fixture.upgrade(fixture.other);
  const { pid } = await epochd.waitForEvent("upgrade_began");
  // Until the new supervisor has handoff.lock, the old one could be paused while its probe holds that.
  await epochd.waitForEvent("predecessor_found");
  epochd.signal("SIGSTOP");
  try {
    await until(
      "the API socket leads to the new supervisor",
      () => Deno.readLinkSync(epochd.apiSocket).includes(`-${pid}.`),
    );
    const { code, stderr } = await fixture.upgrade(fixture.other, "--dry-run");
    assert.equal(code, 1);
    assert.match(stderr, /refused \(busy\): another upgrade is still taking over from the previous supervisor/);
  } finally {
    epochd.signal("SIGCONT");
  }
  await first;
  await until("an upgrade is possible", async () => (await fixture.upgrade(fixture.other, "--dry-run")).code === 0);
});

Deno.test("an old supervisor that still drains releases its port, ignores changes and stops with the new one", async () => {
  await using fixture = await createUpgradeFixture();
  const [baseId, metricsPort] = [freeBaseId(), freePort()];
  const configure = (more: object) => {
    const envoy = {
      ...{ envoy_path: envoyPath(), envoy_config: fixture.bootstrapPath, state_dir: fixture.directory.at("state") },
      ...{ base_id: baseId, concurrency: 1, cross_pod: true, drain_time: "2s", ...more },
    };
    const metrics = { listen: `127.0.0.1:${metricsPort}` };
    return fixture.directory.write("epochd.yaml", JSON.stringify({ services: { envoy }, metrics }));
  };
  const epochd = await fixture.start({ configPath: configure({}), baseId, extraArguments: [] });
  const held = fixture.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 }).hold({ chunks: Infinity });
  await held.opened;
  const { code, stderr } = await fixture.upgrade(fixture.other);
  assert.equal(code, 0, stderr);
  await until("the new supervisor serves the metrics", async () => {
    const text = await fetch(`http://127.0.0.1:${metricsPort}/metrics`).then((response) => response.text(), () => "");
    return text.includes(`version="${OTHER_VERSION}"`);
  });

  const since = epochd.log.nextEventIndex();
  epochd.signal("SIGHUP");
  configure({ drain_time: "1s" });
  await epochd.waitForEvent("handoff_done", undefined, { since });
  const count = (name: string) => epochd.log.events.slice(since).filter(({ event }) => event === name).length;
  assert.deepEqual([count("config_applied"), count("epoch_spawned")], [1, 1]);

  const { pid } = await fetchStatus(epochd);
  assert.equal(fixture.findSupervisors().length, 2);
  Deno.kill(pid, "SIGTERM");
  await until("the new supervisor has exited", () => !isAlive(pid));
  assert.deepEqual([fixture.findSupervisors(), listRelays(baseId)], [[], []]);
  assert.equal((await epochd.waitForEvent("drain_cut", ({ epoch }) => epoch === 0)).why, "stop");
});

Deno.test("repeated SIGHUPs during an upgrade drop no request and do not abort it", async () => {
  await using fixture = await createUpgradeFixture();
  const epochd = await fixture.start();
  const traffic = fixture.startTraffic();
  const command = fixture.upgrade(fixture.other);
  await epochd.waitForEvent("upgrade_began");
  const storm = setInterval(() => epochd.signal("SIGHUP"), 50);
  try {
    const { code, stderr } = await command;
    assert.equal(code, 0, stderr);
  } finally {
    clearInterval(storm);
  }
  assert.equal((await fetchStatus(epochd)).version, OTHER_VERSION);
  await fixture.waitForOneSupervisor();
  assertNoFailures(await traffic.stop());
  await fixture.stop();
});

Deno.test("an upgrade keeps a bootstrap that came through a pipe", async () => {
  await using fixture = await createUpgradeFixture();
  const fifo = fixture.directory.at("piped.yaml");
  execFileSync("mkfifo", [fifo]);
  const written = Deno.writeFile(fifo, Deno.readFileSync(fixture.bootstrapPath)).then(() => Deno.remove(fifo));
  const epochd = await fixture.start({ bootstrapPath: fifo });
  await written;
  const traffic = fixture.startTraffic();
  const upgraded = await fixture.upgrade(fixture.other);
  assert.equal(upgraded.code, 0, upgraded.stderr);
  assert.equal((await within("the first supervisor's exit", epochd.exit)).code, 0);
  const restarted = await epochd.command("restart", "--wait");
  assert.equal(restarted.code, 0, restarted.stderr);
  assertNoFailures(await traffic.stop());
});
