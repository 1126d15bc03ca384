/**
 * A supervisor is killed, and the next one must not trust the state that it left behind.
 *
 * @module
 */

import assert from "node:assert/strict";
import { listRelays } from "../../../support/envoy/relays.ts";
import { freePort } from "../../../support/ports.ts";
import { isAlive } from "../../../support/system/procfs.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { within } from "../../../support/until.ts";
import { startBlackHole } from "../../../support/xds/xds.ts";
import type { Scenario } from "../../faults/support/scenario.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import { startBlockedHandoff, startServingWithXds } from "../support/control_plane.ts";
import { existsSync } from "node:fs";

/** Kills epochd and waits for it to exit. Stop the traffic first, because its Envoys exit with it. */
async function killEpochd(fixture: ScenarioFixture): Promise<void> {
  fixture.epochd.signal("SIGKILL");
  await fixture.epochd.exit;
}

/** Returns the API sockets left by a killed epochd, after backdating them so that they count as stale. */
function backdateLeftoverSockets(fixture: ScenarioFixture): string[] {
  const run = fixture.epochd.apiSocket.replace(/\/[^/]*$/, "");
  const sockets = [...Deno.readDirSync(run)].map(({ name }) => `${run}/${name}`).filter((path) =>
    /api-\d+\.sock$/.test(path)
  );
  const minuteAgo = new Date(Date.now() - 60_000);
  for (const path of sockets) Deno.utimeSync(path, minuteAgo, minuteAgo);
  return sockets;
}

export const scenarios: readonly Scenario[] = [
  {
    name: "after epochd is killed, the next one removes the stale ready marker and API socket",
    async run(context) {
      const directory = context.use(tempDir());
      const first = await context.startServing({ directory });
      await first.assertHealthy(0);
      await first.traffic.stop();
      const envoy = first.getEpochPid(0);
      await killEpochd(first);
      assert.equal(first.hasReadyMarker(), true, "the killed epochd must have left its ready marker");
      const sockets = backdateLeftoverSockets(first);
      assert.equal(sockets.length, 1);

      // Keep the next Envoy from becoming LIVE, so that only stale state could make the service look ready.
      const blackHole = context.use(startBlackHole(freePort()));
      const xds = { kind: "ads", port: blackHole.port, initialFetchTimeoutMs: 0 } as const;
      const { baseId } = first.epochd;
      const second = context.startEpochd({ directory, baseId, bootstrap: { xds } });
      await second.waitForEvent("epoch_progress", undefined, 0);
      assert.equal(second.hasReadyMarker(), false);
      assert.equal(isAlive(envoy), false);
      await second.waitForEvent("api_listening", undefined, 0);
      assert.equal(existsSync(sockets[0]!), false);
      assert.equal((await second.fetchStatus()).ready, false);
      second.epochd.signal("SIGTERM");
      assert.equal((await within("epochd's exit", second.epochd.exit)).code, 0);

      const third = await context.startServing({ directory, baseId });
      await third.assertHealthy(0);
      assert.equal(await third.editBootstrapAndAwaitHandoff(), 1);
      return "never ready from stale state; the next epochd served";
    },
  },
  {
    name: "after epochd is killed during a handoff, both Envoys exit and the next epochd starts at epoch 0",
    async run(context) {
      const managed = await startServingWithXds(context, { initialFetchTimeoutMs: 0 });
      const { fixture, xds, dynamicTraffic } = managed;
      await startBlockedHandoff(managed);
      await Promise.all([fixture.traffic.stop(), dynamicTraffic.stop()]);
      const envoys = [fixture.getEpochPid(0), fixture.getEpochPid(1)];
      await killEpochd(fixture);
      xds.setResponseMode({ delayMs: 0 });
      const { baseId } = fixture.epochd;
      const next = await context.startServing({ baseId, bootstrap: { xds: { kind: "ads", port: xds.port } } });
      assert.deepEqual(envoys.map(isAlive), [false, false]);
      await next.assertHealthy(0);
      assert.equal(await next.editBootstrapAndAwaitHandoff(), 1);
      return "served as epoch 0 despite the dead child's INITIALIZING flag";
    },
  },
  {
    name: "after epochd is killed during a drain, all Envoys exit and the next epochd starts at epoch 0",
    mayFail: ["broken_stream"],
    async run(context) {
      const fixture = await context.startServing({ traffic: { newConnectionClients: 0, keepAliveClients: 0 } });
      for (let epoch = 0; epoch < 2; epoch++) await fixture.holdStreamAndHandOver();
      const envoys = [0, 1, 2].map((epoch) => fixture.getEpochPid(epoch));
      await killEpochd(fixture);
      const next = await context.startServing({ baseId: fixture.epochd.baseId });
      assert.deepEqual(envoys.filter(isAlive), []);
      await next.assertHealthy(0);
      return "served as epoch 0";
    },
  },
  {
    name: "the next epochd kills a leftover Envoy that did not exit with its supervisor",
    async run(context) {
      const fixture = await context.startServing();
      await fixture.traffic.stop();
      const envoy = fixture.getEpochPid(0);
      // A paused Envoy cannot act on its parent-death signal.
      Deno.kill(envoy, "SIGSTOP");
      await killEpochd(fixture);
      // Its relay would kill it too.
      for (const { pid } of listRelays(fixture.epochd.baseId)) Deno.kill(pid, "SIGKILL");
      const next = await context.startServing({ baseId: fixture.epochd.baseId });
      const { pids } = await next.waitForEvent("orphans_terminated", undefined, 0);
      assert.deepEqual(pids, [String(envoy)]);
      assert.equal(isAlive(envoy), false);
      await next.assertHealthy(0);
      return "leftover Envoy killed and logged; then served";
    },
  },
  {
    name: "epochd starts despite truncated snapshots and stray files in its state directory",
    async run(context) {
      const directory = context.use(tempDir());
      const first = await context.startServing({ directory });
      await first.traffic.stop();
      await killEpochd(first);
      const bootstraps = `${first.epochd.stateDir}/bootstrap`;
      const snapshot = [...Deno.readDirSync(bootstraps)].find(({ name }) => name.endsWith(".yaml"))?.name ?? "none";
      Deno.truncateSync(`${bootstraps}/${snapshot}`, 100);
      Deno.writeTextFileSync(`${bootstraps}/${snapshot}.1.0.tmp`, "half");
      Deno.writeTextFileSync(`${bootstraps}/${"0".repeat(64)}.yaml`, "of long ago");
      const next = await context.startServing({ directory, baseId: first.epochd.baseId });
      await next.assertHealthy(0);
      assert.equal(await next.editBootstrapAndAwaitHandoff(), 1);
      return "served despite the leftover files";
    },
  },
];
