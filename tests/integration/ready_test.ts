/**
 * Tests the ready marker file and epochd-probe.
 *
 * @module
 */
import assert from "node:assert/strict";
import { until } from "../support/until.ts";
import { freePort } from "../support/ports.ts";
import { createFixture, findEvents, runReadinessProbe, waitForHandoff } from "./fixture.ts";

Deno.test("the ready marker appears at LIVE, survives a handoff and is removed when the shutdown drain starts", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  await until("the probe reports ready", async () => (await runReadinessProbe(epochd)).code === 0);
  const [writtenMs, epoch, pid] = parseReadyMarker(epochd.readyMarker);
  assert.deepEqual([epoch, pid], [0, epochd.pid]);
  await until("the marker is refreshed", () => parseReadyMarker(epochd.readyMarker)[0]! > writtenMs!);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  await until("the marker names the new epoch", () => parseReadyMarker(epochd.readyMarker)[1] === 1);
  assert.deepEqual(await runReadinessProbe(epochd), { code: 0, stdout: "", stderr: "" });
  await waitForHandoff(epochd, 1, "done");

  const traffic = fixture.startTraffic({ keepAliveClients: 0, newConnectionClients: 0 });
  await traffic.hold({ chunks: 10_000, everyMs: 50 }).opened;
  epochd.signal("SIGTERM");
  await epochd.waitForEvent("drain_began");
  const gone = await until("the probe reports not ready", async () => {
    const result = await runReadinessProbe(epochd);
    return result.code === 1 && result;
  });
  assert.equal(gone.stdout, `not ready: ${epochd.readyMarker} does not exist\n`);
  await traffic.stop();
  assert.equal((await epochd.exit).code, 0);
  assert.throws(() => Deno.statSync(epochd.readyMarker), Deno.errors.NotFound);
  // The handoff must not have changed readiness.
  assert.deepEqual(findEvents(epochd, "ready_changed").map(({ ready }) => ready), [true, false]);
});

Deno.test("the ready marker goes stale while epochd is paused and is refreshed after SIGCONT", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  await until("the probe reports ready", async () => (await runReadinessProbe(epochd, ["--max-age", "3s"])).code === 0);
  epochd.signal("SIGSTOP");
  try {
    const stale = await until("the probe reports not ready", async () => {
      const result = await runReadinessProbe(epochd, ["--max-age", "3s"]);
      return result.code === 1 && result;
    });
    assert.match(stale.stdout, /^not ready: \S+ is too old by \d+ ms: written \d+ ms ago, expected 3000 ms at most\n$/);
  } finally {
    epochd.signal("SIGCONT");
  }
  await until("the probe reports ready", async () => (await runReadinessProbe(epochd, ["--max-age", "3s"])).code === 0);
  assert.deepEqual(findEvents(epochd, "ready_changed").map(({ ready }) => ready), [true]);
});

Deno.test("a ready marker from an earlier run is removed before the first epoch starts", async () => {
  const xds = { kind: "ads", port: freePort(), initialFetchTimeoutMs: 0 } as const;
  await using fixture = createFixture({ bootstrap: { xds } });
  const marker = fixture.directory.at("run", "ready");
  fixture.directory.write("run/ready", `${Date.now()} 7 1\n`);
  fixture.start().catch(() => {});
  const epochd = await until("epochd is started", () => fixture.started[0]);
  assert.equal(epochd.readyMarker, marker);
  await epochd.waitForEvent("epoch_spawned");
  assert.throws(() => Deno.statSync(marker), Deno.errors.NotFound);
  await epochd.waitForEvent("epoch_progress");
  assert.equal((await runReadinessProbe(epochd)).code, 1);
  // No epoch is serving yet, so shutdown needs no drain.
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  assert.deepEqual(findEvents(epochd, "ready_changed", "drain_began"), []);
});

Deno.test("epochd-probe exits with 2 and explains an invalid argument", async () => {
  await using fixture = createFixture();
  const epochd = { readyMarker: fixture.directory.at("none") };
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [["--max-age", "soon"], /--max-age soon: expected a duration/],
    [["--max-age", "0"], /--max-age 0: expected a duration over 0/],
    [["--maxage", "3s"], /unknown argument --maxage/],
    [["--max-age"], /--max-age has no value/],
  ];
  for (const [args, expected] of cases) {
    const { code, stdout, stderr } = await runReadinessProbe(epochd, args);
    assert.deepEqual([code, stdout], [2, ""]);
    assert.match(stderr, expected);
  }
  const absent = await runReadinessProbe(epochd);
  assert.deepEqual([absent.code, absent.stderr], [1, ""]);
  assert.match(absent.stdout, /^not ready: \S+ does not exist\n$/);
});

/** Parses a ready marker into its Unix time in milliseconds, epoch and pid. */
function parseReadyMarker(path: string): number[] {
  return Deno.readTextFileSync(path).trimEnd().split(" ").map(Number);
}
