/**
 * Tests `epochd push` and `epochd rollback` with a real Envoy under traffic.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath, type EnvoyVersion } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { until } from "../../support/until.ts";
import {
  assertExitedCleanly,
  assertNoFailures,
  assertStreamCompletes,
  createFixture,
  findEvents,
  type Fixture,
  waitForHandoff,
} from "../fixture.ts";
import { listStoredBinaries, startWithBinaryStore, type StoredBinary } from "./helpers.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 300_000 };

/** Opens a WebSocket through Envoy to the echo upstream. It stays open until its epoch exits. */
async function openWebSocket(fixture: Fixture) {
  const socket = new WebSocket(`ws://127.0.0.1:${fixture.listener.port}/ws`);
  await new Promise((resolve, reject) => {
    socket.onopen = resolve;
    socket.onerror = () => reject(new Error("the WebSocket did not open"));
  });
  return {
    async assertEchoes(text: string) {
      const response = new Promise((resolve) => socket.onmessage = ({ data }) => resolve(data));
      socket.send(text);
      assert.equal(await response, text);
    },
    async close() {
      if (socket.readyState === WebSocket.CLOSED) return;
      const closed = new Promise((resolve) => socket.onclose = resolve);
      socket.close();
      await closed;
    },
  };
}

async function pushEnvoy(epochd: Epochd, file: string, ...more: string[]): Promise<Record<string, unknown>> {
  const { code, stdout, stderr } = await epochd.command("push", file, "--json", ...more);
  assert.equal(code, 0, stderr);
  return JSON.parse(stdout.trim());
}

const mapRolesByVersion = (binaries: readonly StoredBinary[]) =>
  Object.fromEntries(
    binaries.map(({ version, running, current }) => [version, { running, current }]),
  );

Deno.test("pushing Envoy 1.38.3 to 1.40.2 and back breaks no request, stream or WebSocket", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3") });
  const traffic = fixture.startTraffic({ requestsPerSecond: 200 });
  const versions: readonly EnvoyVersion[] = ["1.39.3", "1.40.2", "1.39.3", "1.38.3"];
  for (const [at, version] of versions.entries()) {
    const held = traffic.hold();
    await held.opened;
    const socket = await openWebSocket(fixture);
    await socket.assertEchoes("before");
    const pushing = pushEnvoy(epochd, envoyPath(version), "--wait=live");
    await waitForHandoff(epochd, at + 1);
    await socket.assertEchoes("after LIVE");
    await assertStreamCompletes(held);
    await socket.close();
    const pushed = await pushing;
    assert.deepEqual([pushed.outcome, pushed.version, pushed.to], ["live", version, at + 1]);
    const info = await serverInfo(fixture.admin);
    assert.deepEqual([info.epoch, info.version, info.state], [at + 1, version, "LIVE"]);
    assert.equal((await listStoredBinaries(epochd)).find(({ current }) => current)?.digest, pushed.digest);
    await waitForHandoff(epochd, at + 1, "done");
  }
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.epochs, [0, 1, 2, 3, 4]);
  assert.deepEqual(findEvents(epochd, "handoff_began").map(({ source }) => source), Array(4).fill("push"));
  assertExitedCleanly(epochd, [0, 1, 2, 3]);
  const binaries = await listStoredBinaries(epochd);
  assert.deepEqual(mapRolesByVersion(binaries), {
    "1.38.3": { running: true, current: true },
    "1.39.3": { running: false, current: false },
    "1.40.2": { running: false, current: false },
  });
});

Deno.test("pushing the current binary again starts no handoff without --force", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.39.3") });
  await pushEnvoy(epochd, envoyPath("1.40.2"), "--wait=drained");
  const again = await epochd.command("push", envoyPath("1.40.2"), "--wait");
  assert.equal(again.code, 0, again.stderr);
  assert.match(again.stdout, /^already current: service envoy runs [0-9a-f]{12}\n$/);
  assert.equal(findEvents(epochd, "handoff_began").length, 1);
  const forced = await pushEnvoy(epochd, envoyPath("1.40.2"), "--force", "--wait=live");
  assert.deepEqual([forced.outcome, forced.to], ["live", 2]);
});

Deno.test("a rollback returns to the previous binary, the installed one or a given digest", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3") });
  const none = await epochd.command("rollback");
  assert.deepEqual(
    [none.code, /there is no earlier revision/.test(none.stderr)],
    [1, true],
    none.stderr,
  );
  const traffic = fixture.startTraffic({ requestsPerSecond: 100 });
  const first = await pushEnvoy(epochd, envoyPath("1.39.3"), "--wait=drained");
  await pushEnvoy(epochd, envoyPath("1.40.2"), "--wait=drained");
  const seen: string[] = [];
  for (const more of [[], ["--to", "installed"], ["--to", String(first.digest).slice(0, 12)], []]) {
    const { code, stderr } = await epochd.command("rollback", "--wait=drained", ...more);
    assert.equal(code, 0, stderr);
    seen.push((await serverInfo(fixture.admin)).version);
  }
  assert.deepEqual(seen, ["1.39.3", "1.38.3", "1.39.3", "1.38.3"]);
  const unknown = await epochd.command("rollback", "--to", "0123456789");
  assert.deepEqual(
    [unknown.code, /no stored binary has a digest that/.test(unknown.stderr)],
    [1, true],
    unknown.stderr,
  );
  assertNoFailures(await traffic.stop());
});

Deno.test("a restarted supervisor runs the last pushed binary", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...SHORT_DRAIN, envoyPath: envoyPath("1.38.3") });
  await pushEnvoy(epochd, envoyPath("1.40.2"), "--wait=drained");
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  const later = await startWithBinaryStore(fixture, {
    ...SHORT_DRAIN,
    envoyPath: envoyPath("1.38.3"),
    baseId: epochd.baseId,
  });
  assert.equal((await serverInfo(fixture.admin)).version, "1.40.2");
  assert.deepEqual(findEvents(later, "binary_store_repaired"), []);
});

Deno.test("push is refused without --binary-dir", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  const { code, stderr } = await epochd.command("push", envoyPath("1.39.3"));
  assert.equal(code, 1);
  assert.match(stderr, /binary_dir_unset.*--binary-dir/);
  await until("Envoy is LIVE", async () => (await serverInfo(fixture.admin)).state === "LIVE");
});
