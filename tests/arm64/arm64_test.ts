/**
 * Smoke tests of the arm64 build with an arm64 Envoy, under qemu if necessary: each executable and the main operations.
 *
 * @module
 */
import assert from "node:assert/strict";
import { version } from "../../lib/base/version.ts";
import { manifestName, programFiles } from "../../lib/install/manifest.ts";
import { readBinaryOverride, startWithBinaryStore } from "../integration/push/helpers.ts";
import { createFixture, findEvents, installByRename } from "../integration/fixture.ts";
import { serverInfo } from "../support/envoy/admin.ts";
import { type Epochd, runEpochd } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";
import { within } from "../support/until.ts";
import { arm64SkipReason, type Machine, startArm64Machine } from "./machine.ts";

const skipReason = await arm64SkipReason();
const test = (name: string, fn: (machine: Machine) => Promise<void>) =>
  Deno.test({
    name: `arm64: ${name}${skipReason === undefined ? "" : ` (skipped: ${skipReason})`}`,
    ignore: skipReason !== undefined,
    async fn() {
      await using machine = await startArm64Machine();
      await fn(machine);
    },
  });

/** A start under emulation takes ten seconds even on an idle machine, so the usual timeouts are too short. */
const SLOW = { timeoutMs: 300_000 };
const createSlowFixture = () => createFixture({ startTimeoutMs: SLOW.timeoutMs });
const EMULATION_FLAGS = [
  "--live-timeout",
  "5m",
  "--watchdog",
  "1m",
  "--envoy-arg",
  "--log-level",
  "--envoy-arg",
  "warn",
];

test("each executable starts and produces the expected output", async (machine) => {
  const run = (name: string, ...args: string[]) => runEpochd(args, machine.program(name), SLOW.timeoutMs);
  const { code, stdout, stderr } = await run("epochd", "version", "--json");
  assert.equal(code, 0, stderr);
  assert.deepEqual([JSON.parse(stdout).version, JSON.parse(stdout).processor], [version, "aarch64"]);
  await using directory = tempDir();
  directory.write("ready", "");
  for (const name of ["epochd-probe", "epochd-probe-portable"]) {
    const ready = await run(name, "--ready-marker", directory.at("ready"), "--max-age", "1h");
    assert.deepEqual(ready, { code: 0, stdout: "", stderr: "" });
    const absent = await run(name, "--ready-marker", directory.at("none"));
    assert.deepEqual([absent.code, absent.stdout], [1, `not ready: ${directory.at("none")} does not exist\n`]);
  }
  const installed = await run("epochd", "install", "--to", directory.at("to"));
  assert.equal(installed.code, 0, installed.stderr);
  const there = Array.from(Deno.readDirSync(directory.at("to")), ({ name }) => name).sort();
  assert.deepEqual(there, [...programFiles, manifestName].sort());
});

test("no request fails across SIGHUP, an edit, a push and a killed predecessor", async (machine) => {
  await using here = createSlowFixture();
  const path = here.directory.at("envoy");
  installByRename(machine.envoy, path);
  const epochd = await startWithBinaryStore(here, {
    program: machine.program("epochd"),
    envoyPath: path,
    parentShutdownTimeMs: SLOW.timeoutMs,
    extraArguments: EMULATION_FLAGS,
  });
  const traffic = here.startTraffic({ requestsPerSecond: 20 });
  epochd.signal("SIGHUP");
  await waitForHandoffDone(epochd, 1);
  here.editBootstrap({ generation: "second" });
  await waitForHandoffDone(epochd, 2);

  // This stream keeps the predecessor running until it is killed.
  await using streams = here.startTraffic({ newConnectionClients: 0, keepAliveClients: 0 });
  await streams.hold({ chunks: Infinity }).opened;
  // Append bytes to get a binary with a different digest. The loader ignores data after the ELF image.
  const pushed = here.directory.at("pushed");
  Deno.copyFileSync(machine.envoy, pushed);
  Deno.writeTextFileSync(pushed, "another", { append: true });
  const push = ["push", pushed, "--wait=live", "--api-socket", epochd.apiSocket];
  const { code, stderr } = await runEpochd(push, machine.program("epochd"), SLOW.timeoutMs);
  assert.equal(code, 0, stderr);
  assert.equal(readBinaryOverride(epochd)?.kind, "push");

  // Kill the predecessor. The serving epoch must not notice.
  const { pid } = findEvents(epochd, "epoch_spawned").find(({ epoch }) => epoch === 2)!;
  Deno.kill(Number(pid), "SIGKILL");
  await waitForHandoffDone(epochd, 3);
  const info = await serverInfo(here.admin);
  assert.deepEqual([info.epoch, info.state], [3, "LIVE"]);
  const report = await traffic.stop();
  assert.deepEqual([report.generations, report.streamsBroken], [["first", "second"], 0]);
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd to exit", epochd.exit, SLOW.timeoutMs)).code, 0);
});

async function waitForHandoffDone(epochd: Epochd, number: number): Promise<void> {
  await epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === number, SLOW);
}
