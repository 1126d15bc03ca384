/**
 * Tests how Envoy is started: arguments, environment, concurrency, admin address and bootstrap format.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../support/envoy/admin.ts";
import type { Epochd } from "../support/epochd.ts";
import { epochdCommand } from "../support/epochd.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePort } from "../support/ports.ts";
import { argvOf, environmentOf } from "../support/system/procfs.ts";
import { tempDir } from "../support/tempdir.ts";
import { until } from "../support/until.ts";
import { createFixture, findEvents, waitForHandoff, withWrapper } from "./fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

Deno.test("every epoch gets the same --concurrency, and its own RESTART_EPOCH in the environment", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({
    ...SHORT_DRAIN,
    concurrency: 3,
    environment: { MARK: "from-outside", RESTART_EPOCH: "77" },
  });
  for (const epoch of [0, 1, 2]) {
    if (epoch > 0) {
      epochd.signal("SIGHUP");
      await waitForHandoff(epochd, epoch);
    }
    const pid = findEpochPid(epochd, epoch);
    const argv = argvOf(pid);
    assert.deepEqual(findFlagValues(argv, "--concurrency"), ["3"]);
    assert.deepEqual(findFlagValues(argv, "--restart-epoch"), [String(epoch)]);
    assert.deepEqual(findFlagValues(argv, "--base-id"), [String(epochd.baseId)]);
    assert.deepEqual(findFlagValues(argv, "--drain-time-s"), ["1"]);
    // Without UDP listeners, a successor merges statistics for one more flush interval, which is at most 300 s.
    assert.deepEqual(findFlagValues(argv, "--parent-shutdown-time-s"), [epoch === 0 ? "2" : "302"]);
    const { RESTART_EPOCH, MARK } = environmentOf(pid);
    assert.deepEqual({ RESTART_EPOCH, MARK }, { RESTART_EPOCH: String(epoch), MARK: "from-outside" });
    const info = await serverInfo(fixture.admin);
    assert.deepEqual([info.epoch, info.concurrency], [epoch, 3]);
    // The parent may accept one more connection before it closes its listeners.
    await until("new connections reach the new epoch", async () => {
      return (await fetchOnce(fixture.listener, { path: "/direct" })).headers.get("x-epoch") === String(epoch);
    });
    if (epoch > 0) await waitForHandoff(epochd, epoch, "done");
  }
});

Deno.test("the default concurrency follows epochd's CPU affinity", async () => {
  for (const cpus of ["0", undefined]) {
    await using fixture = createFixture();
    const command = cpus === undefined ? {} : { program: withWrapper(["taskset", "-c", cpus], epochdCommand()) };
    const epochd = await fixture.start({ ...SHORT_DRAIN, ...command, concurrency: "default" });
    const expected = cpus === undefined ? Deno.readTextFileSync("/proc/self/status") : "one";
    const [chosen] = findEvents(epochd, "concurrency_chosen");
    if (expected === "one") assert.equal(chosen?.concurrency, 1);
    else assert.ok(Number(chosen?.concurrency) >= 1 && Number(chosen?.concurrency) <= navigator.hardwareConcurrency);
    for (const epoch of [0, 1]) {
      if (epoch > 0) {
        epochd.signal("SIGHUP");
        await waitForHandoff(epochd, epoch);
      }
      assert.deepEqual(findFlagValues(argvOf(findEpochPid(epochd, epoch)), "--concurrency"), [
        String(chosen?.concurrency),
      ]);
    }
    assert.equal((await serverInfo(fixture.admin)).concurrency, chosen?.concurrency);
  }
});

Deno.test("a handoff works with a JSON bootstrap and a unix admin socket", async () => {
  await using directory = tempDir();
  await using fixture = createFixture({
    bootstrapName: "envoy.json",
    bootstrap: { adminPath: directory.at("admin.sock") },
  });
  const epochd = await fixture.start(SHORT_DRAIN);
  assert.equal((await serverInfo(fixture.admin)).epoch, 0);
  fixture.editBootstrap({ generation: "second" });
  await waitForHandoff(epochd, 1, "done");
  assert.equal((await serverInfo(fixture.admin)).epoch, 1);
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).headers.get("x-generation"), "second");
  // Envoy runs from an exact snapshot of the file, whose extension makes Envoy parse it as JSON.
  const [config = ""] = findFlagValues(argvOf(findEpochPid(epochd, 1)), "-c");
  assert.match(config, /\.json$/);
  assert.equal(Deno.readTextFileSync(config), Deno.readTextFileSync(fixture.bootstrapPath));
});

Deno.test("a wildcard admin is reached on loopback, and admin requests ignore HTTP_PROXY", async () => {
  const port = freePort();
  await using fixture = createFixture({
    bootstrap: {
      change: (bootstrap) => bootstrap.admin.address.socket_address = { address: "0.0.0.0", port_value: port },
    },
  });
  const proxy = `http://127.0.0.1:${freePort()}`;
  const epochd = await fixture.start({
    ...SHORT_DRAIN,
    environment: { HTTP_PROXY: proxy, http_proxy: proxy, HTTPS_PROXY: proxy, NO_PROXY: "" },
  });
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  const status = await epochd.status() as { services: { envoy: { epochs: { admin: string; epoch: number }[] } } };
  assert.deepEqual(status.services.envoy.epochs[0]?.admin, `127.0.0.1:${port}`);
});

Deno.test("Envoy runs from the validated snapshot, which later edits do not change", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  const text = Deno.readTextFileSync(fixture.bootstrapPath);
  fixture.editBootstrap({ generation: "second" });
  const [config = ""] = findFlagValues(argvOf(findEpochPid(epochd, 0)), "-c");
  assert.ok(config.startsWith(`${epochd.stateDir}/`), config);
  assert.equal(Deno.readTextFileSync(config), text);
  assert.equal((Deno.statSync(config).mode ?? 0) & 0o777, 0o600);
});

function findEpochPid(epochd: Epochd, epoch: number): number {
  const spawned = findEvents(epochd, "epoch_spawned").findLast((event) => event.epoch === epoch);
  assert.ok(spawned !== undefined, `epoch ${epoch} was never spawned`);
  return Number(spawned.pid);
}

function findFlagValues(argv: readonly string[], flag: string): string[] {
  return argv.flatMap((item, at) => item === flag ? [argv[at + 1] ?? ""] : []);
}
