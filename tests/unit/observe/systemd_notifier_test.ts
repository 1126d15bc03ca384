/**
 * Tests which sd_notify messages epochd sends to systemd for each event. The socket is faked.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import {
  readWatchdogMs,
  SystemdNotifier,
  type SystemdNotifierOptions,
} from "../../../lib/observe/service_manager/systemd_notifier.ts";
import { formatStatusLine } from "../../../lib/observe/service_manager/status_line.ts";

const epoch = { epoch: 3, attempt: 1, bootstrapDigest: "b", binaryDigest: "x", admin: "a", ageMs: 1 };
const serving: ServiceStatus = {
  phase: "serving",
  ready: true,
  epochs: [{ ...epoch, role: "newest", version: "1.40.0", liveForMs: 1 }],
  draining: [],
  handoffs: 0,
  refusals: 0,
  refused: [],
  watch: [],
};

function createNotifyFixture(more: Partial<SystemdNotifierOptions> = {}) {
  const sent: string[] = [];
  const problems: string[] = [];
  let services: Readonly<Record<string, ServiceStatus>> = { edge: serving };
  const notifier = new SystemdNotifier({
    send: (text) => void sent.push(text),
    monotonicUsec: () => "17",
    status: () => ({ version: "1", pid: 7, startedAtMs: 0, stopping: false, services }),
    checkEventQueues: (onAlive) => onAlive(),
    onError: (text) => void problems.push(text),
    pid: 7,
    isMain: () => true,
    ...more,
  });
  let seq = 0;
  return {
    notifier,
    problems,
    setServices: (next: Readonly<Record<string, ServiceStatus>>) => void (services = next),
    async emit(fact: Fact, service = "edge") {
      notifier.observe({ seq: ++seq, service, wallMs: 0, fact });
      await Promise.resolve();
    },
    /** Returns the sd_notify lines sent since the last call, except STATUS and EXTEND_TIMEOUT_USEC. */
    lines() {
      const lines = sent.splice(0).flatMap((text) => text.split("\n"));
      return lines.filter((line) => !line.startsWith("STATUS=") && !line.startsWith("EXTEND_TIMEOUT_USEC="));
    },
    [Symbol.dispose]: () => notifier.stopTimers(),
  };
}

const live: Fact = { kind: "epoch_live", epoch: 0, pid: 1, version: "v", tookMs: 1 };
const accepted: Fact = { kind: "trigger_accepted", source: "signal", requests: [] };

Deno.test("READY=1 is sent once, when all services are LIVE", async () => {
  using fixture = createNotifyFixture({
    status: () => ({ version: "1", pid: 7, startedAtMs: 0, stopping: false, services: { a: serving, b: serving } }),
  });
  await fixture.emit(live, "a");
  assert.deepEqual(fixture.lines(), []);
  await fixture.emit(live, "b");
  assert.deepEqual(fixture.lines(), ["READY=1"]);
  await fixture.emit(live, "a");
  assert.deepEqual(fixture.lines(), []);
});

Deno.test("SIGHUP sends RELOADING=1 immediately and READY=1 once no handoff is queued or starting", async () => {
  using fixture = createNotifyFixture();
  await fixture.emit(live);
  fixture.lines();
  fixture.notifier.onSupervisorFact({ kind: "signal_received", signal: "SIGHUP" });
  assert.deepEqual(fixture.lines(), ["RELOADING=1", "MONOTONIC_USEC=17"]);
  await Promise.resolve();
  assert.deepEqual(fixture.lines(), [], "READY=1 must not be sent while epochd.yaml is being read");
  fixture.setServices({ edge: { ...serving, waiting: { sources: ["signal"], forMs: 1 } } });
  await fixture.emit(accepted);
  fixture.setServices({ edge: { ...serving, phase: "replacing" } });
  await fixture.emit({ kind: "trigger_deferred", reason: "handoff" });
  assert.deepEqual(fixture.lines(), []);
  fixture.setServices({ edge: serving });
  await fixture.emit(live);
  assert.deepEqual(fixture.lines(), ["READY=1"]);
});

Deno.test("a refused SIGHUP reload still sends READY=1", async () => {
  using fixture = createNotifyFixture();
  await fixture.emit(live);
  fixture.notifier.onSupervisorFact({ kind: "signal_received", signal: "SIGHUP" });
  fixture.lines();
  fixture.notifier.onSupervisorFact({
    kind: "config_refused",
    source: "signal",
    who: "SIGHUP",
    refusal: "invalid",
    detail: "no",
  });
  await Promise.resolve();
  assert.deepEqual(fixture.lines(), ["READY=1"]);
});

Deno.test("a shutdown sends STOPPING=1 once and no RELOADING=1 or READY=1 afterwards", async () => {
  using fixture = createNotifyFixture();
  await fixture.emit(live);
  fixture.lines();
  await fixture.emit({ kind: "stop_requested", source: "SIGTERM", times: 1 });
  await fixture.emit({ kind: "stop_requested", source: "SIGTERM", times: 2 });
  fixture.notifier.onSupervisorFact({ kind: "signal_received", signal: "SIGHUP" });
  fixture.notifier.onSupervisorFact({ kind: "supervisor_exited", exitCode: 0 });
  await fixture.emit(live);
  assert.deepEqual(fixture.lines(), ["STOPPING=1"]);
});

Deno.test("MAINPID is the last message after handing over to a new epochd", async () => {
  using fixture = createNotifyFixture();
  await fixture.emit(live);
  fixture.lines();
  fixture.notifier.onSupervisorFact({ kind: "upgrade_handed_over", pid: 42 });
  fixture.notifier.onSupervisorFact({ kind: "supervisor_exited", exitCode: 0 });
  await fixture.emit({ kind: "stop_requested", source: "SIGTERM", times: 1 });
  assert.deepEqual(fixture.lines(), ["MAINPID=42"]);
});

Deno.test("WATCHDOG=1 is not sent while an event queue is stuck", () => {
  using stuck = createNotifyFixture({ checkEventQueues: () => {}, watchdogMs: 60_000 });
  assert.deepEqual(stuck.lines(), []);
  using healthy = createNotifyFixture({ watchdogMs: 60_000 });
  assert.deepEqual(healthy.lines(), ["WATCHDOG=1"]);
});

Deno.test("a new epochd sends nothing to systemd until it is the main process", async () => {
  using fixture = createNotifyFixture({ isMain: () => false, watchdogMs: 60_000 });
  await fixture.emit(live);
  fixture.notifier.onSupervisorFact({ kind: "signal_received", signal: "SIGHUP" });
  assert.deepEqual(fixture.lines(), []);
});

Deno.test("a repeated sd_notify failure is logged only once", async () => {
  let problem: string | undefined = "nobody";
  using fixture = createNotifyFixture({ send: () => problem });
  await fixture.emit(live);
  await fixture.emit({ kind: "stop_requested", source: "SIGTERM", times: 1 });
  assert.deepEqual(fixture.problems, ["nobody"]);
  problem = undefined;
});

Deno.test("WATCHDOG_USEC is used only if it is a positive integer and meant for this process", () => {
  const parseWatchdogMs = (env: Readonly<Record<string, string>>) => readWatchdogMs((name) => env[name], 7);
  assert.equal(parseWatchdogMs({ WATCHDOG_USEC: "30000000" }), 30_000);
  assert.equal(parseWatchdogMs({ WATCHDOG_USEC: "30000000", WATCHDOG_PID: "7" }), 30_000);
  assert.equal(parseWatchdogMs({ WATCHDOG_USEC: "30000000", WATCHDOG_PID: "8" }), undefined);
  for (const garbage of ["", "0", "-1", "1e6", "soon", "99999999999999999999"]) {
    assert.equal(parseWatchdogMs({ WATCHDOG_USEC: garbage }), undefined, garbage);
  }
});

Deno.test("the systemd status line shows the serving epoch, any handoff in progress and the last refusal", () => {
  const formatStatus = (services: Readonly<Record<string, ServiceStatus>>, refused?: string) =>
    formatStatusLine({ services }, refused);
  assert.equal(formatStatus({ edge: serving }), "epoch 3 (Envoy 1.40.0) serving");
  const draining = {
    ...serving,
    draining: [
      { epoch: 2, drainingForMs: 5_000, endsInMs: 40_000, connections: 3, memoryBytes: 14 * 2 ** 20 },
      { epoch: 1, drainingForMs: 9_000, endsInMs: 36_000 },
    ],
  };
  assert.equal(
    formatStatus(
      { a: draining, b: { ...serving, phase: "replacing", step: "preflight" } },
      "bootstrap_invalid: line 3",
    ),
    "a: epoch 3 (Envoy 1.40.0) serving, epoch 2 draining for 5 s (3 connections, 14 MiB, deadline in 40 s), " +
      "epoch 1 draining for 9 s (connections unknown, deadline in 36 s); " +
      "b: epoch 3 (Envoy 1.40.0) serving, handoff in progress (preflight); last refused: bootstrap_invalid: line 3",
  );
  assert.equal(
    formatStatus({ edge: { ...serving, phase: "joining", step: "deciding", epochs: [] } }),
    "joining (deciding)",
  );
  assert.ok(formatStatus({ edge: serving }, "x\ny".padEnd(5_000, "z")).length <= 600);
  assert.equal(formatStatus({ edge: serving }, "x\ny").includes("\n"), false);
});
