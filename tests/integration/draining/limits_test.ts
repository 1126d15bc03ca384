/**
 * Tests the limit and the deadline of draining epochs that still have connections, and the signals that affect them.
 *
 * @module
 */
import assert from "node:assert/strict";
import { assertWaitedBetween } from "../../support/log_lines.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import {
  assertExitedCleanly,
  assertStreamCompletes,
  createFixture,
  findEvents,
  makeAccessLogBootstrapEdit,
} from "../fixture.ts";
import {
  fetchStatus,
  handOff,
  listCuts,
  LONG_DEADLINE,
  openStream,
  waitForExit,
  waitUntilOnlyOneEpochAccepts,
} from "./helpers.ts";
import { ENVOY_INFO_LOG } from "../../support/epochd.ts";

Deno.test("at the limit a change waits for the oldest epoch's drain_time, which is cut once the successor is LIVE", async () => {
  await using fixture = createFixture();
  const extraArguments = ["--max-draining-epochs", "2"];
  const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: 5_000, extraArguments });
  const streams = [];
  for (let epoch = 0; epoch < 3; epoch++) {
    streams.push(await openStream(fixture));
    await handOff(fixture, epochd);
  }
  assertWaitedBetween(findEvents(epochd, "handoff_live")[0]!, findEvents(epochd, "handoff_began")[2]!, 5_000);
  await waitForExit(epochd, 0);
  assert.equal(findEvents(epochd, "handoff_live", "drain_cut").at(-1)?.event, "drain_cut");
  assert.deepEqual(listCuts(epochd), [[0, "limit", 1]]);
  assert.equal((await streams[0]!.outcome).kind, "broken");
  for (const held of streams.slice(1)) await assertStreamCompletes(held);
});

Deno.test("a rollback after a crash does not wait at the limit, and terminating an epoch lets a waiting change start", async () => {
  await using fixture = createFixture();
  const extraArguments = [
    "--max-draining-epochs",
    "1",
    "--rollback-on",
    "crash",
    "--probation",
    "10m",
    "--no-watch-config",
  ];
  const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: 600_000, extraArguments });
  const held = await openStream(fixture);
  fixture.editBootstrap({ generation: "second" });
  await handOff(fixture, epochd);
  const since = epochd.log.nextEventIndex();
  Deno.kill(Number(findEvents(epochd, "epoch_live").at(-1)!.pid), "SIGKILL");
  await epochd.waitForEvent("epoch_live", undefined, { since });
  const { headers } = await fetchOnce(fixture.listener, { path: "/direct", timeoutMs: 60_000 });
  assert.equal(headers.get("x-generation"), "first");

  fixture.editBootstrap({ generation: "third" });
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("trigger_deferred", ({ reason }) => reason === "predecessor_drains");
  assert.deepEqual(listCuts(epochd), []);
  const terminated = await epochd.command("terminate", "0");
  assert.equal(terminated.code, 0, terminated.stderr);
  await epochd.waitForEvent("handoff_live", ({ to }) => to === 2);
  assert.equal((await held.outcome).kind, "broken");
  assert.deepEqual(listCuts(epochd), [[0, "request", 1]]);
});

Deno.test("a rollback of the configuration does not wait at the limit", async () => {
  await using fixture = createFixture();
  const extraArguments = ["--max-draining-epochs", "1"];
  const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: 600_000, extraArguments });
  const cut = await openStream(fixture);
  const changed = await epochd.command(
    "config",
    "set",
    'services.envoy.envoy_args=["--service-zone", "b"]',
    "--no-persist",
  );
  assert.equal(changed.code, 0, changed.stderr);
  await waitUntilOnlyOneEpochAccepts(fixture, epochd, 1);
  const kept = await openStream(fixture);
  const rolledBack = await epochd.command("rollback");
  assert.equal(rolledBack.code, 0, rolledBack.stderr);
  await waitForExit(epochd, 0);
  assert.deepEqual(listCuts(epochd), [[0, "limit", 1]]);
  assert.equal((await cut.outcome).kind, "broken");
  await assertStreamCompletes(kept);
});

Deno.test("an epoch is cut at parent_shutdown_time, and its stream is not counted for the next one", async () => {
  await using fixture = createFixture({ bootstrap: { statsFlushIntervalMs: 5_000 } });
  const epochd = await fixture.start({ drainTimeMs: 1_000, parentShutdownTimeMs: 3_000 });
  const held = await openStream(fixture);
  await handOff(fixture, epochd);
  const { drainedMs } = await epochd.waitForEvent("drain_cut");
  assert.ok(Number(drainedMs) >= 3_000);
  assert.equal((await held.outcome).kind, "broken");
  await handOff(fixture, epochd);
  await waitForExit(epochd, 1);
  // On a slow machine the empty epoch reaches its deadline too.
  assert.deepEqual(listCuts(epochd).filter(([, , connections]) => connections !== 0), [[0, "deadline", 1]]);
});

Deno.test("SIGUSR1 makes every epoch reopen its access log", async () => {
  await using fixture = createFixture();
  const extraArguments = ["--no-watch-config", "--envoy-arg=--file-flush-interval-msec", "--envoy-arg=100"];
  const epochd = await fixture.start({ ...LONG_DEADLINE, extraArguments: [...extraArguments, ...ENVOY_INFO_LOG] });
  await handOffWithLog(1);
  const streams = [];
  for (const epoch of [2, 3]) {
    streams.push(await openStream(fixture));
    await handOffWithLog(epoch);
  }
  streams.push(await openStream(fixture));
  const paths = [1, 2, 3].map(logPath);
  for (const path of paths) Deno.renameSync(path, `${path}.rotated`);
  epochd.signal("SIGUSR1");
  const { epochs } = await epochd.waitForEvent("logs_reopened");
  assert.deepEqual((epochs as number[]).slice(0, 3), [3, 2, 1]);
  await until("all epochs have the signal", () => epochd.log.envoyLines.filter(isReopenLine).length >= 3);
  for (const held of streams) await assertStreamCompletes(held);
  for (const path of paths) {
    await until(`${path} has the stream`, () => Deno.readTextFileSync(path).includes("/stream"));
  }

  function logPath(epoch: number): string {
    return fixture.directory.at(`access-${epoch}.log`);
  }
  async function handOffWithLog(epoch: number): Promise<void> {
    fixture.editBootstrap({ change: makeAccessLogBootstrapEdit({ path: logPath(epoch) }) });
    await handOff(fixture, epochd);
  }
});

function isReopenLine(line: string): boolean {
  return line.includes("caught SIGUSR1");
}

for (const ending of ["finish", "are cut after drain_time"] as const) {
  Deno.test(`a stop with several draining epochs exits with 0 once their streams ${ending}`, async () => {
    await using fixture = createFixture();
    const epochd = await fixture.start({ ...LONG_DEADLINE, drainTimeMs: ending === "finish" ? 600_000 : 1_000 });
    const streams = [];
    for (let epoch = 0; epoch < 2; epoch++) {
      streams.push(await openStream(fixture));
      await handOff(fixture, epochd);
    }
    assert.equal((await fetchStatus(epochd)).draining.length, 2);
    epochd.signal("SIGTERM");
    await epochd.waitForEvent("stop_requested");
    if (ending === "finish") { for (const held of streams) await assertStreamCompletes(held); }
    assert.equal((await within("epochd to exit", epochd.exit)).code, 0);
    assert.deepEqual(listCuts(epochd).sort(), ending === "finish" ? [] : [[0, "stop", 1], [1, "stop", 1]]);
    assertExitedCleanly(epochd, [0, 1]);
    assert.deepEqual(epochd.envoyPids(), []);
    await Promise.all(streams.map(({ outcome }) => outcome));
  });
}
