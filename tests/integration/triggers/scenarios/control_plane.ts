/**
 * Handoffs while a real ADS server is down, slow or unresponsive. For a control plane that never worked, see
 * faults/scenarios/stuck.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { fetchStats } from "../../../support/envoy/admin.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import { startServingWithXds } from "../support/control_plane.ts";
import { listenWithFullBacklog } from "../support/full_backlog.ts";

const ALL_DYNAMIC_RESOURCES = /^listener dynamic-\d+ \(\S+\)(,cluster [\w-]+){3}$/;

/** Asserts that the handoff to `epoch` completes and that it has all the resources of its predecessor. */
async function assertServesAllResources(fixture: ScenarioFixture, epoch: number): Promise<void> {
  await fixture.waitForEvent("handoff_done", (event) => event.to === epoch, 0);
  await fixture.assertHealthy(epoch);
  assert.equal(fixture.countEvents("successor_incomplete"), 0);
}

export const scenarios: readonly Scenario[] = [
  ...ENVOY_VERSIONS.map((version): Scenario => ({
    name: `Envoy ${version}: a handoff waits while the control plane is down and continues when it returns`,
    async run(context) {
      const { fixture, xds } = await startServingWithXds(context, { envoyPath: envoyPath(version) });
      await fixture.sighupAndWait();
      await assertServesAllResources(fixture, 1);
      assert.equal(
        fixture.countEvents("control_plane_awaited"),
        0,
        "a handoff must not wait while the control plane is up",
      );
      await xds.stop();
      const since = fixture.getLogPosition();
      fixture.epochd.signal("SIGHUP");
      const awaited = await fixture.waitForEvent("control_plane_awaited", undefined, since);
      assert.deepEqual([awaited.epoch, awaited.timeoutMs], [1, 30_000]);
      assert.equal((await fixture.fetchStatus()).step, "awaiting_control_plane");
      assert.equal(fixture.countEvents("epoch_spawned", since), 0);
      await xds.start();
      await fixture.waitForEvent("handoff_live", undefined, since);
      await assertServesAllResources(fixture, 2);
      return "waited, then handed off with all resources";
    },
  })),
  {
    name: "a handoff is refused after control_plane_wait and retried automatically",
    async run(context) {
      const extraArguments = ["--control-plane-wait", "1s"];
      const { fixture, xds } = await startServingWithXds(context, { extraArguments });
      await xds.stop();
      const result = await fixture.epochd.command("restart", "--wait=live", "--json");
      assert.equal(result.code, 1);
      assert.equal(JSON.parse(result.stdout).refusal, "control_plane_unreachable");
      assert.match(result.stderr, /disconnected from its control plane/);
      const failed = await fixture.waitForEvent("handoff_failed", undefined, 0);
      assert.equal(failed.refusal, "control_plane_unreachable");
      await fixture.waitForEvent("retry_planned", undefined, 0);
      await fixture.waitForMoreRequests();
      assert.equal(fixture.countEvents("epoch_spawned"), 1);
      await xds.start();
      await fixture.waitForEvent("handoff_live", undefined, 0);
      await assertServesAllResources(fixture, 1);
      return "refused (control_plane_unreachable); a later retry succeeded";
    },
  },
  {
    name: "restart --force proceeds without the control plane and logs the missing resources",
    // Failures are expected, because the forced successor has no dynamic listener.
    mayFail: ["refused", "reset", "closed_early", "bad_status"],
    async run(context) {
      const { fixture, xds, dynamicTraffic } = await startServingWithXds(context, { initialFetchTimeoutMs: 1_000 });
      await xds.stop();
      const since = fixture.getLogPosition();
      const forced = fixture.epochd.command("restart", "--wait=live", "--force");
      assert.equal((await forced).code, 0);
      const event = await fixture.waitForEvent("successor_incomplete", undefined, since);
      assert.match(String(event.missing), ALL_DYNAMIC_RESOURCES);
      assert.equal(event.isAborted, false);
      assert.equal(fixture.countEvents("control_plane_awaited"), 0);
      await dynamicTraffic.stop();
      await fixture.waitForEvent("handoff_done", undefined, since);
      await fixture.assertHealthy(1);
      return "forced; logged the missing listener and clusters";
    },
  },
  {
    name: "restart --force succeeds even if another handoff is already waiting for the control plane",
    mayFail: ["refused", "reset", "closed_early", "bad_status"],
    async run(context) {
      const { fixture, xds, dynamicTraffic } = await startServingWithXds(context, {
        initialFetchTimeoutMs: 1_000,
        extraArguments: ["--control-plane-wait", "3s"],
      });
      await dynamicTraffic.stop();
      await xds.stop();
      fixture.epochd.signal("SIGHUP");
      await fixture.waitForEvent("control_plane_awaited", undefined, 0);
      const forced = await fixture.epochd.command("restart", "--wait=live", "--force");
      assert.equal(forced.code, 0, forced.stderr);
      await fixture.waitForEvent("handoff_done", undefined, 0);
      await fixture.assertHealthy(1);
      return "the forced restart succeeded";
    },
  },
  {
    name: "the old epoch keeps serving while a slow control plane delays its successor",
    async run(context) {
      const { fixture, xds } = await startServingWithXds(context);
      xds.setResponseMode({ delayMs: 1_500 });
      const live = await fixture.sighupAndWait();
      assert.ok(Number(live.tookMs) > 3_000, "listeners and routes must each have taken 1.5 s");
      await assertServesAllResources(fixture, 1);
      return "slow, but with all resources";
    },
  },
  {
    name: "without initial_fetch_timeout, a successor stuck on xDS times out and the next one gets all resources",
    async run(context) {
      const { fixture, xds } = await startServingWithXds(context, { initialFetchTimeoutMs: 0 });
      xds.setResponseMode("silent");
      await fixture.patchSettings({ live_timeout: "2s" });
      const failed = await fixture.sighupAndWait("handoff_failed");
      assert.equal(failed.refusal, "live_timeout");
      await fixture.patchSettings({ live_timeout: "60s" });
      xds.setResponseMode({ delayMs: 0 });
      await fixture.waitForEvent("handoff_live", undefined, 0);
      await until("all handoffs are done", async () => {
        const { phase, epochs } = await fixture.fetchStatus();
        return phase === "serving" && epochs.length === 1;
      });
      assert.equal(fixture.countEvents("successor_incomplete"), 0);
      await fixture.waitForMoreRequests();
      return "timed out (live_timeout); the next epoch had all resources";
    },
  },
  {
    name: "a successor that becomes LIVE without its resources after initial_fetch_timeout is aborted",
    async run(context) {
      const { fixture, xds } = await startServingWithXds(context, { initialFetchTimeoutMs: 500 });
      xds.setResponseMode("silent");
      assert.equal((await fixture.sighupAndWait("handoff_failed")).refusal, "successor_incomplete");
      const event = await fixture.waitForEvent("successor_incomplete", undefined, 0);
      assert.match(String(event.missing), ALL_DYNAMIC_RESOURCES);
      await fixture.assertHealthy(0);
      return "aborted; no request failed";
    },
  },
  {
    name: "a control plane that drops SYNs counts as down although Envoy reports connected_state 1",
    async run(context) {
      const { fixture, xds } = await startServingWithXds(context, { extraArguments: ["--control-plane-wait", "6s"] });
      await xds.stop();
      await using _host = await listenWithFullBacklog(xds.port);
      await until("Envoy reports connected_state 1", async () => {
        const found = await fetchStats({ port: fixture.adminPort }, "^control_plane.connected_state$");
        return found.get("control_plane.connected_state") === 1;
      });
      const since = fixture.getLogPosition();
      fixture.epochd.signal("SIGHUP");
      const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
      assert.equal(failed.refusal, "control_plane_unreachable");
      assert.equal(fixture.countEvents("epoch_spawned"), 1);
      return "refused (control_plane_unreachable)";
    },
  },
  {
    name: "handoffs never wait for file-based or REST xDS",
    async run(context) {
      const directory = context.use(tempDir());
      const none = JSON.stringify({ resources: [] });
      const files = {
        kind: "filesystem",
        ldsPath: directory.write("lds.json", none),
        cdsPath: directory.write("cds.json", none),
      } as const;
      // Nothing listens on this port, so Envoy starts after the timeout and keeps polling.
      const rest = { kind: "rest", port: freePort(), initialFetchTimeoutMs: 300 } as const;
      for (const xds of [files, rest]) {
        await Promise.all(ENVOY_VERSIONS.map(async (version) => {
          const traffic = { requestsPerSecond: 100 };
          const fixture = await context.startServing({ envoyPath: envoyPath(version), bootstrap: { xds }, traffic });
          await fixture.sighupAndWait();
          await assertServesAllResources(fixture, 1);
          assert.equal(fixture.countEvents("control_plane_awaited"), 0);
          await fixture.traffic.stop();
        }));
      }
      return "handed off immediately on all three Envoy versions";
    },
  },
];
