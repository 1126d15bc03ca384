/**
 * Tests takeover and failover between the two slots (containers) of one pod, without Kubernetes.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { OwnerSlot } from "../../../lib/core/model/peer_observation.ts";
import type { ServiceStatus } from "../../../lib/core/status/status.ts";
import { serverInfo } from "../../support/envoy/admin.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { installIncompatibleEnvoy } from "../../support/envoy/incompatible_envoy.ts";
import { isAlive } from "../../support/system/procfs.ts";
import type { TrafficReport } from "../../support/traffic/traffic.ts";
import { until } from "../../support/until.ts";
import { assertNoFailures, assertStreamCompletes } from "../fixture.ts";
import { createNodeFixture, type NodeFixture } from "./support/node_fixture.ts";
import type { Pod, PodOptions } from "./support/pod.ts";
import { isReadyMarkerFresh, watchReadiness } from "./support/readiness.ts";
import { assertNoneRefused, buildAdminTraffic, waitForKeptSockets } from "./support/sockets.ts";

const SHUTDOWN = { gracePeriod: "120s", watchdog: "30s" };

/** Starts one container of the pod. The first letter of `name` is its slot, a or b. */
function startContainer(node: NodeFixture, name: string, options: Partial<PodOptions> = {}): Pod {
  const slot = name.slice(0, 1);
  const { flags = [], ...rest } = options;
  const bootstrapPath = node.directory.at("envoy.yaml");
  return node.startPod(name, { ...SHUTDOWN, bootstrapPath, flags: ["--slot", slot, ...flags], ...rest });
}

/** Writes which container (a or b) should serve to a file, as kubelet does for an annotation. Returns the path. */
function writeActiveContainerAnnotationFile(node: NodeFixture, slot: string): string {
  const path = node.directory.at("active-slot");
  Deno.writeTextFileSync(`${path}.new`, slot);
  Deno.renameSync(`${path}.new`, path);
  return path;
}

function readOwnerSlot({ stateDir }: NodeFixture): OwnerSlot {
  return JSON.parse(Deno.readTextFileSync(`${stateDir}/owner.json`)).slot;
}

function createNodeWithBootstrap(): NodeFixture {
  const node = createNodeFixture();
  node.writeBootstrap("envoy");
  return node;
}

async function waitUntilStandbyContainerPassesPreflight(slot: Pod): Promise<void> {
  await slot.waitForEvent("standby_checked", ({ result }) => result === "able");
}

Deno.test("slots take over from each other by annotation and by command, and one is always ready", async () => {
  await using node = createNodeWithBootstrap();
  const file = ["--slot-file", writeActiveContainerAnnotationFile(node, "")];
  const a = startContainer(node, "a", { version: "1.39.3", flags: file });
  const b = startContainer(node, "b", { version: "1.40.2", flags: file });
  await a.waitForLive(0);
  await waitUntilStandbyContainerPassesPreflight(b);
  assert.deepEqual([(await b.status()).phase, b.eventsNamed("epoch_spawned")], ["standing_by", []]);
  await until("slot a's ready marker is fresh", () => isReadyMarkerFresh(a.marker));
  const traffic = node.startTraffic({ requestsPerSecond: 500 });
  const admin = node.startTraffic(buildAdminTraffic(node.adminPort));
  const readiness = watchReadiness([a, b], node.listenPort);
  const first = traffic.hold();
  await first.opened;
  writeActiveContainerAnnotationFile(node, "b");
  await b.waitForLive(1);
  await assertStreamCompletes(first);
  await a.waitForEvent("standby_began");
  const second = traffic.hold();
  await second.opened;
  const since = b.log.nextEventIndex();
  const takeover = a.command("takeover", "--wait");
  await a.waitForLive(2);
  await assertStreamCompletes(second);
  const { code, stdout } = await takeover;
  assert.equal(code, 0, stdout);
  assert.match(stdout, /epoch 2 is serving/);
  // The pod's active-slot annotation still names container b, but that request was already carried out, so b must stay
  // on standby.
  await b.waitForEvent("standby_began", undefined, undefined, since);
  const again = await a.command("takeover");
  assert.deepEqual([again.code, again.stdout], [0, "slot a is already serving, or is about to\n"]);
  await readiness.stop();
  const report: TrafficReport = await traffic.stop();
  assertNoFailures(report);
  assertNoneRefused(await admin.stop());
  assert.deepEqual(report.epochs, [0, 1, 2]);
  assert.deepEqual(readiness.findGaps(), { noneReady: [], readyButFailing: [] });
  assert.deepEqual(
    [a, b].flatMap((slot) => slot.eventsNamed("drain_cut")),
    [],
    "every Envoy must exit because it is empty",
  );
  assert.equal(await b.stop(), 0);
  assert.equal(await a.stop(), 0);
});

Deno.test("the standby slot takes over when the serving slot's container or Envoy is killed", async () => {
  await using node = createNodeWithBootstrap();
  const a = startContainer(node, "a", { version: "1.39.3" });
  const b = startContainer(node, "b");
  await a.waitForLive(0);
  await waitUntilStandbyContainerPassesPreflight(b);
  // "second" is the last accepted bootstrap. The failover must use it and not the invalid edit that follows.
  node.writeBootstrap("envoy", { generation: "second" });
  await a.waitForLive(1);
  node.writeBootstrap("envoy", { generation: "third", change: (bootstrap) => bootstrap.no_such_field = 1 });
  // Poll the status, because the log event for the refusal depends on whether the edit was still queued.
  await until("the edit is refused", async () => {
    const { refused } = await a.status() as unknown as { refused: readonly { refusal: { name: string } }[] };
    return refused.some(({ refusal }) => refusal.name === "bootstrap_invalid");
  });
  await waitForKeptSockets(b, node.listenPort);
  await a.kill();
  const gone = await b.waitForEvent("failover_began");
  assert.equal(gone.epoch, 1);
  await b.waitForReady();
  const response = await fetchOnce({ port: node.listenPort }, { path: "/direct" });
  assert.equal(response.headers.get("x-generation"), "second");
  const a2 = startContainer(node, "a2", { version: "1.39.3" });
  await a2.waitForEvent("standby_began");
  await waitForKeptSockets(a2, node.listenPort);
  // Kill only the Envoy: its supervisor keeps running and lets the pod's standby container take over.
  const before = b.log.events.length;
  const newest = [...b.findEnvoys()].sort(([x], [y]) => y - x)[0];
  assert.ok(newest !== undefined);
  Deno.kill(newest[1], "SIGKILL");
  await a2.waitForEvent("failover_began");
  await a2.waitForReady();
  await b.waitForEvent("standby_began", undefined, undefined, before);
  assert.ok(isAlive(b.pid ?? 0));
  // Kill both containers: the container that served last starts its Envoy first.
  await until("owner.json names slot a", () => readOwnerSlot(node).name === "a");
  await Promise.all([a2.kill(), b.kill()]);
  const b3 = startContainer(node, "b3");
  const a3 = startContainer(node, "a3", { version: "1.39.3" });
  await a3.waitForLive(0);
  await b3.waitForEvent("standby_began");
  assert.deepEqual(b3.eventsNamed("epoch_spawned"), []);
});

Deno.test("a takeover by a slot whose Envoy cannot run is refused and does not affect the serving slot", async () => {
  await using node = createNodeWithBootstrap();
  const file = ["--slot-file", writeActiveContainerAnnotationFile(node, "a")];
  const a = startContainer(node, "a", { flags: file });
  await a.waitForLive(0);
  const b = startContainer(node, "b", { envoyPath: "/bin/false", flags: file });
  const refused = await b.waitForEvent("standby_checked");
  assert.ok(typeof refused.refusal === "string" && refused.refusal !== "", JSON.stringify(refused));
  const traffic = node.startTraffic();
  writeActiveContainerAnnotationFile(node, "b");
  const failed = await b.waitForEvent("handoff_failed");
  assert.deepEqual([failed.refusal, failed.from], [refused.refusal, 0]);
  const { code, stderr } = await b.command("takeover", "--wait");
  assert.equal(code, 1);
  assert.match(stderr, new RegExp(`refused \\(${refused.refusal}\\): \\S`));
  const { phase, refused: list } = await b.status();
  assert.equal(phase, "standing_by");
  assert.equal((list as { refusal: { name: string } }[])[0]?.refusal.name, refused.refusal);
  assertNoFailures(await traffic.stop());
  assert.deepEqual([a.eventsNamed("successor_attached"), b.eventsNamed("epoch_spawned")], [[], []]);
  // If the annotation names no container (slot a or b), epochd logs that and keeps the previous choice.
  writeActiveContainerAnnotationFile(node, "c");
  await b.waitForEvent("slot_file_unusable");
  // A replacement container with a working Envoy carries out the pending takeover.
  await b.kill();
  writeActiveContainerAnnotationFile(node, "b");
  await startContainer(node, "b2", { flags: file }).waitForLive(1);
});

Deno.test("the standby slot takes over when the serving container stops", async () => {
  await using node = createNodeWithBootstrap();
  const a = startContainer(node, "a");
  const b = startContainer(node, "b");
  await a.waitForLive(0);
  await waitUntilStandbyContainerPassesPreflight(b);
  const traffic = node.startTraffic();
  assert.equal(await a.stop(), 0);
  await b.waitForReady();
  assertNoFailures(await traffic.stop());
  assert.deepEqual(b.eventsNamed("failover_began"), []);
});

Deno.test("the old slot serves again if the new slot's Envoy dies soon after a takeover", async () => {
  await using node = createNodeWithBootstrap();
  const a = startContainer(node, "a", { version: "1.39.3" });
  const b = startContainer(node, "b", { version: "1.40.2" });
  await a.waitForLive(0);
  await waitUntilStandbyContainerPassesPreflight(b);
  const held = await node.openStream();
  const takeover = b.command("takeover", "--wait=drained");
  await b.waitForLive(1);
  const newest = b.findEnvoys().get(1);
  assert.ok(newest !== undefined);
  Deno.kill(newest, "SIGKILL");
  const { code, stderr } = await takeover;
  assert.equal(code, 1);
  assert.match(stderr, /refused \(child_died\): epoch 1 died soon after LIVE/);
  await a.waitForLive(1);
  await until("slot a is ready", async () => (await a.status()).ready);
  const { epoch, version } = await serverInfo({ port: node.adminPort });
  assert.deepEqual([epoch, version], [1, "1.39.3"]);
  assert.equal((await fetchOnce({ port: node.listenPort }, { path: "/direct" })).status, 200);
  await assertStreamCompletes(held);
  // The failed takeover must not be retried automatically.
  const { phase, step } = await b.status();
  assert.deepEqual([phase, step, b.eventsNamed("epoch_spawned").length], ["standing_by", "unable", 1]);
});

Deno.test("a takeover whose clients get errors is handed back, and its bootstrap is not applied again", async () => {
  await using node = createNodeWithBootstrap();
  const flags = [
    "--slot-file",
    writeActiveContainerAnnotationFile(node, "a"),
    "--rollback-on",
    "errors",
    "--no-watch-config",
  ];
  const a = startContainer(node, "a", { flags });
  await a.waitForLive(0);
  const b = startContainer(node, "b", { flags });
  await waitUntilStandbyContainerPassesPreflight(b);
  const held = await node.openStream();
  const traffic = node.startTraffic({ requestsPerSecond: 200 });
  await until("slot a has published a baseline", () => {
    return readOwnerSlot(node).traffic !== undefined && traffic.snapshot().requests > 400;
  });
  const path = node.writeBootstrap("envoy", {
    change: ({ static_resources: { listeners: [listener] } }) => {
      listener.filter_chains[0].filters[0].typed_config.route_config.virtual_hosts[0].routes[0].direct_response.status =
        503;
    },
  });
  writeActiveContainerAnnotationFile(node, "b");
  assert.equal((await b.waitForEvent("probation_ended")).outcome, "failed");
  await b.waitForEvent("handoff_live", ({ to }) => to === 2);
  assert.equal(a.eventsNamed("handoff_began").at(-1)?.source, "probation");
  await assertStreamCompletes(held);
  const [ofA, ofB] = [await a.status(), await b.status()] as unknown as [ServiceStatus, ServiceStatus];
  assert.deepEqual([ofA.probation, ofA.refused[0]?.rolledBackFile], [undefined, path]);
  assert.deepEqual([ofB.phase, ofB.probation?.rollback], ["standing_by", { kind: "done", epoch: 2 }]);
  // The slot file still names b, also for a container that has just started.
  await b.kill();
  const b2 = startContainer(node, "b2", { flags });
  await waitUntilStandbyContainerPassesPreflight(b2);
  assert.deepEqual(b2.eventsNamed("handoff_began"), []);
  const { code, stderr } = await b2.command("takeover", "--wait");
  assert.equal(code, 0, stderr);
  assert.equal((await fetchOnce({ port: node.listenPort }, { path: "/direct" })).status, 200);
});

Deno.test("a crash during a takeover's probation is rolled back to the other slot", async () => {
  await using node = createNodeWithBootstrap();
  const flags = ["--rollback-on", "crash"];
  const a = startContainer(node, "a", { version: "1.39.3", flags });
  await a.waitForLive(0);
  const b = startContainer(node, "b", { version: "1.40.2", flags });
  await waitUntilStandbyContainerPassesPreflight(b);
  const takeover = b.command("takeover", "--wait=probation");
  await b.waitForEvent("handoff_done");
  Deno.kill(b.findEnvoys().get(1)!, "SIGKILL");
  assert.match((await takeover).stderr, /probation_failed.*epoch 1 died/);
  await b.waitForEvent("handoff_live", ({ handoff }) => handoff === 2);
  assert.equal((await serverInfo({ port: node.adminPort })).version, "1.39.3");
  assert.equal(b.eventsNamed("epoch_spawned").length, 1);
});

Deno.test("`epochd rollback` undoes a takeover, and both slots show one history", async () => {
  await using node = createNodeWithBootstrap();
  const a = startContainer(node, "a", { version: "1.39.3" });
  await a.waitForLive(0);
  // The command waits until the first revision is written.
  await a.command("history");
  const b = startContainer(node, "b", { version: "1.40.2" });
  await waitUntilStandbyContainerPassesPreflight(b);
  assert.equal((await b.command("takeover", "--wait")).code, 0);
  await a.waitForEvent("standby_began");
  assert.match((await a.command("rollback")).stderr, /has no serving epoch here/);
  const { stdout, stderr } = await b.command("rollback", "--wait");
  assert.match(stdout, /^rolled back to revision 1\n[^]*slot b -> a/, stderr);
  assert.equal((await serverInfo({ port: node.adminPort })).version, "1.39.3");
  assert.match((await a.command("history", "--kind", "revision")).stdout, /\n\d+ \* .*\n\d+ .* rolled back /);
  assert.match((await a.command("rollback")).stderr, /no earlier revision/);
});

Deno.test("takeover --cold switches between slots with incompatible hot restart versions, and reverts on failure", async () => {
  await using node = createNodeWithBootstrap();
  const a = startContainer(node, "a");
  await a.waitForLive(0);
  const later = node.directory.at("later");
  const b = startContainer(node, "b", { envoyPath: installIncompatibleEnvoy(later) });
  // An earlier check passes if the serving Envoy's admin was too slow to report its version.
  await b.waitForEvent("standby_checked", ({ refusal }) => refusal === "hot_restart_version_differs");
  for (const [to, from] of [[b, a], [a, b]] as const) {
    const { code, stdout, stderr } = await to.command("takeover", "--cold", "--wait");
    assert.equal(code, 0, stderr);
    assert.match(stdout, /epoch 0 is LIVE .*, epoch 0 has already exited/);
    assert.deepEqual([from.eventsNamed("stopping_for_takeover").length, (await from.status()).phase], [
      1,
      "standing_by",
    ]);
    await until("the new slot is ready", async () => (await to.status()).ready);
  }
  // This Envoy passes preflight but exits at startup.
  installIncompatibleEnvoy(later, "exit 41");
  const { code, stderr } = await b.command("takeover", "--cold", "--wait");
  assert.equal(code, 1);
  assert.match(stderr, /refused \(child_died\)/);
  await until("slot a serves again", async () => (await a.status()).ready);
  assert.equal((await fetchOnce({ port: node.listenPort }, { path: "/direct" })).status, 200);
  // Both Envoy containers of the pod write to the same handoff history.
  const { stdout } = await a.command("history", "--kind", "handoff");
  assert.match(stdout, /\(slot b\) +failed .*child_died/);
  assert.ok(isAlive(a.pid ?? 0) && isAlive(b.pid ?? 0), "both containers must still be running");
});

Deno.test("a standby reports unknown until the serving Envoy's admin responds", async () => {
  await using node = createNodeWithBootstrap();
  const a = startContainer(node, "a", { watchdog: "10m" });
  await a.waitForLive(0);
  const pid = a.findEnvoys().get(0)!;
  Deno.kill(pid, "SIGSTOP");
  const b = startContainer(node, "b");
  try {
    assert.equal((await b.waitForEvent("standby_checked")).result, "unknown");
    const { step, note } = await b.status();
    assert.equal(step, "unknown");
    assert.match(String(note), /has not reported a hot restart version/);
  } finally {
    Deno.kill(pid, "SIGCONT");
  }
  await waitUntilStandbyContainerPassesPreflight(b);
  assert.equal((await b.status()).step, "able");
});

Deno.test("a standby with an incompatible hot restart version stays unable to take over after a bootstrap edit", async () => {
  await using node = createNodeWithBootstrap();
  await startContainer(node, "a").waitForLive(0);
  const b = startContainer(node, "b", { envoyPath: installIncompatibleEnvoy(node.directory.at("later")) });
  await b.waitForEvent("standby_checked");
  node.writeBootstrap("envoy", { generation: "edited" });
  await until("slot b has checked the edit", () => b.eventsNamed("standby_checked").length > 1);
  assert.equal(b.eventsNamed("standby_checked").at(-1)?.refusal, "hot_restart_version_differs");
});

Deno.test("a standby whose bootstrap references a missing file can take over once the file exists", async () => {
  await using node = createNodeWithBootstrap();
  await startContainer(node, "a").waitForLive(0);
  const bootstrapPath = node.writeBootstrap("own");
  const source = { path_config_source: { path: node.directory.at("late.yaml") } };
  Deno.writeTextFileSync(bootstrapPath, `\ndynamic_resources: ${JSON.stringify({ cds_config: source })}\n`, {
    append: true,
  });
  const b = startContainer(node, "b", { bootstrapPath });
  assert.equal((await b.waitForEvent("standby_checked")).refusal, "bootstrap_invalid");
  node.directory.write("late.yaml", "resources: []\n");
  await waitUntilStandbyContainerPassesPreflight(b);
  assert.equal((await b.status()).step, "able");
});
