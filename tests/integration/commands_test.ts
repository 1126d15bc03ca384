/**
 * Tests `epochd status`, `epochd restart` and `epochd terminate` against a running supervisor.
 *
 * @module
 */
import assert from "node:assert/strict";
import { envoyPath } from "../support/envoy/envoys.ts";
import { ENVOY_INFO_LOG, runEpochd, startEpochd } from "../support/epochd.ts";
import { unbindableListenerOptions } from "../support/envoy/unbindable.ts";
import { freePort } from "../support/ports.ts";
import { environmentOf } from "../support/system/procfs.ts";
import { holdStream } from "../support/traffic/held_stream.ts";
import { until } from "../support/until.ts";
import { assertStreamCompletes, createFixture, findEnvoyLogLines, findEvents, waitForHandoff } from "./fixture.ts";

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };
/** Keeps a predecessor with a stream draining for the whole test, however long the CLI commands take to start. */
const LONG_DRAIN = { parentShutdownTimeMs: 600_000 };

Deno.test("status lists the serving and the draining epoch, as text and as JSON", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DRAIN);
  const stream = holdStream({ target: fixture.listener });
  await stream.opened;
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  const { code, stdout, stderr } = await until("the draining epoch has been polled", async () => {
    const result = await epochd.command("status");
    return result.stdout.includes("has not reported") ? undefined : result;
  });
  assert.match(stdout, /^ {2}epoch 0 +\S.* +1 +\d+ MiB +in \d+m\d+s +1 connection in use$/m);
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, new RegExp(`^epochd \\S+, pid ${epochd.pid}, up `));
  assert.match(stdout, /^envoy: serving \(predecessor_drains\), ready, 1 handoff$/m);
  const pids = findEvents(epochd, "epoch_spawned").map(({ pid }) => pid);
  assert.match(stdout, new RegExp(`^  1 +newest +${pids[1]} +1\\.40\\.2 `, "m"));
  assert.match(stdout, new RegExp(`^  0 +predecessor +${pids[0]} +1\\.40\\.2 `, "m"));
  assert.match(stdout, /watching the bootstrap by events: [0-9a-f]{12}/);
  // deno-lint-ignore no-explicit-any
  const { services, pid, stopping } = await epochd.status() as any;
  assert.deepEqual([pid, stopping], [epochd.pid, false]);
  const { phase, ready, handoffs, epochs } = services.envoy;
  assert.deepEqual({ phase, ready, handoffs }, { phase: "serving", ready: true, handoffs: 1 });
  // deno-lint-ignore no-explicit-any
  const reported = epochs.map(({ epoch, role, pid, version }: any) => ({ epoch, role, pid, version }));
  assert.deepEqual(reported, [
    { epoch: 1, role: "newest", pid: pids[1], version: "1.40.2" },
    { epoch: 0, role: "predecessor", pid: pids[0], version: "1.40.2" },
  ]);
  const [draining] = services.envoy.draining;
  assert.deepEqual([draining.epoch, draining.pid, Math.round((draining.drainingForMs + draining.endsInMs) / 1000)], [
    0,
    pids[0],
    600,
  ]);
  stream.abandon();
});

Deno.test("restart --wait=drained prints each phase in order and returns when the old epoch has exited", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DRAIN);
  const { code, stdout, stderr } = await epochd.command("restart", "--wait=drained");
  assert.deepEqual([code, stderr], [0, ""]);
  const expected = [
    /hot restart requested \(API request\)/,
    /handoff 1 started: epoch 0 to 1/,
    /preflight passed/,
    /epoch 1 started with pid \d+/,
    /epoch 1 is LIVE/,
    /epoch 1 is serving after .*, epoch 0 is draining/,
    /draining epoch 0 has no connections left/,
    /handoff 1 completed: epoch 0 exited/,
    /^done: epoch 1 is serving, epoch 0 has exited$/,
  ];
  const lines = stdout.trimEnd().split("\n");
  const steps = lines.filter((line) => !/epoch 1 is (PRE_)?INITIALIZING/.test(line));
  assert.equal(steps.length, expected.length, stdout);
  steps.forEach((line, at) => assert.match(line, expected[at]!));
  // Piped output must contain no terminal control characters.
  assert.ok(!stdout.includes("\r") && !stdout.includes("\u001b"), stdout);
  assert.equal(epochd.envoyPids().length, 1);
});

Deno.test("restart --wait returns while the old epoch drains, and terminate ends the epoch that it names", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...LONG_DRAIN, extraArguments: ENVOY_INFO_LOG });
  const streams = [];
  for (const from of [0, 1]) {
    streams.push(holdStream({ target: fixture.listener }));
    await streams[from]!.opened;
    const { code, stdout, stderr } = await epochd.command("restart", "--wait");
    assert.equal(code, 0, stderr);
    assert.match(stdout, new RegExp(`^done: epoch ${from + 1} is LIVE after .*, epoch ${from} is draining$`, "m"));
    await until(
      "only the new epoch accepts",
      () => findEnvoyLogLines(epochd, from).some((line) => /closing and draining/.test(line)),
    );
  }
  const serving = await epochd.command("terminate", "2");
  assert.deepEqual([serving.code, serving.stderr], [
    1,
    "error: refused (not_terminated): epoch 2 is not draining: expected one of 1, 0\n",
  ]);
  const { code, stdout } = await epochd.command("terminate", "1");
  assert.deepEqual([code, stdout], [0, "service envoy: terminating epoch 1\n"]);
  await waitForHandoff(epochd, 2, "done");
  assert.deepEqual(findEvents(epochd, "drain_cut").map(({ epoch, why }) => [epoch, why]), [[1, "request"]]);
  assert.equal((await streams[1]!.outcome).kind, "broken");
  await assertStreamCompletes(streams[0]!);
});

Deno.test("restart --wait exits with 1 and the reason when preflight fails, and the next valid restart succeeds", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  fixture.editBootstrap({ change: (bootstrap) => bootstrap.no_such_field = 1 });
  const { code, stdout, stderr } = await epochd.command("restart", "--wait");
  assert.equal(code, 1);
  assert.match(stderr, /^refused \(bootstrap_invalid\): .*no_such_field.*\n$/);
  assert.match(stdout, /handoff 1 started/);
  const json = await epochd.command("restart", "--wait", "--json");
  assert.equal(json.code, 1);
  const { outcome, refusal, detail } = JSON.parse(json.stdout);
  assert.deepEqual({ outcome, refusal }, { outcome: "refused", refusal: "bootstrap_invalid" });
  assert.match(detail, /no_such_field/);
  assert.match((await epochd.command("status")).stdout, /refused .* ago: bootstrap_invalid .*no_such_field/);
  assert.deepEqual(findEvents(epochd, "epoch_spawned").map(({ epoch }) => epoch), [0]);
  fixture.editBootstrap({ generation: "second" });
  assert.equal((await epochd.command("restart", "--wait=live")).code, 0);
});

Deno.test("restart --wait, status and history point to the log of an Envoy that exits before LIVE", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  const change = unbindableListenerOptions();
  fixture.editBootstrap(change);
  const { code, stderr } = await epochd.command("restart", "--wait=live");
  assert.equal(code, 1);
  const envoyError = `cannot bind '192.0.2.1:${change.extraListenPorts![0]}': Cannot assign requested address`;
  const reason = "epoch 1 exited before LIVE: exit code 1: see Envoy's log";
  assert.equal(stderr, `refused (child_died): ${reason}\n`);
  await until("the error appears in Envoy's log", () => epochd.log.envoyLines.includes(envoyError));
  for (const command of ["status", "history"]) {
    const { stdout } = await epochd.command(command);
    assert.ok(stdout.includes(reason), `${command}: ${stdout}`);
  }
});

Deno.test("a first start that fails on a listener's address names the process that holds it", async () => {
  await using fixture = createFixture();
  using holder = Deno.listen({ hostname: "127.0.0.1", port: freePort() });
  fixture.editBootstrap({ extraListenPorts: [holder.addr.port] });
  const { bootstrapPath, directory } = fixture;
  await using epochd = startEpochd({ envoyPath: envoyPath(), bootstrapPath, directory });
  assert.equal((await epochd.exit).code, 3);
  assert.match(
    String(findEvents(epochd, "ended")[0]?.reason),
    new RegExp(`^address_in_use: bind tcp 127.0.0.1:${holder.addr.port} for .*: in use by process ${Deno.pid}\\b`),
  );
});

Deno.test("epochd loads no code into Envoy", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  const { pid } = await epochd.waitForEvent("epoch_live");
  assert.deepEqual(Object.keys(environmentOf(Number(pid))).filter((name) => /^LD_(PRELOAD|AUDIT)$/.test(name)), []);
  assert.doesNotMatch(Deno.readTextFileSync(`/proc/${pid}/maps`), /libepochd/);
});

Deno.test("the API socket, the state directory and the snapshots are accessible only to their owner", async () => {
  await using fixture = createFixture();
  const run = fixture.directory.at("run");
  const epochd = await fixture.start({
    environment: {},
    extraArguments: ["--api-socket", `${run}/made/api.sock`, "--state-dir", `${run}/made-too/state`],
  });
  await epochd.waitForEvent("api_listening");
  const readMode = (path: string) => ((Deno.statSync(path).mode ?? 0) & 0o777).toString(8);
  assert.equal(readMode(`${run}/made`), "700");
  assert.equal(readMode(`${run}/made/api.sock`), "600");
  assert.equal(readMode(`${run}/made-too/state`), "700");
  const result = await runEpochd(["status", "--json", "--api-socket", `${run}/made/api.sock`]);
  assert.equal(result.code, 0, result.stderr);
  for (const { name } of Deno.readDirSync(`${run}/made-too/state/bootstrap`)) {
    assert.equal(readMode(`${run}/made-too/state/bootstrap/${name}`), "600");
  }
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  const sockets = [...Deno.readDirSync(`${run}/made`)].filter((entry) => !entry.isSymlink);
  assert.deepEqual(sockets, []);
});

Deno.test("commands exit with 1 and an error if the supervisor or the service does not exist", async () => {
  await using fixture = createFixture();
  const socket = fixture.directory.at("none.sock");
  for (const command of [["status"], ["restart", "--wait"]]) {
    const { code, stderr } = await runEpochd([...command, "--api-socket", socket]);
    assert.equal(code, 1);
    assert.match(stderr, new RegExp(`^error: .*${socket}.*epochd run.*--api-socket`));
  }
  const epochd = await fixture.start();
  await epochd.waitForEvent("api_listening");
  const unknown = await epochd.command("restart", "--service", "nginx");
  assert.equal(unknown.code, 1);
  assert.match(unknown.stderr, /no service nginx, expected one of: envoy/);
});

Deno.test("restart --wait=drained still succeeds if the supervisor is stopped while the old epoch drains", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...LONG_DRAIN, drainTimeMs: 1_000 });
  await holdStream({ target: fixture.listener }).opened;
  const waiting = epochd.command("restart", "--wait=drained");
  await waitForHandoff(epochd, 1);
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  const { code, stdout, stderr } = await waiting;
  // The predecessor exited normally before the supervisor did, so the requested handoff is complete.
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, /^done: epoch 1 is serving, epoch 0 has exited$/m);
  await until("no Envoy is left", () => epochd.envoyPids().length === 0);
});
