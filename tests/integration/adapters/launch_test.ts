/**
 * Tests how epochd-launch starts, records and watches processes. Uses real processes but no Envoy.
 *
 * @module
 */

import assert from "node:assert/strict";
import { LaunchedProcess, Launcher } from "../../../lib/adapters/processes/launched_process.ts";
import { isAlive, LaunchRecords, signalProcess } from "../../../lib/adapters/processes/launch_records.ts";
import { EnvoyProcesses } from "../../../lib/adapters/processes/child_process.ts";
import { explainWhyEnvoyCannotOutliveEpochd } from "../../../lib/native/launch/launcher.ts";
import { ensureLauncherBuilt } from "../../../tools/native/launcher.ts";
import { NO_RELAYS } from "../../support/envoy/no_relays.ts";
import { environmentOf, processesWithArgument, readProcessInfo } from "../../support/system/procfs.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { until, within } from "../../support/until.ts";

const launcher = await ensureLauncherBuilt();

function openLaunchedProcessRecords(
  dir: TempDir,
  more: { place?: string; initializing?: boolean } = {},
): LaunchRecords {
  const { place = "boot/1", initializing = false } = more;
  return new LaunchRecords({
    stateDir: dir.path,
    pidScope: place,
    isInitializing: () => Promise.resolve(initializing),
  });
}

function launchCommand(dir: TempDir, ...command: [string, ...string[]]) {
  const [path, ...args] = command;
  return new Launcher(launcher, openLaunchedProcessRecords(dir)).start(path, args, { WORD: "said" }, 4);
}

/**
 * Waits until the epochd-launch watcher holds a pidfd for `pid`. If the process exits earlier, its exit code is lost.
 */
async function waitUntilExitWatcherHoldsPidfd(pid: number): Promise<void> {
  const hasPidfd = (watcher: number) =>
    [...Deno.readDirSync(`/proc/${watcher}/fd`)]
      .some(({ name }) => Deno.readLinkSync(`/proc/${watcher}/fd/${name}`).includes("pidfd"));
  await until("the watcher is waiting on the pidfd", () =>
    processesWithArgument("watch", String(pid))
      .some((watcher) => hasPidfd(watcher) && readProcessInfo(watcher)?.state === "S"));
}

Deno.test("a launched process is detached from the supervisor, gets its environment and is recorded", async () => {
  await using dir = tempDir();
  const child = launchCommand(dir, "/bin/sleep", "30");
  const facts = readProcessInfo(child.pid);
  assert.equal(facts?.name, "sleep");
  assert.notEqual(facts?.parentPid, Deno.pid);
  assert.equal(environmentOf(child.pid).WORD, "said");
  const record = openLaunchedProcessRecords(dir).readOne(4)!;
  assert.deepEqual([record.pid, record.epoch, record.pidScope, record.supervisor.pid], [
    child.pid,
    4,
    "boot/1",
    Deno.pid,
  ]);
  assert.ok(isAlive(record) && isAlive(record.supervisor));
  await waitUntilExitWatcherHoldsPidfd(child.pid);
  assert.ok(child.signal("SIGTERM"));
  assert.deepEqual(await within("the process's exit", child.exit), { code: 143, signal: "SIGTERM" });
  assert.equal(child.signal("SIGTERM"), false);
});

for (const code of [0, 7]) {
  Deno.test(`exit code ${code} of a launched process is reported`, async () => {
    await using dir = tempDir();
    const child = launchCommand(
      dir,
      "/bin/sh",
      "-c",
      `until [ -e ${dir.at("go")} ]; do sleep 0.05; done; exit ${code}`,
    );
    await waitUntilExitWatcherHoldsPidfd(child.pid);
    dir.write("go", "");
    assert.deepEqual(await within("the process's exit", child.exit), { code });
  });
}

Deno.test("the exit of a launched process is reported even if it exits immediately", async () => {
  await using dir = tempDir();
  const { code } = await within("the process's exit", launchCommand(dir, "/bin/true").exit);
  assert.ok(code === 0 || code === "unknown", String(code));
});

Deno.test("a launched process whose pid was reused is reported as exited and is never signalled", async () => {
  await using dir = tempDir();
  const other = launchCommand(dir, "/bin/sleep", "30");
  const { startTicks } = openLaunchedProcessRecords(dir).readOne(4)!;
  const gone = { pid: other.pid, startTicks: startTicks - 1 };
  assert.equal(isAlive(gone), false);
  assert.equal(signalProcess(gone, "SIGKILL"), false);
  assert.deepEqual(
    await within("the original process to be reported as exited", new LaunchedProcess(gone, launcher).exit),
    { code: "unknown" },
  );
  assert.ok(other.signal("SIGKILL"));
  await within("the other process's exit", other.exit);
});

Deno.test("without the launcher binary, an exit is detected but its code is unknown", async () => {
  await using dir = tempDir();
  const child = launchCommand(dir, "/bin/sleep", "1");
  const record = openLaunchedProcessRecords(dir).readOne(4)!;
  assert.deepEqual(
    await within("the exit to be detected by polling", new LaunchedProcess(record, dir.at("none")).exit),
    { code: "unknown" },
  );
  await within("the process's exit", child.exit);
});

Deno.test("launching a non-executable file fails with the same refusal as a direct spawn and leaves no record", async () => {
  await using dir = tempDir();
  const trySpawn = (path: string, launch: Launcher | undefined) => {
    const spawned = new EnvoyProcesses({
      getFlags: () => ({ baseId: 7, concurrency: 1, drainTimeMs: 1000, parentShutdownTimeMs: 2000, userArgs: [] }),
      hasDigest: () => true,
      relays: NO_RELAYS,
      starter: launch,
    }).spawn({
      epoch: 1,
      plan: {
        key: "k",
        bootstrapDigest: "b",
        binaryDigest: "d",
        bootstrapPath: "/state/b.yaml",
        binaryPath: path,
        admin: { kind: "tcp", host: "127.0.0.1", port: 1 },
      },
    });
    return spawned.kind === "failed" ? spawned.refusal : spawned.process;
  };
  const plain = dir.write("plain", "#!/bin/sh\n");
  const interpreter = dir.write("interpreter", "#!/none\n");
  Deno.chmodSync(interpreter, 0o755);
  for (const path of [dir.at("none"), plain, interpreter, dir.path, `${plain}/below`]) {
    assert.deepEqual(
      trySpawn(path, new Launcher(launcher, openLaunchedProcessRecords(dir))),
      trySpawn(path, undefined),
      path,
    );
  }
  assert.deepEqual(openLaunchedProcessRecords(dir).readAll(), []);
});

Deno.test("nothing is launched if the launch record cannot be written", async () => {
  await using dir = tempDir();
  const nowhere = new LaunchRecords({
    stateDir: dir.at("none"),
    pidScope: "b/1",
    isInitializing: () => Promise.resolve(false),
  });
  const touched = dir.at("touched");
  assert.throws(
    () => new Launcher(launcher, nowhere).start("/bin/touch", [touched], {}, 0),
    /launched-0 cannot be written/,
  );
  assert.throws(() => Deno.statSync(touched), Deno.errors.NotFound);
});

Deno.test("the latest launch counts as unfinished until it has worker threads and the INITIALIZING flag is clear", async () => {
  await using dir = tempDir();
  const launch = new Launcher(launcher, openLaunchedProcessRecords(dir));
  const old = launch.start("/bin/sleep", ["30"], {}, 0);
  // The script renames its only thread to look like an Envoy worker.
  const work = `until [ -e ${
    dir.at("go")
  } ]; do sleep 0.05; done; printf wrk:worker_0 > /proc/$$/comm; while sleep 0.05; do :; done`;
  const young = launch.start("/bin/sh", ["-c", work], {}, 1);
  const findUnfinishedEpoch = async (initializing: boolean) =>
    (await openLaunchedProcessRecords(dir, { initializing }).findOrphanedAndStartingEnvoys([{ number: 1 }, {
      number: 0,
    }])).unfinished?.epoch;
  // Epoch 1 still counts as starting although INITIALIZING is clear, because Envoy binds its sockets before it sets
  // that flag.
  assert.equal(await findUnfinishedEpoch(false), 1);
  dir.write("go", "");
  await until("the process has a worker thread", () => readProcessInfo(young.pid)?.name === "wrk:worker_0");
  assert.equal(await findUnfinishedEpoch(true), 1);
  assert.equal(await findUnfinishedEpoch(false), undefined);
  // Epoch 0 was LIVE when epoch 1 was launched, so a set INITIALIZING flag must be a leftover of the dead epoch 1.
  young.signal("SIGKILL");
  await within("the exit of epoch 1", young.exit);
  assert.equal(await findUnfinishedEpoch(true), undefined);
  // The launched processes are not orphans, because their supervisor (this test process) is still running.
  assert.deepEqual((await openLaunchedProcessRecords(dir).findOrphanedAndStartingEnvoys([{ number: 0 }])).orphans, []);
  await openLaunchedProcessRecords(dir).killStartingOrphan(old.pid);
  assert.ok(readProcessInfo(old.pid) !== undefined);
  assert.equal(
    (await openLaunchedProcessRecords(dir, { place: "boot/2" }).findOrphanedAndStartingEnvoys([{ number: 0 }]))
      .unfinished,
    undefined,
  );
  old.signal("SIGKILL");
  await within("the exit of epoch 0", old.exit);
});

Deno.test("corrupt launch records are ignored", async () => {
  await using dir = tempDir();
  for (const text of ["", "what\n", "1 2 3\n", `${Deno.pid} 0 1 1 1 0 boot/1`, "-1 5 5 5 5 0 boot/1\n"]) {
    dir.write("launched-0", text);
    assert.deepEqual(openLaunchedProcessRecords(dir).readAll(), [], text);
  }
});

Deno.test("the watcher exits when its supervisor closes its stdin", async () => {
  await using dir = tempDir();
  const child = launchCommand(dir, "/bin/sleep", "30");
  const { startTicks } = openLaunchedProcessRecords(dir).readOne(4)!;
  const watcher = new Deno.Command(launcher, {
    args: ["watch", String(child.pid), String(startTicks)],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  await watcher.stdin.close();
  const { code, stdout } = await within("the watcher's exit", watcher.output());
  assert.deepEqual([code, stdout.length], [0, 0]);
  child.signal("SIGKILL");
  await within("the process's exit", child.exit);
});

Deno.test("epochd-launch exits with 200 on invalid arguments", async () => {
  for (
    const args of [[], ["start"], ["watch", "1"], ["watch", "x", "1"], ["watch", "0", "1"], [
      "start",
      "a",
      "b",
      "c",
      "d",
    ]]
  ) {
    const { code, stderr } = await new Deno.Command(launcher, { args, stdin: "null" }).output();
    assert.equal(code, 200, args.join(" "));
    assert.match(new TextDecoder().decode(stderr), /^epochd-launch: internal helper of epochd/);
  }
});

Deno.test("--on-supervisor-death serve is refused in a container and without the launcher binary", () => {
  const plain = { pid: 7, parentPid: 1, inPod: false, initName: "systemd", launcher };
  assert.equal(explainWhyEnvoyCannotOutliveEpochd(plain), undefined);
  assert.match(
    explainWhyEnvoyCannotOutliveEpochd({ ...plain, pid: 1 })!,
    /^--on-supervisor-death serve: epochd is PID 1, /,
  );
  assert.match(explainWhyEnvoyCannotOutliveEpochd({ ...plain, inPod: true })!, /Kubernetes pod/);
  assert.match(explainWhyEnvoyCannotOutliveEpochd({ ...plain, initName: "tini" })!, /PID 1 is tini/);
  assert.equal(explainWhyEnvoyCannotOutliveEpochd({ ...plain, parentPid: 6, initName: "tini" }), undefined);
  assert.match(
    explainWhyEnvoyCannotOutliveEpochd({ ...plain, launcher: "/none" })!,
    /\/none is not an executable file/,
  );
  assert.match(explainWhyEnvoyCannotOutliveEpochd({ ...plain, launcher: "/etc/passwd" })!, /not an executable file/);
});
