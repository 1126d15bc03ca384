/**
 * Tests hot restart sockets that are files in the state directory: how they coexist with Envoys that use abstract
 * sockets, and what happens when they are deleted.
 *
 * @module
 */
import assert from "node:assert/strict";
import { bootstrapText } from "../support/envoy/bootstrap.ts";
import { type EpochdOptions, startEpochd } from "../support/epochd.ts";
import { envoyPath, spawnEnvoy } from "../support/envoy/envoys.ts";
import { freePorts } from "../support/ports.ts";
import { until, within } from "../support/until.ts";
import { assertNoFailures, createFixture, type Fixture, waitForHandoff } from "./fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

/** Starts a second supervisor with the same base id and state directory, but its own API socket and ready marker. */
function startSecondSupervisor(fixture: Fixture, options: Partial<EpochdOptions>) {
  const { baseId, stateDir } = fixture.started[0]!;
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = fixture.directory.write("other.yaml", bootstrapText({ listenPort, adminPort }));
  const { extraArguments = [], ...more } = options;
  return startEpochd({
    envoyPath: envoyPath(),
    bootstrapPath,
    baseId,
    extraArguments: ["--state-dir", stateDir, ...extraArguments],
    ...more,
  });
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
  const others = [{}, { extraArguments: ["--hot-restart-sockets", "abstract"] }];
  await Promise.all(others.map(async (options) => {
    const other = startSecondSupervisor(fixture, options);
    const { code } = await within("the second epochd's exit", other.exit);
    assert.deepEqual([code, /base_id_held/.test(other.log.tail())], [3, true], other.log.tail());
  }));
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1, "done");
  assertNoFailures(await traffic.stop());
});

Deno.test("after the socket files are deleted, a handoff fails with that reason and restart --drained recreates them", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--retry-limit", "0"] });
  const traffic = fixture.startTraffic();
  for (const { name, isFile, isDirectory } of Deno.readDirSync(epochd.stateDir)) {
    if (!isFile && !isDirectory) Deno.removeSync(`${epochd.stateDir}/${name}`);
  }
  epochd.signal("SIGHUP");
  const { refusal, detail } = await epochd.waitForEvent("handoff_failed");
  assert.equal(refusal, "child_died");
  assert.match(String(detail), /envoy_parent_\d+, the hot restart socket of its predecessor, was removed$/);
  assertNoFailures(await traffic.stop());
  const drained = await epochd.command("restart", "--drained", "--wait");
  assert.equal(drained.code, 0, drained.stderr);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 3);
});
