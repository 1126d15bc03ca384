import assert from "node:assert/strict";
import { restartCommand, type RestartOptions } from "../../../lib/cli/commands/restart_command.ts";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { FakeControl, makeHandoffFacts, servingStatus } from "../api/support/fake_control.ts";
import { startTestApi, type TestApiServer } from "../api/support/test_server.ts";
import { within } from "../../support/until.ts";
import { FakeTerminal } from "./fake_terminal.ts";

/** Starts an API server whose fake supervisor emits the given facts for every restart request. */
async function startScriptedApi(facts: (request: string) => readonly Fact[]): Promise<TestApiServer> {
  const control = new FakeControl();
  control.onTrigger = ({ request }) => {
    for (const fact of facts(request)) control.emit(fact);
  };
  return await startTestApi({}, control);
}

const completeHandoffFacts = (request: string) => {
  const { accepted, began, passed, spawned, live, done } = makeHandoffFacts(request);
  return [accepted, began, passed, spawned, live, done];
};

async function runRestart(api: TestApiServer, options: Partial<RestartOptions> = {}, terminal = new FakeTerminal()) {
  const allOptions = { socket: api.path, force: false, cold: false, dryRun: false, json: false, ...options };
  const code = await within("the restart command to finish", restartCommand(allOptions, terminal));
  return { code, terminal };
}

Deno.test("restart without --wait prints the request id and returns", async () => {
  await using api = await startScriptedApi(completeHandoffFacts);
  const { code, terminal } = await runRestart(api);
  assert.deepEqual([code, terminal.stderr], [0, ""]);
  assert.equal(terminal.stdout, "accepted: service edge, request r1\n");
  const json = await runRestart(api, { json: true, force: true });
  assert.deepEqual(JSON.parse(json.terminal.stdout), { service: "edge", request: "r2", outcome: "accepted" });
  assert.equal(api.control.triggers[1]?.force, true);
});

Deno.test("a queued restart prints what it waits for and the estimated delay", async () => {
  await using api = await startScriptedApi((request) => [makeHandoffFacts(request).accepted]);
  const waiting = { sources: ["api"], forMs: 0, reason: "predecessor_drains", startsInMs: 9_600, epoch: 3 } as const;
  api.control.services = { edge: { ...servingStatus, waiting } };
  const { code, terminal } = await runRestart(api);
  assert.deepEqual([code, terminal.stdout], [
    0,
    "queued: service edge, request r1: no more epochs can drain while epoch 3 is draining, starts in about 9.6 s\n",
  ]);
  assert.deepEqual(JSON.parse((await runRestart(api, { json: true })).terminal.stdout).waiting, waiting);
});

Deno.test("restart --wait=drained prints one line per step and returns when the predecessor has exited", async () => {
  await using api = await startScriptedApi(completeHandoffFacts);
  const { code, terminal } = await runRestart(api, { wait: "drained" });
  assert.deepEqual([code, terminal.stderr], [0, ""]);
  const lines = terminal.stdout.trimEnd().split("\n").map((line) => line.replace(/^ *\d+ m?s {2}/, ""));
  assert.deepEqual(lines, [
    "hot restart requested (API request)",
    "handoff 1 started: epoch 0 to 1 (API request)",
    "preflight passed in 80 ms: bootstrap bbbbbbbbbbbb, binary cccccccccccc",
    "epoch 1 started with pid 42",
    "handoff 1: epoch 1 is serving after 300 ms, epoch 0 is draining",
    "handoff 1 completed: epoch 0 exited after draining for 900 ms",
    "done: epoch 1 is serving, epoch 0 has exited",
  ]);
});

Deno.test("restart --wait=live returns when the new epoch is LIVE", async () => {
  await using api = await startScriptedApi((request) => completeHandoffFacts(request).slice(0, 5));
  const { code, terminal } = await runRestart(api, { wait: "live" });
  assert.equal(code, 0);
  assert.match(terminal.stdout, /\ndone: epoch 1 is LIVE after 300 ms, epoch 0 is draining\n$/);
});

Deno.test("restart --wait=probation exits 0 only if the probation has passed", async () => {
  for (const [outcome, expected] of [["passed", 0], ["failed", 1], ["unknown", 1]] as const) {
    await using api = await startScriptedApi((request) => {
      const { accepted, began } = makeHandoffFacts(request);
      const handoffFields = { handoff: 1, requests: [request] };
      return [
        accepted,
        began,
        { kind: "handoff_live", ...handoffFields, from: 0, to: 1, tookMs: 300, probationMs: 1_000 },
        { kind: "probation_ended", ...handoffFields, epoch: 1, outcome, why: "3 of 900" },
      ];
    });
    for (const json of [false, true]) {
      const { code, terminal } = await runRestart(api, { wait: "probation", json });
      assert.equal(code, expected, `${outcome}, json: ${json}`);
      assert.match(terminal.stdout + terminal.stderr, /3 of 900/);
    }
  }
});

Deno.test("restart --cold first prints how many connections it will close, and --dry-run stops there", async () => {
  await using api = await startScriptedApi((request) => {
    const { accepted, began } = makeHandoffFacts(request);
    const handoffFields = { handoff: 1, from: 0, to: 0, requests: [request] };
    return [accepted, began, { kind: "handoff_live", ...handoffFields, tookMs: 2_000, isCold: true }];
  });
  api.telemetry.connectionCount = { edge: { active: 3 } };
  const expectedWarning =
    "a cold restart of edge closes 3 connections after draining for 10 s; new connections are refused until the new Envoy is LIVE\n";
  const plan = await runRestart(api, { cold: true, dryRun: true });
  assert.deepEqual([plan.code, plan.terminal.stdout, api.control.triggers.length], [0, expectedWarning, 0]);
  const json = await runRestart(api, { cold: true, dryRun: true, json: true });
  assert.deepEqual(JSON.parse(json.terminal.stdout), {
    service: "edge",
    outcome: "planned",
    connections: 3,
    drainTimeMs: 10_000,
  });
  const done = await runRestart(api, { cold: true, wait: "live" });
  assert.equal(done.code, 0);
  assert.ok(done.terminal.stdout.startsWith(expectedWarning), done.terminal.stdout);
  assert.match(done.terminal.stdout, /\ndone: epoch 0 is LIVE after 2 s, epoch 0 has already exited\n$/);
  assert.deepEqual(api.control.triggers.map(({ cold }) => cold), [true]);
});

Deno.test("restart --wait --json prints only the outcome", async () => {
  await using api = await startScriptedApi(completeHandoffFacts);
  const { terminal } = await runRestart(api, { wait: "drained", json: true });
  assert.deepEqual(JSON.parse(terminal.stdout), {
    service: "edge",
    request: "r1",
    outcome: "drained",
    from: 0,
    to: 1,
    tookMs: 300,
    drainedMs: 900,
  });
});

Deno.test("a refused restart exits 1 with the refusal's name and detail, with or without --wait", async () => {
  const failedHandoffFacts = (request: string) => {
    const { accepted, began, failed } = makeHandoffFacts(request);
    return [accepted, began, failed];
  };
  await using failing = await startScriptedApi(failedHandoffFacts);
  const waited = await runRestart(failing, { wait: "drained" });
  assert.equal(waited.code, 1);
  assert.equal(waited.terminal.stderr, "refused (bootstrap_invalid): envoy.yaml: no such field\n");
  const json = await runRestart(failing, { wait: "live", json: true });
  assert.equal(json.code, 1);
  assert.equal((JSON.parse(json.terminal.stdout) as { refusal: string }).refusal, "bootstrap_invalid");
  await using stopping = await startScriptedApi((request) => [makeHandoffFacts(request).dropped]);
  for (const wait of [undefined, "live"] as const) {
    const { code, terminal } = await runRestart(stopping, { wait });
    assert.equal(code, 1);
    assert.equal(terminal.stderr, "error: refused (stopping): epochd stops\n");
  }
});

Deno.test("restart requires --service if several services run, and rejects an unknown name", async () => {
  await using api = await startScriptedApi(completeHandoffFacts);
  api.control.services = { edge: servingStatus, core: servingStatus };
  const unnamed = await runRestart(api);
  assert.equal(unnamed.code, 2);
  assert.equal(
    unnamed.terminal.stderr,
    "error: several services are running, expected --service with one of: edge, core\n",
  );
  assert.equal((await runRestart(api, { service: "edge" })).code, 0);
  const unknown = await runRestart(api, { service: "none" });
  assert.equal(unknown.code, 1);
  assert.match(unknown.terminal.stderr, /no service none, expected one of: edge, core/);
});

Deno.test("restart --all restarts every service and exits with the worst result", async () => {
  const control = new FakeControl();
  control.services = { edge: servingStatus, core: servingStatus };
  control.onTrigger = ({ service, request }) => {
    const { accepted, began, live, failed } = makeHandoffFacts(request);
    for (const fact of [accepted, began, service === "edge" ? live : failed]) control.emit(fact, service);
  };
  await using api = await startTestApi({}, control);
  const accepted = await runRestart(api, { all: true });
  assert.deepEqual([accepted.code, accepted.terminal.stdout], [
    0,
    "accepted: service edge, request r1\naccepted: service core, request r2\n",
  ]);
  const { code, terminal } = await runRestart(api, { all: true, wait: "live" });
  assert.equal(code, 1);
  assert.match(terminal.stdout, / {2}core: handoff 1 started: /);
  assert.match(terminal.stdout, /\nedge: done: epoch 1 is LIVE after 300 ms, epoch 0 is draining\n$/);
  assert.equal(terminal.stderr, "core: refused (bootstrap_invalid): envoy.yaml: no such field\n");
});

Deno.test("restart --wait does not print the steps of an earlier handoff", async () => {
  const control = new FakeControl();
  control.onTrigger = ({ request }) => {
    const own = makeHandoffFacts(request);
    control.emit(own.accepted);
    control.emit({ kind: "trigger_deferred", reason: "handoff" });
    control.emit({ kind: "epoch_spawned", epoch: 7, attempt: 7, pid: 7 });
    control.emit(makeHandoffFacts("other").live);
    control.emit(makeHandoffFacts("other").done);
    control.emit({ kind: "epoch_spawned", epoch: 9, attempt: 9, pid: 9 }, "core");
    for (const fact of [own.began, own.spawned, own.live]) control.emit(fact);
  };
  await using api = await startTestApi({}, control);
  const { terminal } = await runRestart(api, { wait: "live" });
  assert.doesNotMatch(terminal.stdout, /pid [79]/);
  assert.equal(terminal.stdout.match(/ is serving after /g)?.length, 1);
  assert.match(terminal.stdout, /hot restart delayed: another handoff is in progress/);
});

Deno.test("restart --wait=drained shows the cut of its own predecessor, and nothing of other draining epochs", async () => {
  await using api = await startScriptedApi((request) => {
    const { accepted, began, live, done } = makeHandoffFacts(request);
    const cut = { kind: "drain_cut", why: "limit", drainedMs: 900 } as const;
    return [
      accepted,
      began,
      { kind: "epoch_exited", epoch: 7, attempt: 7, exit: { code: 0 }, role: "predecessor", livedMs: 5 },
      live,
      { kind: "probation_ended", epoch: 1, handoff: 1, requests: [request], outcome: "passed", why: "x" },
      { kind: "predecessor_empty", epoch: 8, drainedMs: 5, idleConnections: 0 },
      { ...cut, epoch: 9, connections: 5 },
      makeHandoffFacts("other").done,
      { ...cut, epoch: 0, connections: 2 },
      done,
    ];
  });
  const { terminal } = await runRestart(api, { wait: "drained" });
  assert.doesNotMatch(terminal.stdout, /epoch [789]/);
  assert.match(terminal.stdout, /terminating draining epoch 0 .*connections cut: 2\n.*handoff 1 completed.*\ndone: /);
});

Deno.test("restart --wait exits 1 if the supervisor exits before the outcome", async () => {
  await using api = await startTestApi();
  api.control.onTrigger = ({ request }) => {
    api.control.emit(makeHandoffFacts(request).accepted);
    setTimeout(() => void api.close(), 20);
  };
  const { code, terminal } = await runRestart(api, { wait: "live" });
  assert.equal(code, 1);
  assert.match(terminal.stderr, /exited before request r1 completed/);
});

Deno.test("restart --wait on a terminal shows a progress line and clears it afterwards", async () => {
  await using api = await startScriptedApi(completeHandoffFacts);
  const { terminal } = await runRestart(api, { wait: "drained" }, new FakeTerminal(true, false));
  for (const phase of ["waiting", "preflight", "start", "initialising", "draining"]) {
    assert.ok(terminal.stdout.includes(`\r\x1b[K... ${phase}, `), phase);
  }
  const visibleLines = terminal.stdout.split("\n").map((line) => line.split("\r\x1b[K").at(-1));
  assert.ok(!visibleLines.some((line) => line?.startsWith("...")), visibleLines.join("\n"));
});
