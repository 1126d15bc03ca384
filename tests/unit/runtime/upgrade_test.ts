/**
 * Tests upgrading epochd itself, against a fake new epochd process that the test controls.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { ServiceConfig } from "../../../lib/settings/service_config.ts";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { type Successor, Upgrade, type UpgradePorts } from "../../../lib/runtime/upgrade/upgrade.ts";
import { findUpgradeBlocker } from "../../../lib/runtime/upgrade/upgrade_blocker.ts";

const serving: ServiceStatus = {
  phase: "serving",
  ready: true,
  draining: [],
  epochs: [{
    epoch: 1,
    attempt: 1,
    role: "newest",
    bootstrapDigest: "b",
    binaryDigest: "x",
    admin: "a",
    ageMs: 1,
    liveForMs: 1,
  }],
  handoffs: 0,
  refusals: 0,
  refused: [],
  watch: [],
};
const makeStatus = (phase: ServiceStatus["phase"], more: Partial<ServiceStatus> = {}): ServiceStatus => {
  return { ...serving, phase, epochs: [], ...more };
};
const makeServiceConfig = (more: Partial<ServiceConfig> = {}) =>
  ({
    crossPod: true,
    liveTimeoutMs: 1_000,
    drainTimeMs: 1_000,
    controlPlaneWaitMs: 0,
    ...more,
  }) as ServiceConfig;
const surroundings = { pid: 7, inPod: false, isSystemdMainWithoutNotify: false };

/** Creates the upgrade manager with a fake new epochd and a fake clock, which only `tick` advances. */
function createUpgradeFixture(more: Partial<UpgradePorts> = {}) {
  const logged: SupervisorFact[] = [];
  const calls: string[] = [];
  const due: { readonly atMs: number; readonly fire: () => void }[] = [];
  let nowMs = 0;
  let successorStatus: Readonly<Record<string, ServiceStatus>> | undefined;
  let exitSuccessor!: (how: { code: number; signal?: string }) => void;
  const exit = new Promise<{ code: number; signal?: string }>((resolve) => exitSuccessor = resolve);
  const successor: Successor = {
    pid: 42,
    exit,
    signal: (name) => void calls.push(name),
    killOrphans: () => void calls.push("orphans"),
    release: () => Promise.resolve(void calls.push("released")),
  };
  const upgrade = new Upgrade({
    clock: {
      nowMs: () => nowMs,
      wallMs: () => 0,
      after: (ms, fire) => {
        due.push({ atMs: nowMs + ms, fire });
        return () => {};
      },
    },
    log: (fact) => void logged.push(fact),
    status: () => ({ version: "1", pid: 7, startedAtMs: 0, stopping: false, services: { envoy: serving } }),
    services: () => ({ envoy: makeServiceConfig() }),
    readEnvironment: () => Promise.resolve(surroundings),
    checkConfiguration: () => Promise.resolve(undefined),
    checkExecutable: () => Promise.resolve({ kind: "usable", version: "2" }),
    runningExecutable: () => "/bin/epochd",
    start: () => Promise.resolve(successor),
    fetchSuccessorStatus: () => Promise.resolve(successorStatus),
    ...more,
  });
  const flushMicrotasks = async () => {
    for (let round = 0; round < 20; round++) await Promise.resolve();
  };
  return {
    upgrade,
    logged,
    calls,
    exitSuccessor,
    setSuccessorStatus: (services: Readonly<Record<string, ServiceStatus>> | undefined) =>
      void (successorStatus = services),
    begin: () => upgrade.begin("/new", "test", false),
    async tick(ms: number) {
      nowMs += ms;
      for (const { fire } of due.splice(0).filter((one) => one.atMs <= nowMs || !due.push(one))) fire();
      await flushMicrotasks();
    },
    loggedKinds: () => logged.map(({ kind }) => kind),
  };
}

Deno.test("a successful upgrade logs each phase and finally hands over to the new epochd", async () => {
  const fixture = createUpgradeFixture();
  assert.deepEqual(await fixture.begin(), { kind: "started", executable: "/new", version: "2", pid: 42 });
  fixture.setSuccessorStatus({ envoy: makeStatus("starting", { step: "preflight" }) });
  await fixture.tick(200);
  assert.deepEqual([fixture.upgrade.status?.phase, fixture.upgrade.status?.services], ["starting", {
    envoy: "starting (preflight)",
  }]);
  fixture.setSuccessorStatus({ envoy: serving });
  await fixture.tick(200);
  assert.equal(fixture.upgrade.status?.phase, "taken_over");
  await fixture.upgrade.handOverOrTerminateSuccessor(true);
  assert.deepEqual(fixture.loggedKinds(), ["upgrade_began", "upgrade_taken_over", "upgrade_handed_over"]);
  assert.deepEqual(fixture.calls, ["released"]);
});

Deno.test("the handover happens once, only after the new epochd serves, and fails if this one serves again", async () => {
  const fixture = createUpgradeFixture();
  const { upgrade } = fixture;
  await fixture.begin();
  await upgrade.handOverIfTakenOver();
  assert.equal(upgrade.isHandedOver, false);
  fixture.setSuccessorStatus({ envoy: serving });
  await fixture.tick(200);
  await upgrade.handOverIfTakenOver();
  upgrade.forwardStopToNewSupervisor();
  await upgrade.handOverOrTerminateSuccessor(true);
  assert.deepEqual([upgrade.isHandedOver, fixture.calls], [true, ["released"]]);
  upgrade.failIfHandedOver();
  assert.deepEqual([upgrade.isHandedOver, upgrade.status?.phase], [false, "failed"]);
});

Deno.test("if the new epochd exits before it serves, its Envoys are terminated and another upgrade may start", async () => {
  const fixture = createUpgradeFixture();
  await fixture.begin();
  fixture.exitSuccessor({ code: 3 });
  await fixture.tick(0);
  assert.deepEqual(fixture.calls, ["orphans"]);
  assert.deepEqual(fixture.upgrade.status, {
    phase: "failed",
    executable: "/new",
    version: "2",
    pid: 42,
    detail: "the new supervisor exited with code 3 (preflight failed); see its log",
  });
  assert.equal((await fixture.begin()).kind, "started");
});

Deno.test("if the new epochd exits after taking over, its Envoys keep running", async () => {
  const fixture = createUpgradeFixture();
  await fixture.begin();
  fixture.setSuccessorStatus({ envoy: serving });
  await fixture.tick(200);
  fixture.exitSuccessor({ code: 137, signal: "SIGKILL" });
  await fixture.tick(0);
  assert.deepEqual(fixture.calls, []);
  assert.equal(fixture.upgrade.status?.detail, "the new supervisor exited on SIGKILL");
});

Deno.test("a new epochd that never responds gets SIGTERM at the deadline, then SIGKILL, and the upgrade fails", async () => {
  const fixture = createUpgradeFixture();
  await fixture.begin();
  await fixture.tick(30_000);
  assert.deepEqual(fixture.calls, []);
  await fixture.tick(2_200);
  assert.deepEqual(fixture.calls, ["SIGTERM"]);
  await fixture.tick(15_000);
  assert.deepEqual(fixture.calls, ["SIGTERM", "SIGKILL"]);
  assert.match(
    fixture.upgrade.status!.detail!,
    /^the new supervisor was terminated because not all of its services were LIVE within 32 s$/,
  );
});

Deno.test("after a partial takeover the new epochd keeps its services and another upgrade may start", async () => {
  const fixture = createUpgradeFixture();
  await fixture.begin();
  fixture.setSuccessorStatus({ a: serving, b: makeStatus("ended", { note: "bootstrap_invalid: x", exitCode: 3 }) });
  await fixture.tick(200);
  assert.deepEqual(fixture.calls, []);
  assert.match(
    fixture.upgrade.status!.detail!,
    /^service b was not taken over \(bootstrap_invalid: x\); the new supervisor keeps running the other services/,
  );
  assert.equal((await fixture.begin()).kind, "started");
  fixture.upgrade.forwardStopToNewSupervisor();
  // One SIGTERM for each of the two upgrades that this test started.
  assert.deepEqual(fixture.calls, ["SIGTERM", "SIGTERM"]);
});

Deno.test("a shutdown during an upgrade terminates the new epochd and waits for it to exit", async () => {
  const fixture = createUpgradeFixture();
  await fixture.begin();
  fixture.upgrade.forwardStopToNewSupervisor();
  assert.deepEqual(fixture.calls, ["SIGTERM"]);
  let isConcluded = false;
  const concluded = fixture.upgrade.handOverOrTerminateSuccessor(true).then(() => isConcluded = true);
  await fixture.tick(0);
  assert.equal(isConcluded, false);
  fixture.exitSuccessor({ code: 0 });
  await concluded;
  assert.equal(fixture.loggedKinds().includes("upgrade_handed_over"), false);
  const again = await fixture.begin();
  assert.equal(again.kind === "refused" && again.refusal.name, "stopping");
});

Deno.test("a second upgrade is refused as busy while the first is being checked or in progress", async () => {
  let pass!: () => void;
  const gate = new Promise<undefined>((resolve) => pass = () => resolve(undefined));
  const fixture = createUpgradeFixture({ checkConfiguration: () => gate });
  const first = fixture.begin();
  const second = await fixture.begin();
  assert.equal(second.kind === "refused" && second.refusal.name, "busy");
  pass();
  assert.equal((await first).kind, "started");
  const third = await fixture.begin();
  assert.match(third.kind === "refused" ? third.refusal.detail : "", /to epochd 2 \(pid 42\) is in progress/);
});

Deno.test("an upgrade is refused in a container, without cross_pod, or unless the services are serving", () => {
  const name = (...args: Parameters<typeof findUpgradeBlocker>) => findUpgradeBlocker(...args)?.name;
  const one = { envoy: makeServiceConfig() };
  assert.equal(name(one, { envoy: serving }, surroundings), undefined);
  assert.equal(name(one, { envoy: serving }, { ...surroundings, pid: 1 }), "would_restart_container");
  assert.equal(name(one, { envoy: serving }, { ...surroundings, inPod: true }), "would_restart_container");
  assert.equal(name(one, { envoy: serving }, { ...surroundings, parentInit: "tini" }), "would_restart_container");
  assert.equal(name(one, { envoy: serving }, { ...surroundings, parentInit: "systemd" }), undefined);
  assert.equal(
    name(one, { envoy: serving }, { ...surroundings, isSystemdMainWithoutNotify: true }),
    "notify_socket_missing",
  );
  assert.equal(
    name({ a: makeServiceConfig(), b: makeServiceConfig({ crossPod: false }) }, {}, surroundings),
    "not_cross_pod",
  );
  assert.equal(
    name({ envoy: makeServiceConfig({ whenSuperseded: "wait" }) }, {}, surroundings),
    "stays_when_superseded",
  );
  for (const phase of ["replacing", "handing_over", "superseded"] as const) {
    assert.equal(name(one, { envoy: makeStatus(phase) }, surroundings), "busy");
  }
  for (const phase of ["starting", "joining", "pausing", "stopping"] as const) {
    assert.equal(name(one, { envoy: makeStatus(phase) }, surroundings), "not_serving");
  }
  assert.equal(name(one, { envoy: serving, late: makeStatus("ended") }, surroundings), undefined);
});
