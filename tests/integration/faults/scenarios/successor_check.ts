/**
 * Successors that lack something which only the serving Envoy still has, and differences that the change explains.
 *
 * @module
 */

import assert from "node:assert/strict";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import type { Json } from "../../../support/envoy/listeners.ts";
import { renderFile, renderHosts, renderListener, TYPE } from "../../../support/envoy/resource_files.ts";
import { freePort } from "../../../support/ports.ts";
import { isAlive } from "../../../support/system/procfs.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { fetchOnce, HttpConnection } from "../../../support/traffic/http_client.ts";
import { endStreamAfterNextChunk, startUpstream } from "../../../support/traffic/upstream.ts";
import { until } from "../../../support/until.ts";
import { type XdsFileName, XdsFiles } from "../../../support/xds/files.ts";
import { LDS } from "../../../support/xds/resources.ts";
import { startXdsServer } from "../../../support/xds/server.ts";
import { assertStreamCompletes } from "../../fixture.ts";
import { startServingWithXds } from "../../triggers/support/control_plane.ts";
import type { FixtureOptions, ScenarioContext } from "../support/context.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";
import { waitUntilOnlyOneEpochAccepts } from "../../draining/helpers.ts";
import { serverInfo } from "../../../support/envoy/admin.ts";

function createFiles(context: ScenarioContext, clusterFields?: string): XdsFiles {
  const upstreamPort = freePort();
  context.use(startUpstream(upstreamPort));
  return new XdsFiles(context.use(tempDir()), upstreamPort, clusterFields);
}

function startWithFiles(context: ScenarioContext, files: XdsFiles, options: FixtureOptions = {}) {
  return context.startServing({ bootstrap: { change: files.addToBootstrap }, ...options });
}

/** Runs `trigger` and asserts that the handoff is aborted for these resources. The default trigger is SIGHUP. */
async function assertAborted(
  fixture: ScenarioFixture,
  missing: readonly string[],
  trigger = () => fixture.epochd.signal("SIGHUP"),
): Promise<void> {
  const since = fixture.getLogPosition();
  trigger();
  const failed = await waitForOutcome(fixture, since);
  assert.equal(failed.refusal, "successor_incomplete", JSON.stringify(failed));
  const event = await fixture.waitForEvent("successor_incomplete", undefined, since);
  assert.deepEqual([event.missing, event.isAborted], [missing, true]);
}

/** Runs `trigger` and asserts that the handoff is committed after a full comparison. */
async function assertCommitted(fixture: ScenarioFixture, trigger = () => fixture.epochd.signal("SIGHUP")) {
  const since = fixture.getLogPosition();
  trigger();
  const outcome = await waitForOutcome(fixture, since);
  assert.equal(outcome.event, "handoff_live", JSON.stringify(outcome));
  assert.equal(fixture.countEvents("successor_unchecked", since), 0);
}

function waitForOutcome(fixture: ScenarioFixture, since: number) {
  return until(
    "the handoff is committed or has failed",
    () => fixture.epochd.log.events.slice(since).find(({ event }) => /^handoff_(live|failed)$/.test(String(event))),
  );
}

export const scenarios: readonly Scenario[] = [{
  name: "a successor that reads an emptied LDS file is aborted, also after an unrelated edit, and no request fails",
  async run(context) {
    const files = createFiles(context);
    const fixture = await startWithFiles(context, files);
    const traffic = context.startTraffic(files.listenPort, { path: "/" });
    const streams = [traffic.hold(), fixture.traffic.hold()];
    await Promise.all(streams.map(({ opened }) => opened));
    const missing = [`listener web (127.0.0.1:${files.listenPort})`];
    files.writeInPlace("lds");
    await assertAborted(fixture, missing);
    await assertAborted(fixture, missing, () => fixture.writeBootstrap({ generation: "unrelated" }));
    const { epochs } = await fixture.assertHealthy(0);
    assert.equal(epochs[0]?.pid, fixture.getEpochPid(0));
    for (const stream of streams) await assertStreamCompletes(stream);
    files.restore("lds");
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "aborted twice; epoch 0 kept its listener and its streams";
  },
}, {
  name: "a successor without routes, a filter, a secret, endpoints or clusters is aborted, and only its requests fail",
  mayFail: ["bad_status"],
  async run(context) {
    const files = createFiles(context);
    const fixture = await startWithFiles(context, files, { envoyPath: envoyPath("1.38.3"), drainTimeMs: 60_000 });
    const traffic = context.startTraffic(files.listenPort, { path: "/" });
    const cases: readonly [XdsFileName, string | undefined, ...string[]][] = [
      ["rds", undefined, "route configuration main"],
      ["rds", renderFile([TYPE.routes, "name: main"]), "route configuration main"],
      ["ecds", undefined, "filter configuration lua"],
      ["sds", undefined, "secret ca"],
      ["eds", renderFile([TYPE.endpoints, "cluster_name: backend"]), "healthy hosts in cluster backend"],
      ["cds", undefined, "cluster backend", "cluster tls"],
    ];
    for (const [name, text, ...missing] of cases) {
      files.writeInPlace(name, text);
      await assertAborted(fixture, missing);
      files.restore(name);
      await waitUntilOnlyOneEpochAccepts({ listener: { port: files.listenPort } }, fixture.epochd, 0);
      await fixture.waitForMoreRequests(10);
      const { requests, failed } = traffic.snapshot();
      await until("30 more requests were sent", () => traffic.snapshot().requests >= requests + 30);
      assert.equal(traffic.snapshot().failed, failed, `requests still failed after the abort for ${name}`);
    }
    await fixture.assertHealthy(0);
    assert.equal(fixture.traffic.snapshot().failed, 0);
    return `aborted ${cases.length} times; no request failed after an abort`;
  },
}, {
  name: "an edit of a resource or of its config source explains what the successor lacks, and --force overrides",
  async run(context) {
    const files = createFiles(context);
    const unnamed = renderListener(undefined, "", '""').replace("port_value: 0", `port_value: ${freePort()}`);
    files.writeInPlace("lds", files.original.lds + renderFile([TYPE.listener, unnamed]).replace("resources:\n", ""));
    const fixture = await startWithFiles(context, files, {
      envoyPath: envoyPath("1.39.3"),
      bootstrap: { change: files.addToBootstrap, extraListenPorts: [freePort()] },
    });
    // A static listener is removed, and the unnamed one gets another random name.
    await assertCommitted(fixture, () => fixture.writeBootstrap({ extraListenPorts: [] }));
    // One listener is taken out of the file, and a cluster no longer uses EDS.
    files.restore("lds");
    files.writeInPlace("cds", renderFile([TYPE.cluster, "name: backend"]));
    await assertCommitted(fixture);
    const empty = fixture.directory.write("empty.yaml", "resources: []\n");
    const change = (bootstrap: Json) => {
      files.addToBootstrap(bootstrap);
      bootstrap.dynamic_resources.cds_config.path_config_source.path = empty;
    };
    await assertCommitted(fixture, () => fixture.writeBootstrap({ extraListenPorts: [], change }));
    assert.equal(fixture.countEvents("successor_incomplete"), 0);
    files.writeInPlace("lds");
    const refused = await fixture.epochd.command("restart", "--wait=live");
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /successor_incomplete.*lacked listener web .*restart --force/);
    const forced = await fixture.epochd.command("restart", "--force", "--wait=live");
    assert.equal(forced.code, 0, forced.stderr);
    await fixture.waitForEvent("successor_incomplete", ({ isAborted }) => isAborted === false, 0);
    await fixture.assertHealthy(4);
    return "committed three explained changes and a forced one";
  },
}, {
  name: "a listener that the control plane withholds aborts a handoff, unless it was removed or the node was edited",
  async run(context) {
    const { fixture, xds, snapshot } = await startServingWithXds(context, { usesEdsAndEcds: true });
    const port = freePort();
    const addListener = async () => {
      xds.serve({ ...snapshot, listenPorts: [...snapshot.listenPorts, port] });
      await until("the listener serves", () => fetchOnce({ port }, { path: "/" }));
      xds.serveToNewStreams(snapshot);
    };
    await addListener();
    await assertAborted(fixture, [`listener dynamic-${port} (127.0.0.1:${port})`]);
    // The predecessor gets the removal only after the successor has accepted it.
    const seen = xds.requests.length;
    await Promise.all([
      assertCommitted(fixture),
      until(
        "the successor has its listeners",
        () => xds.requests.slice(seen).some(({ type, version }) => type === LDS && version !== ""),
      ).then(() => xds.serve(snapshot)),
    ]);
    await fixture.assertHealthy(1);
    await addListener();
    await assertCommitted(fixture, () => fixture.writeBootstrap({ change: (it) => it.node.cluster = "other" }));
    return "aborted once, committed twice";
  },
}, {
  name: "clusters and virtual hosts that were loaded on demand do not abort a handoff",
  async run(context) {
    const [files, port] = [createFiles(context), freePort()];
    const onDemand = `{name: on_demand, typed_config: {"@type": type.googleapis.com/` +
      "envoy.extensions.filters.http.on_demand.v3.OnDemand, odcds: {source: {ads: {}}}}}, ";
    const vhds = "vhds: {config_source: {initial_fetch_timeout: 0.1s, api_config_source: " +
      "{api_type: DELTA_GRPC, grpc_services: [{envoy_grpc: {cluster_name: xds}}]}}}";
    files.writeInPlace("lds", files.original.lds.replace("{name: router", `${onDemand}{name: router`));
    files.writeInPlace("rds", renderFile([TYPE.routes, `name: main, ${vhds}, ${renderHosts("cluster: dynamic")}`]));
    files.writeInPlace("cds");
    const upstreamPort = freePort();
    context.use(startUpstream(upstreamPort));
    context.use(await startXdsServer(port, { listenPorts: [], upstreamPort, generation: "xds" }));
    const change = (bootstrap: Json) => {
      const { ads_config } = bootstrap.dynamic_resources;
      files.addToBootstrap(bootstrap);
      bootstrap.dynamic_resources.ads_config = ads_config;
    };
    const fixture = await context.startServing({ bootstrap: { xds: { kind: "ads", port, isDelta: true }, change } });
    await until(
      "the cluster is loaded on demand",
      async () => (await fetchOnce({ port: files.listenPort }, { path: "/" })).status === 200,
    );
    files.writeInPlace("rds", renderFile([TYPE.routes, `name: main, ${vhds}`]));
    await assertCommitted(fixture);
    return "committed";
  },
}, {
  name: "a stream that an aborted successor has accepted completes",
  async run(context) {
    // The check waits 5 s for the hosts of a cluster that does not warm, which leaves time to open the stream.
    const files = createFiles(context, "wait_for_warm_on_init: false,");
    const fixture = await startWithFiles(context, files, { drainTimeMs: 60_000 });
    files.writeInPlace("eds");
    fixture.writeBootstrap({ generation: "aborted" });
    using connection = await until("a connection reaches the successor", async () => {
      const opened = await HttpConnection.open({ port: fixture.listenPort });
      if ((await opened.request({ path: "/direct" })).headers.get("x-generation") === "aborted") return opened;
      opened.close();
    });
    const name = crypto.randomUUID();
    let pieces = 0;
    const stream = connection.request({
      path: `/stream?chunks=Infinity&everyMs=50&name=${name}`,
      onPiece: () => pieces++,
      stallMs: 20_000,
    });
    await fixture.waitForEvent("successor_incomplete", undefined, 0);
    const wanted = pieces + 15;
    await Promise.race([stream, until("the stream has continued", () => pieces >= wanted)]);
    assert.equal((await fixture.waitForEvent("handoff_failed", undefined, 0)).refusal, "successor_incomplete");
    const abortedPid = fixture.getEpochPid(1);

    // The next change does not wait for the aborted successor, and gets the same number.
    const since = fixture.getLogPosition();
    files.restore("eds");
    fixture.writeBootstrap({ generation: "next" });
    await fixture.waitForEvent("handoff_live", ({ to }) => to === 1, since);
    assert.ok(isAlive(abortedPid));
    // The aborted successor must not get the admin address, although its parent is draining now.
    for (let request = 0; request < 20; request++) {
      assert.equal((await serverInfo(fixture.admin)).state, "LIVE");
    }
    endStreamAfterNextChunk(name);
    assert.equal((await stream).status, 200);
    connection.close();
    await fixture.waitForEvent("epoch_exited", ({ pid }) => pid === abortedPid, since);
    assert.equal(fixture.countEvents("drain_cut"), 0);
    await fixture.assertHealthy(1);
    return "the next change was applied meanwhile, and the successor was terminated after its stream had ended";
  },
}];
