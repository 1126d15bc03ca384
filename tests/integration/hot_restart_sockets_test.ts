/**
 * Tests the private socket directories: how they coexist with Envoys that use abstract sockets, where they are, and what
 * happens when one is deleted or epochd-relay is missing.
 *
 * @module
 */
import assert from "node:assert/strict";
import { basename, dirname } from "node:path";
import { ensureRelayExecutableBuilt } from "../../tools/native/relay.ts";
import { existsSync } from "node:fs";
import { listRelays } from "../support/envoy/relays.ts";
import { bootstrapText } from "../support/envoy/bootstrap.ts";
import { startEpochd } from "../support/epochd.ts";
import { envoyPath, spawnEnvoy } from "../support/envoy/envoys.ts";
import { freePorts } from "../support/ports.ts";
import { until, within } from "../support/until.ts";
import { assertNoFailures, createFixture, findEvents, type Fixture, waitForHandoff } from "./fixture.ts";
import { waitForKeptSockets } from "./pods/support/sockets.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

/** Starts a second supervisor with the same base id, but its own API socket and ready marker. */
function startSecondSupervisor(fixture: Fixture, extraArguments: readonly string[]) {
  const { baseId } = fixture.started[0]!;
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = fixture.directory.write("other.yaml", bootstrapText({ listenPort, adminPort }));
  return startEpochd({ envoyPath: envoyPath(), bootstrapPath, baseId, extraArguments });
}

Deno.test("neither a plain Envoy nor a second epochd can take a base id that is in use", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const traffic = fixture.startTraffic();
  const { baseId } = epochd;
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = fixture.directory.write("bare.yaml", bootstrapText({ listenPort, adminPort }));
  await using bare = spawnEnvoy({ baseId, bootstrapPath });
  assert.equal((await within("the plain Envoy's exit", bare.exit)).code, 1);
  await until(
    "the plain Envoy has logged the bind error",
    () => /unable to bind domain socket.*errno=98/.test(bare.log()),
  );
  await Promise.all([["--state-dir", epochd.stateDir], []].map(async (extraArguments) => {
    const other = startSecondSupervisor(fixture, extraArguments);
    const { code } = await within("the second epochd's exit", other.exit);
    assert.deepEqual([code, /base_id_held/.test(other.log.tail())], [3, true], other.log.tail());
  }));
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assertNoFailures(await traffic.stop());
});

Deno.test("after the socket directory is deleted, a handoff fails with that reason and restart --cold recreates it", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--retry-limit", "0"] });
  const traffic = fixture.startTraffic();
  // Envoy aborts if the directory disappears while it replies to the request for these sockets.
  await waitForKeptSockets(epochd, fixture.listener.port);
  Deno.removeSync(`${epochd.stateDir}/sockets-${epochd.baseId}`, { recursive: true });
  epochd.signal("SIGHUP");
  const { refusal, detail } = await epochd.waitForEvent("handoff_failed");
  assert.equal(refusal, "spawn_failed");
  assert.match(String(detail), /the socket directory of epoch 0, was removed; run `epochd restart --cold`$/);
  assertNoFailures(await traffic.stop());
  const cold = await epochd.command("restart", "--cold", "--wait");
  assert.equal(cold.code, 0, cold.stderr);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 3);
});

Deno.test("with a state directory too long for socket paths, the sockets are in /dev/shm until epochd exits", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ extraArguments: ["--state-dir", fixture.directory.at("x".repeat(100))] });
  const root = `/dev/shm/epochd_sockets_${epochd.baseId}`;
  const traffic = fixture.startTraffic();
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assertNoFailures(await traffic.stop());
  await until("only epoch 1 has a relay", () => listRelays(epochd.baseId).length === 1);
  assert.deepEqual(listRelays(epochd.baseId).map(({ directory }) => dirname(directory)), [root]);
  assert.deepEqual([[...Deno.readDirSync(root)].length, Deno.statSync(root).mode! & 0o777], [1, 0o700]);
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  assert.equal(existsSync(root), false);
  await until("no relay is left", () => listRelays(epochd.baseId).length === 0);
});

Deno.test("without epochd-relay, Envoy starts and serves, and handoffs are refused until it is installed", async () => {
  await using fixture = createFixture();
  const built = await ensureRelayExecutableBuilt();
  const expected = fixture.directory.at("tools/cache/relay", basename(built));
  const epochd = await fixture.start({
    program: "source",
    environment: { TOOLS_DIR: fixture.directory.at("tools") },
    extraArguments: ["--retry-limit", "0"],
  });
  const traffic = fixture.startTraffic();
  epochd.signal("SIGHUP");
  const { refusal, detail } = await epochd.waitForEvent("handoff_failed");
  assert.equal(refusal, "spawn_failed");
  assert.ok(String(detail).includes(expected), String(detail));
  assert.deepEqual(findEvents(epochd, "relay_failed").map(({ epoch }) => epoch), [0]);
  Deno.mkdirSync(dirname(expected), { recursive: true });
  Deno.symlinkSync(built, expected);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 2, "done");
  assertNoFailures(await traffic.stop());
});
