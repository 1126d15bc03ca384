import assert from "node:assert/strict";
import { SYNC_STATES } from "../../../lib/core/desired/sync.ts";
import { statusCommand } from "../../../lib/cli/commands/status_command.ts";
import { formatStatus } from "../../../lib/cli/output/status_text.ts";
import { createPainter } from "../../../lib/cli/output/terminal.ts";
import { refusal } from "../../../lib/core/model/refusal.ts";
import { explainQueuedRestart } from "../../../lib/cli/output/waiting_text.ts";
import type { ServiceStatus, WaitingStatus } from "../../../lib/core/status/status.ts";
import type { SupervisorStatus } from "../../../lib/runtime/control.ts";
import { FakeControl } from "../api/support/fake_control.ts";
import { startTestApi } from "../api/support/test_server.ts";
import { FakeTerminal } from "./fake_terminal.ts";

const service: ServiceStatus = {
  phase: "serving",
  step: "draining",
  ready: true,
  note: "admin is silent\x1b[2J",
  handoffs: 1,
  refusals: 0,
  epochs: [
    {
      epoch: 1,
      attempt: 2,
      role: "newest",
      pid: 4712,
      version: "abc/1.40.0/Clean/RELEASE/BoringSSL",
      bootstrapDigest: "b".repeat(64),
      binaryDigest: "c".repeat(64),
      admin: "127.0.0.1:9901",
      ageMs: 2_500,
    },
    {
      epoch: 0,
      attempt: 1,
      role: "predecessor",
      bootstrapDigest: "a".repeat(64),
      binaryDigest: "c".repeat(64),
      admin: "127.0.0.1:9901",
      ageMs: 3_700_000,
    },
  ],
  draining: [],
  waiting: { sources: ["bootstrap", "api"], forMs: 1_200, reason: "predecessor_drains", startsInMs: 9_800, epoch: 0 },
  refused: [{
    refusal: { name: "bootstrap_invalid", detail: "no such\nfield" },
    bootstrapDigest: "d".repeat(64),
    agoMs: 60_000,
  }],
  watch: [{ subject: "binary", mode: "polling", content: "c".repeat(64) }, {
    subject: "bootstrap",
    mode: "events",
    content: "envoy.yaml is\nempty",
  }],
};

const status: SupervisorStatus = {
  version: "0.1.0",
  pid: 4711,
  startedAtMs: 1_000,
  stopping: false,
  services: { edge: service },
};

Deno.test("the status text shows phase, readiness, the epoch table, queued triggers, refusals and file watches", () => {
  assert.equal(
    formatStatus(status, 91_000, createPainter(false)),
    `epochd 0.1.0, pid 4711, up 1m30s

edge: serving (draining), ready, 1 handoff
  admin is silent [2J
  EPOCH  ROLE         PID   ENVOY   AGE    BOOTSTRAP     EXECUTABLE    ADMIN
  1      newest       4712  1.40.0  2.5 s  bbbbbbbbbbbb  cccccccccccc  127.0.0.1:9901
  0      predecessor  -     -       1h1m   aaaaaaaaaaaa  cccccccccccc  127.0.0.1:9901
  a restart triggered by bootstrap, api has waited 1.2 s: no more epochs can drain while epoch 0 is draining, starts in about 9.8 s
  refused 1m0s ago: bootstrap_invalid (bootstrap dddddddddddd): no such field
  watching the executable by polling: cccccccccccc
  watching the bootstrap by events: envoy.yaml is empty
`,
  );
});

Deno.test("the status text lists each draining epoch with its age, connections, memory, deadline and state", () => {
  const times = { pid: 7, drainingForMs: 20_000, endsInMs: 880_000 };
  const usage = { ...times, memoryBytes: 14 * 2 ** 20 };
  const draining: ServiceStatus["draining"] = [
    { epoch: 5, ...usage, connections: 0, busyConnections: 0, sharesUdp: true },
    { epoch: 4, ...usage, connections: 3, busyConnections: 2 },
    { epoch: 3, ...usage, connections: 3, busyConnections: 0 },
    { epoch: 2, ...usage, connections: 0, busyConnections: 0 },
    { epoch: 1, ...times, pid: undefined },
    { epoch: 0, ...usage, connections: 1, busyConnections: 1, isTerminating: true },
  ];
  const services = { edge: { ...service, draining, hasUdpListeners: true } } as const;
  const text = formatStatus({ ...status, services }, 91_000, createPainter(false));
  const expected = `
  DRAINING                        FOR   CONNECTIONS  MEMORY  DEADLINE   STATE
  epoch 5                         20 s  0            14 MiB  in 14m40s  shares UDP sockets until its deadline
  epoch 4                         20 s  3            14 MiB  in 14m40s  2 connections in use
  epoch 3                         20 s  3            14 MiB  in 14m40s  only idle HTTP connections, closed after drain_time
  epoch 2                         20 s  0            14 MiB  in 14m40s  empty; exits soon, or after drain_time if it buffers telemetry
  epoch 1 (another supervisor's)  20 s  -            -       in 14m40s  has not reported its connections
  epoch 0                         20 s  1            14 MiB  in 14m40s  being terminated
  UDP listeners: only one epoch can drain, and it runs until its deadline
`;
  assert.ok(text.includes(expected), text);
});

Deno.test("the status text counts refusals separately from handoffs", () => {
  const text = formatStatus(
    { ...status, services: { edge: { ...service, refusals: 2 } } },
    91_000,
    createPainter(false),
  );
  assert.match(text, /\nedge: serving \(draining\), ready, 1 handoff, 2 refused\n/);
});

Deno.test("the status text explains each reason why a trigger is queued, with the delay if known", () => {
  const text = (waiting: Partial<WaitingStatus>) => explainQueuedRestart({ sources: ["api"], forMs: 5, ...waiting });
  assert.deepEqual([
    text({ reason: "jitter", startsInMs: 40_700 }),
    text({ reason: "predecessor_drains", startsInMs: 10_000, epoch: 3 }),
    text({ reason: "predecessor_drains", epoch: 3, refusal: refusal("bootstrap_invalid", "no such field") }),
    text({ reason: "handoff", handoff: 5 }),
    text({ reason: "admin_silent" }),
    text({}),
  ], [
    "the random delay (--jitter) has not elapsed, starts in about 40.7 s",
    "no more epochs can drain while epoch 3 is draining, starts in about 10 s",
    "no more epochs can drain while epoch 3 is draining, and will be refused (bootstrap_invalid): no such field",
    "handoff 5 is in progress",
    "the admin of the serving epoch does not respond",
    "no epoch is serving yet",
  ]);
});

Deno.test("the status text shows a sync status other than synced, with the reason why a change is pending", () => {
  const render = (sync: ServiceStatus["sync"]) =>
    formatStatus({ ...status, services: { edge: { ...service, sync } } }, 91_000, createPainter(false));
  assert.doesNotMatch(render({ state: "synced" }), /sync/);
  assert.match(render({ state: "pending", why: "not approved" }), /\n {2}sync: pending: not approved\n/);
});

Deno.test("the status text shows `not ready` and `stopping`, in colour only if colour is enabled", () => {
  const unready = { ...status, stopping: true, services: { edge: { ...service, ready: false } } };
  const plain = formatStatus(unready, 91_000, createPainter(false));
  assert.ok(!plain.includes("\x1b"));
  assert.match(plain, /up 1m30s, stopping\n/);
  assert.match(plain, /, not ready, /);
  assert.ok(formatStatus(unready, 91_000, createPainter(true)).includes("\x1b[31mnot ready\x1b[0m"));
});

Deno.test("status prints text by default and the full status with --json", async () => {
  const control = new FakeControl();
  control.services = { edge: service };
  await using api = await startTestApi({}, control);
  const textTerminal = new FakeTerminal();
  assert.equal(await statusCommand({ socket: api.path, json: false }, textTerminal), 0);
  assert.match(textTerminal.stdout, /^epochd 0\.1\.0, pid 4711/);
  const jsonTerminal = new FakeTerminal(true, true);
  assert.equal(await statusCommand({ socket: api.path, json: true }, jsonTerminal), 0);
  const config = api.configFixture.configuration.summary();
  assert.deepEqual(JSON.parse(jsonTerminal.stdout), { ...control.status(), config });
});

Deno.test("status exits 1 with the socket path and a hint if no supervisor is running", async () => {
  const terminal = new FakeTerminal();
  assert.equal(await statusCommand({ socket: "/nowhere/api.sock", json: true }, terminal), 1);
  assert.equal(
    terminal.stderr,
    "error: no supervisor: /nowhere/api.sock does not exist; " +
      "is `epochd run` running, with the same --api-socket or EPOCHD_API_SOCKET?\n",
  );
  assert.equal((JSON.parse(terminal.stdout) as { title: string }).title, "supervisor absent");
});

async function runStatusCheck(services: Readonly<Record<string, ServiceStatus>>, json = false) {
  const control = new FakeControl();
  control.services = { ...services };
  await using api = await startTestApi({}, control);
  const terminal = new FakeTerminal();
  const code = await statusCommand({ socket: api.path, json, check: true }, terminal);
  assert.equal(terminal.stderr, "");
  return [code, terminal.stdout];
}

Deno.test("status --check reports OK, WARNING or CRITICAL with the exit codes of a monitoring plugin", async () => {
  const { note: _note, ...plain } = service;
  const ready: ServiceStatus = { ...plain, refused: [] };
  assert.deepEqual(await runStatusCheck({ edge: ready, core: ready }), [0, "OK: edge, core ready\n"]);
  const standsBy = { ...ready, ready: false, phase: "standing_by", step: "able" } as const;
  assert.deepEqual(await runStatusCheck({ edge: standsBy }), [0, "OK: edge on standby\n"]);
  assert.equal((await runStatusCheck({ edge: { ...standsBy, step: "unable" } }))[0], 2);
  assert.equal((await runStatusCheck({ edge: { ...standsBy, step: "unknown", note: "no version" } }))[0], 1);
  assert.deepEqual(await runStatusCheck({ edge: { ...plain, refused: service.refused }, core: ready }), [
    1,
    "WARNING: edge: refused bootstrap_invalid: no such field\n",
  ]);
  assert.deepEqual(
    await runStatusCheck({ edge: { ...ready, note: "the admin of the serving epoch does not respond" } }),
    [
      1,
      "WARNING: edge: the admin of the serving epoch does not respond\n",
    ],
  );
  const down: ServiceStatus = { ...ready, ready: false, phase: "pausing", note: "died" };
  assert.deepEqual(await runStatusCheck({ edge: down, core: { ...ready, note: "odd" } }), [
    2,
    "CRITICAL: edge is not ready (pausing: died); core: odd\n",
  ]);
  assert.deepEqual(await runStatusCheck({}), [2, "CRITICAL: no service is running\n"]);
  const [code, json] = await runStatusCheck({ edge: ready }, true);
  const result = JSON.parse(String(json)) as { code: number; text: string; status: SupervisorStatus };
  assert.deepEqual([code, result.code, result.text], [0, 0, "OK: edge ready"]);
  assert.equal(result.status.services.edge?.ready, true);
});

Deno.test("status --check is OK only while synced or applying, and critical while failing", async () => {
  const { note: _note, ...ready } = { ...service, refused: [] };
  const results = [];
  for (const state of SYNC_STATES) {
    results.push([state, ...await runStatusCheck({ edge: { ...ready, sync: { state, why: "why" } } })]);
  }
  assert.deepEqual(results, [
    ["synced", 0, "OK: edge ready\n"],
    ["applying", 0, "OK: edge ready\n"],
    ["pending", 1, "WARNING: edge: why\n"],
    ["refused", 1, "WARNING: edge: why\n"],
    ["rolled_back", 1, "WARNING: edge: why\n"],
    ["failing", 2, "CRITICAL: edge: why\n"],
  ]);
});

Deno.test("status --check prints CRITICAL on stdout if no supervisor is running", async () => {
  const terminal = new FakeTerminal();
  assert.equal(await statusCommand({ socket: "/nowhere/api.sock", json: false, check: true }, terminal), 2);
  assert.equal(terminal.stdout, "CRITICAL: no supervisor: /nowhere/api.sock does not exist\n");
});

function findStatusLine(patch: Partial<ServiceStatus>, word: string): string | undefined {
  const status = {
    version: "1",
    pid: 1,
    startedAtMs: 0,
    stopping: false,
    services: { edge: { ...service, ...patch } },
  };
  return formatStatus(status, 0, createPainter(false)).split("\n").find((line) => line.includes(word))?.trim();
}

Deno.test("status shows when a probation ends, its result and the progress of a rollback", () => {
  const renderLine = (probation: ServiceStatus["probation"]) => findStatusLine({ probation }, "probation");
  const common = { epoch: 1, handoff: 1, why: "9 of 90", agoMs: 2_000 } as const;
  assert.deepEqual([
    renderLine({ epoch: 1, handoff: 1, outcome: "running", endsInMs: 30_000 }),
    renderLine({ ...common, outcome: "passed" }),
    renderLine({ ...common, outcome: "unknown" }),
    renderLine({ ...common, outcome: "failed", rollback: { kind: "pending" } }),
    renderLine({ ...common, outcome: "failed", rollback: { kind: "done", epoch: 2 } }),
  ], [
    "epoch 1 is on probation for another 30 s",
    "probation of epoch 1: passed, 2 s ago: 9 of 90",
    "probation of epoch 1: unknown, 2 s ago: 9 of 90",
    "probation of epoch 1: failed, 2 s ago: 9 of 90; rolling back",
    "probation of epoch 1: failed, 2 s ago: 9 of 90; rolled back in epoch 2",
  ]);
});

Deno.test("status says that a rolled-back file differs from what runs, and how to apply it again", () => {
  const refusal = { name: "probation_failed", detail: "9 of 90" } as const;
  assert.equal(
    findStatusLine({ refused: [{ refusal, bootstrapDigest: "b1", rolledBackFile: "/envoy.yaml" }] }, "differs"),
    "/envoy.yaml differs from what runs: it was rolled back (9 of 90); change the file, or run `epochd restart --force` to apply it again",
  );
});
