/** The arm64 build with the arm64 Envoy, where need be under qemu: every executable once, and what an operator does in a week. */
import assert from "node:assert/strict";
import { version } from "../../lib/base/version.ts";
import { manifestName, programFiles } from "../../lib/install/manifest.ts";
import { readStoreLink, startWithBinaryStore } from "../integration/push/helpers.ts";
import { assertNoFailures, createFixture, findEvents, installByRename } from "../integration/fixture.ts";
import { serverInfo } from "../support/envoy/admin.ts";
import { type Epochd, runEpochd } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";
import { type Machine, obstacle, startMachine } from "./machine.ts";

const why = await obstacle();
const test = (name: string, fn: (machine: Machine) => Promise<void>) =>
  Deno.test({
    name: `arm64: ${name}${why === undefined ? "" : ` (skipped: ${why})`}`,
    ignore: why !== undefined,
    async fn() {
      await using machine = await startMachine();
      await fn(machine);
    },
  });

/** An emulated start takes ten seconds on an idle machine, and epochd's own bounds are for real ones. */
const SLOW = { timeoutMs: 300_000 };
const stage = () => createFixture({ startTimeoutMs: SLOW.timeoutMs });
const PATIENT = ["--live-timeout", "5m", "--watchdog", "1m", "--envoy-arg", "--log-level", "--envoy-arg", "warn"];

test("each executable starts and says what it is", async (machine) => {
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

test("SIGHUP, edit, push, the death of a predecessor and SIGTERM under traffic + nothing failed", async (machine) => {
  await using here = stage();
  const path = here.directory.at("envoy");
  installByRename(machine.envoy, path);
  const epochd = await startWithBinaryStore(here, {
    program: machine.program("epochd"),
    envoyPath: path,
    extraArguments: PATIENT,
  });
  const traffic = here.startTraffic({ requestsPerSecond: 20 });
  epochd.signal("SIGHUP");
  await done(epochd, 1);
  here.editBootstrap({ generation: "second" });
  await done(epochd, 2);

  // Another executable by its digest: what stands behind the ELF image, no program reads.
  const pushed = here.directory.at("pushed");
  Deno.copyFileSync(machine.envoy, pushed);
  Deno.writeTextFileSync(pushed, "another", { append: true });
  const push = ["push", pushed, "--wait=live", "--api-socket", epochd.apiSocket];
  const { code, stderr } = await runEpochd(push, machine.program("epochd"), SLOW.timeoutMs);
  assert.equal(code, 0, stderr);
  assert.ok(readStoreLink(here, "current"));

  // epochd-stand-in answers in its name from here on, or the serving epoch would abort.
  const { pid } = findEvents(epochd, "epoch_spawned").find(({ epoch }) => epoch === 2)!;
  Deno.kill(Number(pid), "SIGKILL");
  await epochd.waitForEvent("stand_in_began", undefined, SLOW);
  await done(epochd, 3);
  const info = await serverInfo(here.admin);
  assert.deepEqual([info.epoch, info.state], [3, "LIVE"]);
  const report = await traffic.stop();
  assert.deepEqual([report.generations, report.streamsBroken], [["first", "second"], 0]);
  epochd.signal("SIGTERM");
  assert.equal((await within("its end", epochd.exit, SLOW.timeoutMs)).code, 0);
});

test("epochd-launch + Envoy outlives an epochd that is killed, and the next one takes over", async (machine) => {
  await using here = stage();
  const options = {
    program: machine.program("epochd"),
    envoyPath: machine.envoy,
    extraArguments: ["--on-supervisor-death", "serve", ...PATIENT],
  };
  const first = await here.start(options);
  const traffic = here.startTraffic({ requestsPerSecond: 20 });
  first.signal("SIGKILL");
  await within("its end", first.exit);
  const second = await here.start({ ...options, baseId: first.baseId });
  await until("the next epoch serves", async () => (await serverInfo(here.admin)).epoch === 1, SLOW);
  assertNoFailures(await traffic.stop());
  // By itself: the scene would kill a slow one, and its Envoy would go on.
  second.signal("SIGTERM");
  assert.equal((await within("its end", second.exit, SLOW.timeoutMs)).code, 0);
});

async function done(epochd: Epochd, number: number): Promise<void> {
  await epochd.waitForEvent("handoff_done", ({ handoff }) => handoff === number, SLOW);
}
