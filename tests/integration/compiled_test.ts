/**
 * Repeats the most important integration tests with the compiled binary.
 *
 * @module
 */
import assert from "node:assert/strict";
import { compile } from "../../tools/compile.ts";
import { serverInfo } from "../support/envoy/admin.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { runEpochd } from "../support/epochd.ts";
import { environmentOf } from "../support/system/procfs.ts";
import { until, within } from "../support/until.ts";
import {
  assertExitedCleanly,
  assertNoFailures,
  assertStreamCompletes,
  createFixture,
  findEvents,
  installByRename,
  makeAccessLogBootstrapEdit,
  runReadinessProbe,
  waitForHandoff,
} from "./fixture.ts";

const DIST = { program: "dist", drainTimeMs: 1_000, parentShutdownTimeMs: 300_000 } as const;

Deno.test("compiled: handoffs triggered by an edit, SIGHUP, the API and a new binary drop no request", async () => {
  await compile();
  await using fixture = createFixture();
  const envoy = fixture.directory.at("envoy");
  installByRename(envoyPath("1.39.3"), envoy);
  const extraArguments = ["--watch-binary", "--binary-dir", fixture.directory.at("binaries")];
  const epochd = await fixture.start({ ...DIST, envoyPath: envoy, concurrency: 2, extraArguments });
  await until("the probe reports ready", async () => (await runReadinessProbe(epochd, [], "dist")).code === 0);
  const traffic = fixture.startTraffic();
  const changes: readonly (readonly [source: string, change: () => unknown])[] = [
    ["bootstrap", () => fixture.editBootstrap({ generation: "second" })],
    ["signal", () => epochd.signal("SIGHUP")],
    ["api", () => epochd.command("restart", "--wait")],
    ["binary", () => installByRename(envoyPath("1.40.2"), envoy)],
  ];
  for (const [at, [, change]] of changes.entries()) {
    const held = traffic.hold();
    await held.opened;
    const result = change();
    await waitForHandoff(epochd, at + 1);
    await assertStreamCompletes(held);
    await waitForHandoff(epochd, at + 1, "done");
    await result;
  }
  const info = await serverInfo(fixture.admin);
  assert.deepEqual([info.epoch, info.version, info.concurrency], [4, "1.40.2", 2]);
  const [pid = 0] = epochd.envoyPids();
  assert.equal(environmentOf(pid).RESTART_EPOCH, "4");
  const status = await epochd.command("status");
  assert.match(status.stdout, /^envoy: serving, ready, 4 handoffs$/m);
  assert.match((await epochd.command("rollback", "--to", "1", "--dry-run")).stdout, /\n-.*second.*\n\+.*first/);
  const report = await traffic.stop();
  assertNoFailures(report);
  assert.deepEqual(report.generations, ["first", "second"]);
  epochd.signal("SIGTERM");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 0);
  assert.deepEqual(findEvents(epochd, "handoff_began").map(({ source }) => source), changes.map(([source]) => source));
  assertExitedCleanly(epochd, [0, 1, 2, 3]);
  const gone = await runReadinessProbe(epochd, [], "dist");
  assert.equal(gone.code, 1);
});

Deno.test("compiled: Envoy keeps serving through an invalid bootstrap and a SIGSTOP of epochd, and its crash makes epochd exit with 1", async () => {
  await compile();
  await using fixture = createFixture({ bootstrap: { change: makeAccessLogBootstrapEdit("stdout") } });
  const flags = ["--file-flush-interval-msec", "50"].flatMap((item) => ["--envoy-arg", item]);
  const epochd = await fixture.start({ ...DIST, extraArguments: ["--no-watch-config", ...flags] });
  fixture.editBootstrap({ change: (bootstrap) => bootstrap.no_such_field = 1 });
  const { code, stderr } = await epochd.command("restart", "--wait");
  assert.equal(code, 1);
  assert.match(stderr, /^refused \(bootstrap_invalid\): .*no_such_field/);
  epochd.signal("SIGSTOP");
  try {
    const traffic = fixture.startTraffic({ path: "/direct/while-stopped" });
    await until("100 requests are sent", () => traffic.snapshot().requests > 100);
    await until("the request appears in the access log", () => epochd.stdout().includes("/direct/while-stopped"));
    assertNoFailures(await traffic.stop());
  } finally {
    epochd.signal("SIGCONT");
  }
  const [pid = 0] = epochd.envoyPids();
  Deno.kill(pid, "SIGKILL");
  assert.equal((await within("epochd's exit", epochd.exit)).code, 1);
  assert.deepEqual(epochd.envoyPids(), []);
  assert.throws(() => Deno.statSync(epochd.readyMarker), Deno.errors.NotFound);
});

Deno.test("compiled: SIGUSR1 reopens Envoy's logs and does not start Deno's inspector", async () => {
  await compile();
  await using fixture = createFixture();
  const epochd = await fixture.start(DIST);
  await epochd.waitForEvent("api_listening");
  // `deno run` (2.9.2) only starts to handle SIGUSR1 about half a second after startup, so send it again after a
  // second.
  for (let times = 1; times <= 2; times++) {
    epochd.signal("SIGUSR1");
    await until("the signal is forwarded to Envoy", () => findEvents(epochd, "logs_reopened").length === times);
    await until(
      "a second has passed since epochd started",
      () => Date.now() - epochd.log.events[0]!.receivedAtMs > 1_000,
    );
  }
  assert.equal((await epochd.command("status")).code, 0);
  // epochd holds the socket of the admin address and a copy of the listener's.
  const others = listTcpListenPorts(epochd.pid).filter((port) => port !== fixture.listener.port);
  assert.deepEqual([...new Set(others)].map((port) => ({ port })), [fixture.admin]);
});

Deno.test("compiled: an invalid flag exits with 2 and reports the flag, its value and what was expected", async () => {
  await compile();
  await using fixture = createFixture();
  const flags = [
    "--envoy-path",
    envoyPath(),
    "--envoy-config",
    fixture.bootstrapPath,
    "--base-id",
    String(freeBaseId()),
  ];
  const { code, stderr } = await runEpochd(["run", ...flags, "--drain-time", "500ms", "--envoy-arg=--foo=bar"], "dist");
  assert.equal(code, 2);
  assert.match(stderr, /^error: --drain-time 500ms: expected at least 1s/m);
  const unknown = await runEpochd(["run", ...flags, "--drain-tme", "5s"], "dist");
  assert.equal(unknown.code, 2);
  assert.match(unknown.stderr, /Did you mean --drain-time\?/);
});

/** Returns the ports of a process's TCP listen sockets. */
function listTcpListenPorts(pid: number): number[] {
  const tables = ["tcp", "tcp6"].map((name) => Deno.readTextFileSync(`/proc/net/${name}`)).join("");
  // Column 2 is the local address, column 4 the socket state (0A means LISTEN) and column 10 the inode.
  const rows = tables.split("\n").map((row) => row.trim().split(/\s+/)).filter((fields) => fields[3] === "0A");
  const open = [...Deno.readDirSync(`/proc/${pid}/fd`)].map(({ name }) => readLink(`/proc/${pid}/fd/${name}`));
  return rows.filter((fields) => open.includes(`socket:[${fields[9]}]`))
    .map((fields) => parseInt(fields[1]!.split(":")[1]!, 16));
}

function readLink(path: string): string | undefined {
  try {
    return Deno.readLinkSync(path);
  } catch {
    return undefined;
  }
}
