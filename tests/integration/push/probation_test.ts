/**
 * Tests the probation and the automatic rollback of an Envoy binary that was pushed or replaced in place.
 *
 * @module
 */
import assert from "node:assert/strict";
import { serverInfo } from "../../support/envoy/admin.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import type { Epochd } from "../../support/epochd.ts";
import { freePorts } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { mountSmallFileSystem } from "../faults/support/small_file_system.ts";
import { createFixture, findEvents, type Fixture, installByRename, waitForHandoff } from "../fixture.ts";
import {
  hashEnvoy,
  listStoreEntries,
  readBinaryOverride,
  readDesiredVersion,
  startWithBinaryStore,
  writeEnvoyWrapper,
} from "./helpers.ts";

const OPTIONS = { drainTimeMs: 1_000, parentShutdownTimeMs: 300_000, envoyPath: envoyPath("1.38.3") };
const WATCHED = ["--watch-binary", "--watch-config", "--rollback-on", "crash"];

const getVersion = async ({ admin }: Fixture) => (await serverInfo(admin)).version;

async function push(epochd: Epochd, file: string): Promise<void> {
  const { code, stderr } = await epochd.command("push", file, "--wait=live");
  assert.equal(code, 0, stderr);
}

/** Runs `act` and waits until one more epoch is LIVE. */
async function waitForNextEpoch(epochd: Epochd, act: () => void): Promise<void> {
  const since = epochd.log.nextEventIndex();
  act();
  await epochd.waitForEvent("epoch_live", undefined, { since });
}

function crashServingEpoch(epochd: Epochd): Promise<void> {
  return waitForNextEpoch(epochd, () => Deno.kill(Number(findEvents(epochd, "epoch_live").at(-1)?.pid), "SIGKILL"));
}

/** Starts Envoy 1.39.3, replaces its file with 1.40.2, and lets that crash. Returns the options for another start. */
async function rollBackReplacedBinary(fixture: Fixture, ...more: string[]) {
  const envoy = fixture.directory.at("envoy");
  installByRename(envoyPath("1.39.3"), envoy);
  const options = {
    ...OPTIONS,
    envoyPath: envoy,
    extraArguments: [...WATCHED, "--binary-dir", fixture.directory.at("slots"), ...more],
  };
  const epochd = await fixture.start(options);
  await waitForNextEpoch(epochd, () => installByRename(envoyPath("1.40.2"), envoy));
  await crashServingEpoch(epochd);
  assert.equal(await getVersion(fixture), "1.39.3");
  return { epochd, options: { ...options, baseId: epochd.baseId } };
}

async function stop(epochd: Epochd): Promise<void> {
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
}

Deno.test("a replaced binary that was rolled back stays unused after edits and restarts, until restart --force", async () => {
  await using fixture = createFixture();
  const { epochd, options } = await rollBackReplacedBinary(fixture);
  await waitForNextEpoch(epochd, () => fixture.editBootstrap({ generation: "second" }));
  assert.equal(await getVersion(fixture), "1.39.3");
  await stop(epochd);
  const later = await fixture.start(options);
  const { path } = await later.waitForEvent("rolled_back_file_ignored");
  assert.deepEqual([await getVersion(fixture), path], ["1.39.3", options.envoyPath]);
  assert.ok(JSON.stringify(await later.status()).includes(`"rolledBackFile":"${options.envoyPath}"`));
  await waitForNextEpoch(later, () => fixture.editBootstrap({ generation: "third" }));
  assert.equal(await getVersion(fixture), "1.39.3");
  await waitForNextEpoch(later, () => later.signal("SIGHUP"));
  assert.equal(await getVersion(fixture), "1.39.3");
  await waitForNextEpoch(later, () => void later.command("restart", "--force"));
  assert.equal(await getVersion(fixture), "1.40.2");
  await crashServingEpoch(later);
  assert.equal(await getVersion(fixture), "1.39.3");
});

Deno.test("a supervisor that takes over from a peer runs the last good binary too", async () => {
  await using fixture = createFixture();
  const { epochd, options } = await rollBackReplacedBinary(fixture, "--cross-pod");
  await until("the rollback is saved", () => readBinaryOverride(epochd));
  const successor = await fixture.start(options);
  assert.ok(Number(findEvents(successor, "epoch_live")[0]?.epoch) > 0);
  assert.equal(await getVersion(fixture), "1.39.3");
  await stop(epochd);
});

for (
  const [what, mountOptions, problem] of [["is small", "8m", /less than \d+ MB free/], [
    "is noexec",
    "1g,noexec",
    /noexec/,
  ]] as const
) {
  Deno.test(`if binary_dir ${what}, the log says that the binary is not kept, and a rollback to it is refused`, async () => {
    await using stack = new AsyncDisposableStack();
    const disk = mountSmallFileSystem(stack, mountOptions);
    if (disk === undefined) return;
    await using fixture = createFixture();
    const envoy = fixture.directory.at("envoy");
    installByRename(envoyPath("1.39.3"), envoy);
    const extraArguments = [...WATCHED, "--binary-dir", `${disk.path}/slots`];
    const epochd = await fixture.start({ ...OPTIONS, envoyPath: envoy, extraArguments });
    const { level, problem: logged } = await epochd.waitForEvent("binary_not_kept");
    assert.equal(level, "warn");
    assert.match(String(logged), problem);
    await waitForNextEpoch(epochd, () => installByRename(envoyPath("1.40.2"), envoy));
    assert.match((await epochd.command("rollback")).stderr, /is no longer at .*binary_dir has no copy/);
    await crashServingEpoch(epochd);
    assert.match(String((await epochd.waitForEvent("content_unavailable")).problem), /binary_dir has no copy/);
    assert.equal(await getVersion(fixture), "1.40.2");
  });
}

Deno.test("a crash after two pushes and an edit restores the last good binary and applies the edit again", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, { ...OPTIONS, extraArguments: ["--watch-config"] });
  await push(epochd, envoyPath("1.39.3"));
  await push(epochd, envoyPath("1.40.2"));
  await waitForNextEpoch(epochd, () => fixture.editBootstrap({ generation: "second" }));
  const edited = findEvents(epochd, "preflight_passed").at(-1)?.bootstrapDigest;
  await crashServingEpoch(epochd);
  await waitForHandoff(epochd, 4);
  assert.equal(findEvents(epochd, "preflight_passed").at(-1)?.bootstrapDigest, edited);
  assert.equal(await getVersion(fixture), "1.38.3");
  assert.deepEqual(listStoreEntries(fixture).filter((name) => name.length !== 64), []);
});

Deno.test("a pushed binary stays on probation if the next push fails", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, OPTIONS);
  await push(epochd, envoyPath("1.39.3"));
  const dies = writeEnvoyWrapper(fixture, "dies", 'case "$*" in *--restart-epoch*) exit 3;; esac');
  assert.equal((await epochd.command("push", dies, "--wait")).code, 1);
  assert.match((await epochd.command("binaries")).stdout, /1\.39\.3.*running, current, on probation/);
  await stop(epochd);
  // A clean stop ends the probation.
  const override = readBinaryOverride(epochd);
  assert.deepEqual([override?.use, override?.kind === "push" && override.isOnProbation], [
    hashEnvoy("1.39.3"),
    undefined,
  ]);
});

Deno.test("a pushed binary is rolled back if it crashes while a successor starts", async () => {
  await using fixture = createFixture();
  const epochd = await startWithBinaryStore(fixture, OPTIONS);
  const stalls = 'case "$*" in *--restart-epoch?2*) exec sleep 60;; esac';
  await push(epochd, writeEnvoyWrapper(fixture, "stalls", stalls));
  epochd.signal("SIGHUP");
  await epochd.waitForEvent("epoch_spawned", ({ epoch }) => epoch === 2);
  await crashServingEpoch(epochd);
  assert.deepEqual([await getVersion(fixture), await readDesiredVersion(epochd)], ["1.38.3", "1.38.3"]);
});

for (const flags of [[], ["--cold"]]) {
  Deno.test(`with rollback_on: errors, ${["push", ...flags].join(" ")} rolls back a binary whose requests fail`, async () => {
    await using fixture = createFixture();
    const epochd = await startWithBinaryStore(fixture, { ...OPTIONS, extraArguments: ["--rollback-on", "errors"] });
    const broken = fixture.editBootstrap({ upstreamPort: freePorts(1)[0]! }, fixture.directory.at("broken.yaml"));
    const useBroken = `for one; do case "$one" in */bootstrap/*) one=${broken};; esac; set -- "$@" "$one"; shift; done`;
    fixture.startTraffic({ requestsPerSecond: 100, path: "/" });
    const file = writeEnvoyWrapper(fixture, "fails", useBroken);
    const { code, stderr } = await epochd.command("push", file, "--wait=probation", ...flags);
    assert.deepEqual([code, /probation_failed/.test(stderr)], [1, true], stderr);
    await waitForHandoff(epochd, 2);
    assert.deepEqual([await getVersion(fixture), await readDesiredVersion(epochd)], ["1.38.3", "1.38.3"]);
  });
}
