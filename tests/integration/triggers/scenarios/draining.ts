/**
 * Shutdown with open connections, and the effect of a second SIGTERM. See also stopping.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { findEnvoyLogLines } from "../../fixture.ts";
import { adminRequest } from "../../../support/envoy/admin.ts";
import { fetchOnce, HttpConnection } from "../../../support/traffic/http_client.ts";
import { msBetween } from "../../../support/log_lines.ts";
import { freePort } from "../../../support/ports.ts";
import { until, within } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import type { ScenarioContext } from "../../faults/support/context.ts";
import { startBlockedHandoff, startServingWithXds } from "../support/control_plane.ts";

const LONG_DRAIN = { drainTimeMs: 60_000, parentShutdownTimeMs: 90_000 };

/** Replaces the background traffic with a generator that opens only the streams that the scenario requests. */
async function switchTrafficToLongLivedStreams(context: ScenarioContext, fixture: ScenarioFixture) {
  await fixture.traffic.stop();
  return context.startTraffic(fixture.listenPort, { newConnectionClients: 0, keepAliveClients: 0 });
}

async function assertExitsWithZero(fixture: ScenarioFixture): Promise<void> {
  assert.equal((await within("epochd's exit", fixture.epochd.exit)).code, 0);
  // This is epochd's last log line, so all others have been read after it.
  await fixture.waitForEvent("supervisor_exited", undefined, 0);
  assert.deepEqual(fixture.epochd.envoyPids(), []);
  assert.equal(fixture.hasReadyMarker(), false);
}

/** Lists in order the signals that epochd sent ("ending ROLE EPOCH") and the Envoy exits ("ended ROLE EPOCH"). */
function listSignalsAndExits(fixture: ScenarioFixture, since: number): string[] {
  return fixture.epochd.log.events.slice(since)
    .filter(({ event }) => event === "epoch_ending" || event === "epoch_exited")
    .map(({ event, role, epoch }) => `${event === "epoch_ending" ? "ending" : "ended"} ${role} ${epoch}`);
}

/**
 * Returns true if Envoy logged SIGTERM or SIGINT before its successor's Terminate request, on which it signals itself.
 */
function wasTerminatedByExternalSignal(fixture: ScenarioFixture, epoch: number): boolean {
  const log = findEnvoyLogLines(fixture.epochd, epoch).join("\n");
  const beforeTheRequest = log.split("shutting down due to child request")[0] ?? "";
  return /caught (ENVOY_)?SIG(TERM|INT)/.test(beforeTheRequest);
}

export const scenarios: readonly Scenario[] = [
  {
    name: "shutdown ends when the last stream finishes, ignoring idle admin connections",
    async run(context) {
      const fixture = await context.startServing(LONG_DRAIN);
      const streams = await switchTrafficToLongLivedStreams(context, fixture);
      const stream = streams.hold();
      await stream.opened;
      const scraper = context.use(await HttpConnection.open({ port: fixture.adminPort }));
      assert.equal((await scraper.request({ path: "/stats?filter=server.live" })).status, 200);
      fixture.epochd.signal("SIGTERM");
      await fixture.waitForEvent("drain_began", undefined, 0);
      await until("the stream continues during the drain", () => stream.received >= 40);
      assert.equal(scraper.reusable, true);
      assert.equal((await stream.finish()).kind, "complete");
      await assertExitsWithZero(fixture);
      const ended = await fixture.waitForEvent("drain_ended", undefined, 0);
      assert.deepEqual([ended.why, ended.connections], ["quiet", 0]);
      return "exited early; the stream completed";
    },
  },
  {
    name: "shutdown cuts endless HTTP and TCP connections at the drain time and logs how many",
    mayFail: ["broken_stream"],
    async run(context) {
      // epochd logs the last count before the deadline. Without statistics it counts in /proc/net/tcp, which took over
      // 2 s on a busy machine with the other tests' sockets in the table.
      const drainTimeMs = 10_000;
      const tcpProxyPort = freePort();
      const fixture = await context.startServing({
        drainTimeMs,
        parentShutdownTimeMs: 2 * drainTimeMs,
        bootstrap: { tcpProxyPort },
      });
      const streams = await switchTrafficToLongLivedStreams(context, fixture);
      const stream = streams.hold({ chunks: 10_000, everyMs: 50 });
      const raw = context.use(await HttpConnection.open({ port: tcpProxyPort }));
      assert.equal((await raw.request({ path: "/" })).status, 200);
      await stream.opened;
      const requestedMs = performance.now();
      fixture.epochd.signal("SIGTERM");
      await assertExitsWithZero(fixture);
      const ended = await fixture.waitForEvent("drain_ended", undefined, 0);
      assert.deepEqual([ended.why, ended.connections], ["time_over", 2]);
      assert.ok(performance.now() - requestedMs >= drainTimeMs, "epochd exited before the drain time");
      assert.equal((await stream.outcome).kind, "broken");
      return "2 connections cut at the drain time and logged";
    },
  },
  {
    name: "--pre-drain-delay fails health checks immediately but keeps serving until the drain starts",
    async run(context) {
      // The long drain ends as soon as the test stops the traffic.
      const fixture = await context.startServing({ ...LONG_DRAIN, extraArguments: ["--pre-drain-delay", "2s"] });
      fixture.epochd.signal("SIGTERM");
      const failing = await fixture.waitForEvent("drain_began", (event) => event.form === "fail_health", 0);
      await until("/ready returns 503", async () => {
        return (await adminRequest({ port: fixture.adminPort }, "/ready")).status === 503;
      });
      await until("the ready marker is removed", () => !fixture.hasReadyMarker());
      const { status, headers } = await fetchOnce({ port: fixture.listenPort }, { path: "/direct" });
      assert.deepEqual([status, headers.get("connection")], [200, "close"]);
      const draining = await fixture.waitForEvent("drain_began", (event) => event.form === "listeners", 0);
      assert.ok(msBetween(failing, draining) >= 1_900, "the drain started before the delay had passed");
      await fixture.traffic.stop();
      await assertExitsWithZero(fixture);
      return "not ready first, then drained";
    },
  },
  {
    name: "a second SIGTERM ends the pre-drain delay or the drain immediately",
    mayFail: ["broken_stream"],
    async run(context) {
      for (const extraArguments of [["--pre-drain-delay", "1h"], []]) {
        const fixture = await context.startServing({ ...LONG_DRAIN, extraArguments });
        const streams = await switchTrafficToLongLivedStreams(context, fixture);
        const stream = streams.hold({ chunks: 10_000, everyMs: 50 });
        await stream.opened;
        fixture.epochd.signal("SIGTERM");
        await fixture.waitForEvent("drain_began", undefined, 0);
        fixture.epochd.signal("SIGTERM");
        await assertExitsWithZero(fixture);
        assert.equal((await fixture.waitForEvent("drain_ended", undefined, 0)).why, "second_signal");
        assert.equal((await stream.outcome).kind, "broken");
      }
      return "exited immediately and logged the reason";
    },
  },
  {
    name: "on two SIGTERMs during a handoff drain, epochd signals the serving epoch before the predecessor",
    mayFail: ["broken_stream"],
    async run(context) {
      const fixture = await context.startServing(LONG_DRAIN);
      const streams = await switchTrafficToLongLivedStreams(context, fixture);
      const stream = streams.hold({ chunks: 10_000, everyMs: 50 });
      await stream.opened;
      await fixture.sighupAndWait();
      const since = fixture.getLogPosition();
      fixture.epochd.signal("SIGTERM");
      await fixture.waitForEvent("drain_began", undefined, since);
      assert.equal(stream.received > 0 && !wasTerminatedByExternalSignal(fixture, 0), true);
      fixture.epochd.signal("SIGTERM");
      await assertExitsWithZero(fixture);
      // A terminating Envoy first tells its parent to exit, so the two can be reaped in either order.
      const order = listSignalsAndExits(fixture, since);
      const findPosition = (entry: string) => order.includes(entry) ? order.indexOf(entry) : Infinity;
      assert.equal(order[0], "ending newest 1", order.join(", "));
      assert.ok(findPosition("ending predecessor 0") > findPosition("ended newest 1"), order.join(", "));
      assert.equal(wasTerminatedByExternalSignal(fixture, 0), false);
      return "the serving epoch was signalled and terminated its predecessor";
    },
  },
  {
    name: "one SIGTERM during a handoff drain lets the predecessor's stream finish",
    async run(context) {
      const fixture = await context.startServing({ drainTimeMs: 4_000, parentShutdownTimeMs: 5_000 });
      const streams = await switchTrafficToLongLivedStreams(context, fixture);
      const stream = streams.hold();
      await stream.opened;
      await fixture.sighupAndWait();
      const since = fixture.getLogPosition();
      fixture.epochd.signal("SIGTERM");
      assert.equal((await stream.finish()).kind, "complete");
      await assertExitsWithZero(fixture);
      assert.deepEqual(listSignalsAndExits(fixture, since), [
        "ended predecessor 0",
        "ending newest 1",
        "ended newest 1",
      ]);
      assert.equal(wasTerminatedByExternalSignal(fixture, 0), false);
      return "the predecessor exited without a signal from epochd";
    },
  },
  {
    name: "on two SIGTERMs while a successor initialises, the successor exits before the serving epoch is signalled",
    async run(context) {
      const managed = await startServingWithXds(context, { initialFetchTimeoutMs: 0 });
      const { fixture, dynamicTraffic } = managed;
      await startBlockedHandoff(managed);
      // Stop the traffic first, because a second SIGTERM may cut open connections.
      await Promise.all([fixture.traffic.stop(), dynamicTraffic.stop()]);
      const since = fixture.getLogPosition();
      fixture.epochd.signal("SIGTERM");
      await fixture.waitForEvent("stop_requested", undefined, since);
      fixture.epochd.signal("SIGTERM");
      await assertExitsWithZero(fixture);
      const order = listSignalsAndExits(fixture, since);
      assert.ok(order.indexOf("ended child 1") < order.indexOf("ending newest 0"), order.join(", "));
      return "the successor exited first";
    },
  },
];
