/**
 * Shutdown with open connections, and the effect of a second SIGTERM. See also stopping.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { adminRequest } from "../../../support/envoy/admin.ts";
import { fetchOnce, HttpConnection } from "../../../support/traffic/http_client.ts";
import { msBetween } from "../../../support/log_lines.ts";
import { freePort } from "../../../support/ports.ts";
import { until, within } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { Scene } from "../../faults/support/scene.ts";
import type { Stage } from "../../faults/support/stage.ts";
import { childHeldBack, serveManaged } from "../support/control_plane.ts";

const LONG = { drainTimeMs: 60_000, parentShutdownTimeMs: 90_000 };

/** Replaces the background traffic with a generator that opens only the streams that the scenario requests. */
async function onlyStreams(stage: Stage, scene: Scene) {
  await scene.traffic.stop();
  return stage.load(scene.listenPort, { newConnectionClients: 0, keepAliveClients: 0 });
}

async function endsWith0(scene: Scene): Promise<void> {
  assert.equal((await within("epochd's exit", scene.epochd.exit)).code, 0);
  // This is epochd's last log line, so all others have been read after it.
  await scene.event("supervisor_ended", undefined, 0);
  assert.deepEqual(scene.epochd.envoyPids(), []);
  assert.equal(scene.hasMarker(), false);
}

/** Lists in order the signals that epochd sent ("ending ROLE EPOCH") and the Envoy exits ("ended ROLE EPOCH"). */
function ends(scene: Scene, since: number): string[] {
  return scene.epochd.log.events.slice(since)
    .filter(({ event }) => event === "epoch_ending" || event === "epoch_exited")
    .map(({ event, role, epoch }) => `${event === "epoch_ending" ? "ending" : "ended"} ${role} ${epoch}`);
}

/**
 * Returns true if Envoy logged SIGTERM or SIGINT before its successor's Terminate request, on which it signals itself.
 */
function wasSignalled(scene: Scene, epoch: number): boolean {
  const said = scene.epochd.log.envoyLines.filter((line) => line.includes(`[epoch ${epoch}]`)).join("\n");
  const beforeTheRequest = said.split("shutting down due to child request")[0] ?? "";
  return /caught (ENVOY_)?SIG(TERM|INT)/.test(beforeTheRequest);
}

export const scenarios: readonly Scenario[] = [
  {
    name: "shutdown ends when the last stream finishes, ignoring idle admin connections",
    async run(stage) {
      const scene = await stage.serve(LONG);
      const streams = await onlyStreams(stage, scene);
      const stream = streams.hold();
      await stream.opened;
      const scraper = stage.use(await HttpConnection.open({ port: scene.adminPort }));
      assert.equal((await scraper.request({ path: "/stats?filter=server.live" })).status, 200);
      scene.epochd.signal("SIGTERM");
      await scene.event("drain_began", undefined, 0);
      await until("the stream continues during the drain", () => stream.received >= 40);
      assert.equal(scraper.reusable, true);
      assert.equal((await stream.finish()).kind, "complete");
      await endsWith0(scene);
      const ended = await scene.event("drain_ended", undefined, 0);
      assert.deepEqual([ended.why, ended.connections], ["quiet", 0]);
      return "exited early; the stream completed";
    },
  },
  {
    name: "shutdown cuts endless HTTP and TCP connections at the drain time and logs how many",
    mayFail: ["broken_stream"],
    async run(stage) {
      const tcpProxyPort = freePort();
      const scene = await stage.serve({
        drainTimeMs: 2_000,
        parentShutdownTimeMs: 4_000,
        bootstrap: { tcpProxyPort },
      });
      const streams = await onlyStreams(stage, scene);
      const stream = streams.hold({ chunks: 10_000, everyMs: 50 });
      const raw = stage.use(await HttpConnection.open({ port: tcpProxyPort }));
      assert.equal((await raw.request({ path: "/" })).status, 200);
      await stream.opened;
      const askedMs = performance.now();
      scene.epochd.signal("SIGTERM");
      await endsWith0(scene);
      const ended = await scene.event("drain_ended", undefined, 0);
      assert.deepEqual([ended.why, ended.connections], ["time_over", 2]);
      assert.ok(performance.now() - askedMs >= 2_000, "epochd exited before the drain time");
      assert.equal((await stream.outcome).kind, "broken");
      return "2 connections cut at the drain time and logged";
    },
  },
  {
    name: "--pre-drain-delay fails health checks immediately but keeps serving until the drain starts",
    async run(stage) {
      // The long drain ends as soon as the test stops the traffic.
      const scene = await stage.serve({ ...LONG, extraArguments: ["--pre-drain-delay", "2s"] });
      scene.epochd.signal("SIGTERM");
      const failing = await scene.event("drain_began", (event) => event.form === "fail_health", 0);
      await until("/ready returns 503", async () => {
        return (await adminRequest({ port: scene.adminPort }, "/ready")).status === 503;
      });
      await until("the ready marker is removed", () => !scene.hasMarker());
      const { status, headers } = await fetchOnce({ port: scene.listenPort }, { path: "/direct" });
      assert.deepEqual([status, headers.get("connection")], [200, "close"]);
      const draining = await scene.event("drain_began", (event) => event.form === "listeners", 0);
      assert.ok(msBetween(failing, draining) >= 1_900, "the drain started before the delay had passed");
      await scene.traffic.stop();
      await endsWith0(scene);
      return "not ready first, then drained";
    },
  },
  {
    name: "a second SIGTERM ends the pre-drain delay or the drain immediately",
    mayFail: ["broken_stream"],
    async run(stage) {
      for (const extraArguments of [["--pre-drain-delay", "1h"], []]) {
        const scene = await stage.serve({ ...LONG, extraArguments });
        const streams = await onlyStreams(stage, scene);
        const stream = streams.hold({ chunks: 10_000, everyMs: 50 });
        await stream.opened;
        scene.epochd.signal("SIGTERM");
        await scene.event("drain_began", undefined, 0);
        scene.epochd.signal("SIGTERM");
        await endsWith0(scene);
        assert.equal((await scene.event("drain_ended", undefined, 0)).why, "asked_twice");
        assert.equal((await stream.outcome).kind, "broken");
      }
      return "exited immediately and logged the reason";
    },
  },
  {
    name: "on two SIGTERMs during a handoff drain, epochd signals the serving epoch before the predecessor",
    mayFail: ["broken_stream"],
    async run(stage) {
      const scene = await stage.serve(LONG);
      const streams = await onlyStreams(stage, scene);
      const stream = streams.hold({ chunks: 10_000, everyMs: 50 });
      await stream.opened;
      await scene.hup();
      const since = scene.mark();
      scene.epochd.signal("SIGTERM");
      await scene.event("drain_began", undefined, since);
      assert.equal(stream.received > 0 && !wasSignalled(scene, 0), true);
      scene.epochd.signal("SIGTERM");
      await endsWith0(scene);
      // A terminating Envoy first tells its parent to exit, so the two can be reaped in either order.
      const order = ends(scene, since);
      const at = (what: string) => order.includes(what) ? order.indexOf(what) : Infinity;
      assert.equal(order[0], "ending newest 1", order.join(", "));
      assert.ok(at("ending predecessor 0") > at("ended newest 1"), order.join(", "));
      assert.equal(wasSignalled(scene, 0), false);
      return "the serving epoch was signalled and terminated its predecessor";
    },
  },
  {
    name: "one SIGTERM during a handoff drain lets the predecessor's stream finish",
    async run(stage) {
      const scene = await stage.serve({ drainTimeMs: 4_000, parentShutdownTimeMs: 5_000 });
      const streams = await onlyStreams(stage, scene);
      const stream = streams.hold();
      await stream.opened;
      await scene.hup();
      const since = scene.mark();
      scene.epochd.signal("SIGTERM");
      assert.equal((await stream.finish()).kind, "complete");
      await endsWith0(scene);
      assert.deepEqual(ends(scene, since), ["ended predecessor 0", "ending newest 1", "ended newest 1"]);
      assert.equal(wasSignalled(scene, 0), false);
      return "the predecessor exited without a signal from epochd";
    },
  },
  {
    name: "on two SIGTERMs while a successor initialises, the successor exits before the serving epoch is signalled",
    async run(stage) {
      const managed = await serveManaged(stage, { initialFetchTimeoutMs: 0 });
      const { scene, dynamic } = managed;
      await childHeldBack(managed);
      // Stop the traffic first, because a second SIGTERM may cut open connections.
      await Promise.all([scene.traffic.stop(), dynamic.stop()]);
      const since = scene.mark();
      scene.epochd.signal("SIGTERM");
      await scene.event("stop_asked", undefined, since);
      scene.epochd.signal("SIGTERM");
      await endsWith0(scene);
      const order = ends(scene, since);
      assert.ok(order.indexOf("ended child 1") < order.indexOf("ending newest 0"), order.join(", "));
      return "the successor exited first";
    },
  },
];
