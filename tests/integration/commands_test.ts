/**
 * Tests `epochd status` and `epochd restart` against a running supervisor.
 *
 * @module
 */
import assert from "node:assert/strict";
import { ensureStandInExecutableBuilt } from "../../tools/native/stand_in.ts";
import { runEpochd } from "../support/epochd.ts";
import { unbindableListenerOptions } from "../support/envoy/unbindable.ts";
import { until } from "../support/until.ts";
import { createFixture, findEvents, waitForHandoff } from "./fixture.ts";

await ensureStandInExecutableBuilt();

const SHORT_DRAIN = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };
/** Keeps the predecessor draining for the whole test, however long the CLI commands take to start. */
const LONG_DRAIN = { parentShutdownTimeMs: 50_000 };

Deno.test("status lists the serving and the draining epoch, as text and as JSON", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DRAIN);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  const { code, stdout, stderr } = await epochd.command("status");
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, new RegExp(`^epochd \\S+, pid ${epochd.pid}, up `));
  assert.match(stdout, /^envoy: serving \(predecessor_drains\), ready, 1 handoff$/m);
  const pids = findEvents(epochd, "epoch_spawned").map(({ pid }) => pid);
  assert.match(stdout, new RegExp(`^  1 +newest +${pids[1]} +1\\.40\\.0 `, "m"));
  assert.match(stdout, new RegExp(`^  0 +predecessor +${pids[0]} +1\\.40\\.0 `, "m"));
  assert.match(stdout, /watching the bootstrap by events: [0-9a-f]{12}/);
  // deno-lint-ignore no-explicit-any
  const { services, pid, stopping } = await epochd.status() as any;
  assert.deepEqual([pid, stopping], [epochd.pid, false]);
  const { phase, ready, handoffs, epochs } = services.envoy;
  assert.deepEqual({ phase, ready, handoffs }, { phase: "serving", ready: true, handoffs: 1 });
  // deno-lint-ignore no-explicit-any
  const reported = epochs.map(({ epoch, role, pid, version }: any) => ({ epoch, role, pid, version }));
  assert.deepEqual(reported, [
    { epoch: 1, role: "newest", pid: pids[1], version: "1.40.0" },
    { epoch: 0, role: "predecessor", pid: pids[0], version: "1.40.0" },
  ]);
});

Deno.test("restart --wait prints each phase in order and returns when the old epoch has exited", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(SHORT_DRAIN);
  const { code, stdout, stderr } = await epochd.command("restart", "--wait");
  assert.deepEqual([code, stderr], [0, ""]);
  const expected = [
    /hot restart requested \(API request\)/,
    /handoff 1 started: epoch 0 to 1/,
    /preflight passed/,
    /epoch 1 started with pid \d+/,
    /epoch 1 is LIVE/,
    /epoch 1 is serving after .*, epoch 0 is draining/,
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

Deno.test("restart --wait=live returns while the old epoch drains, and later restarts are queued", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start(LONG_DRAIN);
  const live = await epochd.command("restart", "--wait=live");
  assert.equal(live.code, 0, live.stderr);
  assert.match(live.stdout, /^done: epoch 1 is LIVE after .*, epoch 0 is draining$/m);
  assert.deepEqual(findEvents(epochd, "handoff_done"), []);
  // This restart is queued, because the first handoff's predecessor is still draining.
  const second = epochd.command("restart", "--wait", "live", "--json");
  await epochd.waitForEvent("trigger_deferred");
  const result = await epochd.command("restart");
  assert.equal(result.code, 0);
  assert.match(result.stdout, /^queued: service envoy, request \S+: epoch 0 is draining, starts in about \S+ m?s\n$/);
  assert.equal((await epochd.command("drain", "--finish")).code, 0);
  const { service, outcome, from, to } = JSON.parse((await second).stdout);
  assert.deepEqual({ service, outcome, from, to }, { service: "envoy", outcome: "live", from: 1, to: 2 });
  assert.deepEqual(findEvents(epochd, "handoff_began").map((event) => event.handoff), [1, 2]);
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

Deno.test("the last error of an Envoy that exits before LIVE appears in restart --wait, status, history and the log", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start({ ...SHORT_DRAIN, extraArguments: ["--no-watch-config"] });
  const change = unbindableListenerOptions();
  fixture.editBootstrap(change);
  const { code, stderr } = await epochd.command("restart", "--wait=live");
  assert.equal(code, 1);
  const envoyError = `cannot bind '192.0.2.1:${change.extraListenPorts![0]}': Cannot assign requested address`;
  const location = "(see line N, static_resources.listeners[1].address.socket_address.address)";
  assert.equal(
    stderr.replace(/line \d+/, "line N"),
    `refused (child_died): epoch 1 exited before LIVE: exit code 1: ${envoyError} ${location}\n`,
  );
  await until("the error also appears in Envoy's log", () => epochd.log.envoyLines.includes(envoyError));
  for (const command of ["status", "history"]) {
    const { stdout } = await epochd.command(command);
    assert.ok(stdout.includes(envoyError), `${command}: ${stdout}`);
  }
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

Deno.test("restart --wait still succeeds if the supervisor is stopped while the old epoch drains", async () => {
  await using fixture = createFixture();
  const epochd = await fixture.start();
  const waiting = epochd.command("restart", "--wait");
  await waitForHandoff(epochd, 1);
  epochd.signal("SIGTERM");
  assert.equal((await epochd.exit).code, 0);
  const { code, stdout, stderr } = await waiting;
  // The predecessor exited normally before the supervisor did, so the requested handoff is complete.
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, /^done: epoch 1 is serving, epoch 0 has exited$/m);
  await until("no Envoy is left", () => epochd.envoyPids().length === 0);
});
