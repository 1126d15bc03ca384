/**
 * Handoffs while a real ADS server is down, slow or unresponsive. For a control plane that never worked, see
 * faults/scenarios/stuck.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { stats } from "../../../support/envoy/admin.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../../support/envoy/envoys.ts";
import { fetchOnce } from "../../../support/traffic/http_client.ts";
import { freePort } from "../../../support/ports.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { Scene } from "../../faults/support/scene.ts";
import { serveManaged } from "../support/control_plane.ts";
import { setLiveTimeout } from "../support/live_timeout.ts";
import { fullBacklog } from "../support/full_backlog.ts";

/** Asserts that the handoff to `epoch` completes and that it has as many listeners and clusters as its predecessor. */
async function serves(scene: Scene, epoch: number): Promise<void> {
  await scene.event("handoff_done", (event) => event.to === epoch, 0);
  await scene.unharmed(epoch);
  assert.equal(scene.count("successor_has_fewer"), 0);
}

export const scenarios: readonly Scenario[] = [
  ...ENVOY_VERSIONS.map((version): Scenario => ({
    name: `Envoy ${version}: a handoff waits while the control plane is down and continues when it returns`,
    async run(stage) {
      const { scene, xds } = await serveManaged(stage, { envoyPath: envoyPath(version) });
      await scene.hup();
      await serves(scene, 1);
      assert.equal(scene.count("control_plane_awaited"), 0, "a handoff must not wait while the control plane is up");
      await xds.stop();
      const since = scene.mark();
      scene.epochd.signal("SIGHUP");
      const awaited = await scene.event("control_plane_awaited", undefined, since);
      assert.deepEqual([awaited.epoch, awaited.boundMs], [1, 30_000]);
      assert.equal((await scene.shown()).step, "awaiting_control_plane");
      assert.equal(scene.count("epoch_spawned", since), 0);
      await xds.start();
      await scene.event("handoff_live", undefined, since);
      await serves(scene, 2);
      return "waited, then handed off with all resources";
    },
  })),
  {
    name: "a handoff is refused after control_plane_wait and retried automatically",
    async run(stage) {
      const extraArguments = ["--control-plane-wait", "1s"];
      const { scene, xds } = await serveManaged(stage, { extraArguments });
      await xds.stop();
      const asked = await scene.epochd.command("restart", "--wait=live", "--json");
      assert.equal(asked.code, 1);
      assert.equal(JSON.parse(asked.stdout).refusal, "control_plane_away");
      assert.match(asked.stderr, /disconnected from its control plane/);
      const failed = await scene.event("handoff_failed", undefined, 0);
      assert.equal(failed.refusal, "control_plane_away");
      await scene.event("retry_planned", undefined, 0);
      await scene.goesOn();
      assert.equal(scene.count("epoch_spawned"), 1);
      await xds.start();
      await scene.event("handoff_live", undefined, 0);
      await serves(scene, 1);
      return "refused (control_plane_away); a later retry succeeded";
    },
  },
  {
    name: "restart --force proceeds without the control plane and logs the missing resources",
    // Failures are expected, because the forced successor has no dynamic listener.
    mayFail: ["refused", "reset", "closed_early", "bad_status"],
    async run(stage) {
      const { scene, xds, dynamic } = await serveManaged(stage, { initialFetchTimeoutMs: 1_000 });
      await xds.stop();
      const since = scene.mark();
      const forced = scene.epochd.command("restart", "--wait=live", "--force");
      assert.equal((await forced).code, 0);
      const told = await scene.event("successor_has_fewer", undefined, since);
      // Before the restart there are two listeners (static, dynamic) and five clusters (upstream, xds, three dynamic).
      assert.deepEqual([told.listeners, told.clusters], [[2, 1], [5, 2]]);
      assert.equal(told.level, "warn");
      assert.equal(scene.count("control_plane_awaited"), 0);
      await dynamic.stop();
      await scene.event("handoff_done", undefined, since);
      await scene.unharmed(1);
      return "forced; logged the drop from 2 to 1 listeners and 5 to 2 clusters";
    },
  },
  {
    name: "restart --force succeeds even if another handoff is already waiting for the control plane",
    mayFail: ["refused", "reset", "closed_early", "bad_status"],
    async run(stage) {
      const { scene, xds, dynamic } = await serveManaged(stage, {
        initialFetchTimeoutMs: 1_000,
        extraArguments: ["--control-plane-wait", "3s"],
      });
      await dynamic.stop();
      await xds.stop();
      scene.epochd.signal("SIGHUP");
      await scene.event("control_plane_awaited", undefined, 0);
      const forced = await scene.epochd.command("restart", "--wait=live", "--force");
      assert.equal(forced.code, 0, forced.stderr);
      await scene.event("handoff_done", undefined, 0);
      await scene.unharmed(1);
      return "forced";
    },
  },
  {
    name: "the old epoch keeps serving while a slow control plane delays its successor",
    async run(stage) {
      const { scene, xds } = await serveManaged(stage);
      xds.pace({ delayMs: 1_500 });
      const live = await scene.hup();
      assert.ok(Number(live.tookMs) > 3_000, "listeners and routes must each have taken 1.5 s");
      await serves(scene, 1);
      return "slow, but with all resources";
    },
  },
  {
    name: "without initial_fetch_timeout, a successor stuck on xDS times out and the next one gets all resources",
    async run(stage) {
      const { scene, xds } = await serveManaged(stage, { initialFetchTimeoutMs: 0 });
      xds.pace("silent");
      await setLiveTimeout(scene, "2s");
      const failed = await scene.hup("handoff_failed");
      assert.equal(failed.refusal, "live_timeout");
      await setLiveTimeout(scene, "60s");
      xds.pace({ delayMs: 0 });
      await scene.event("handoff_live", undefined, 0);
      await until("all handoffs are done", async () => {
        const { phase, epochs } = await scene.shown();
        return phase === "serving" && epochs.length === 1;
      });
      assert.equal(scene.count("successor_has_fewer"), 0);
      await scene.goesOn();
      return "timed out (live_timeout); the next epoch had all resources";
    },
  },
  {
    name: "a successor that becomes LIVE with fewer resources after initial_fetch_timeout is logged",
    // epochd cannot prevent these failures: the bootstrap's initial_fetch_timeout lets Envoy start without resources.
    mayFail: ["refused", "reset", "closed_early", "bad_status"],
    async run(stage) {
      const { scene, xds, dynamic, snapshot } = await serveManaged(stage, { initialFetchTimeoutMs: 500 });
      xds.pace("silent");
      const since = scene.mark();
      await scene.hup();
      const told = await scene.event("successor_has_fewer", undefined, since);
      assert.deepEqual([told.listeners, told.clusters], [[2, 1], [5, 2]]);
      await dynamic.stop();
      xds.pace({ delayMs: 0 });
      await until("the dynamic listener serves again", async () => {
        return (await fetchOnce({ port: snapshot.listenPorts[0]! }, { path: "/" })).status === 200;
      });
      return "logged the drop from 2 to 1 listeners and 5 to 2 clusters";
    },
  },
  {
    name: "a control plane that drops SYNs counts as down although Envoy reports connected_state 1",
    async run(stage) {
      const { scene, xds } = await serveManaged(stage, { extraArguments: ["--control-plane-wait", "6s"] });
      await xds.stop();
      await using _host = await fullBacklog(xds.port);
      await until("Envoy reports connected_state 1", async () => {
        const found = await stats({ port: scene.adminPort }, "^control_plane.connected_state$");
        return found.get("control_plane.connected_state") === 1;
      });
      const since = scene.mark();
      scene.epochd.signal("SIGHUP");
      const failed = await scene.event("handoff_failed", undefined, since);
      assert.equal(failed.refusal, "control_plane_away");
      assert.equal(scene.count("epoch_spawned"), 1);
      return "refused (control_plane_away)";
    },
  },
  {
    name: "handoffs never wait for file-based or REST xDS",
    async run(stage) {
      const directory = stage.use(tempDir());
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
          const scene = await stage.serve({ envoyPath: envoyPath(version), bootstrap: { xds }, traffic });
          await scene.hup();
          await serves(scene, 1);
          assert.equal(scene.count("control_plane_awaited"), 0);
          await scene.traffic.stop();
        }));
      }
      return "handed off immediately on all three Envoy versions";
    },
  },
];
