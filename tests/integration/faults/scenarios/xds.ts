/**
 * Rejected, unanswered and missing xDS resources from a real ADS server. For control plane outages during a handoff,
 * see triggers/scenarios/control_plane.ts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { ARE_STATS_OFF } from "../../../support/envoy/bootstrap.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";
import { LDS, RDS } from "../../../support/xds/resources.ts";
import { startXdsServer } from "../../../support/xds/server.ts";
import { startServingWithXds } from "../../triggers/support/control_plane.ts";
import type { Scenario } from "../support/scenario.ts";

export const scenarios: readonly Scenario[] = [{
  name: "a restart is refused while the serving Envoy has rejected an xDS update, and runs after the next valid one",
  async run(context) {
    const { fixture, xds, snapshot } = await startServingWithXds(context);
    const since = fixture.getLogPosition();
    for (
      const [broken, name] of [[RDS, /^http\.dynamic_\d+\.rds\.routes$/], [LDS, /\blistener_manager\.lds\b/]] as const
    ) {
      // Envoy reports rejected routes only through counters.
      if (broken === RDS && ARE_STATS_OFF) continue;
      const begun = fixture.getLogPosition();
      xds.serve({ ...snapshot, broken });
      await fixture.waitForEvent("update_rejected", ({ subscriptions }) => name.test(String(subscriptions)), begun);
      const { code, stderr } = await fixture.epochd.command("restart", "--wait=live");
      assert.equal(code, 1);
      assert.match(stderr, /resource_rejected\): epoch 0 rejected the last update of /);
      if (broken === LDS) assert.match(stderr, /lds \(dynamic-\d+: Didn't find a registered implementation.*Ruter'\)/);
    }
    assert.deepEqual((await fixture.fetchStatus()).refused.map(({ refusal }) => refusal.name), ["resource_rejected"]);
    const { stdout } = await fixture.epochd.command("status");
    const clusters = ARE_STATS_OFF ? "number of clusters unknown" : "5 clusters";
    assert.match(stdout, new RegExp(`2 listeners, ${clusters}, control plane connected for `));
    assert.match(stdout, /rejected the last update of listener_manager\.lds/);
    assert.equal(fixture.countEvents("epoch_spawned", since), 0);
    xds.serve(snapshot);
    await fixture.waitForEvent("handoff_live", undefined, since);
    await fixture.assertHealthy(1);
    return "refused in preflight; the handoff ran after the valid update";
  },
}, {
  name: "a successor that gets no RDS response is killed before it serves without routes",
  async run(context) {
    const { fixture, xds } = await startServingWithXds(context, { routesTimeoutS: 12 });
    xds.setResponseMode({ silent: RDS });
    const failed = await fixture.assertServingEpochUnaffected(() => fixture.sighupAndWait("handoff_failed"));
    assert.equal(failed.refusal, "control_plane_silent");
    assert.match(
      String(failed.detail),
      /^epoch 1 got no response from its control plane for (http\.dynamic_\d+\.)?rds\.routes, /,
    );
    xds.setResponseMode({ delayMs: 0 });
    await fixture.sighupAndWait();
    await fixture.assertHealthy(1);
    return "killed before LIVE; the next epoch had all routes";
  },
}, {
  name: "a service whose listeners all come from ADS is ready only while it has a listener",
  async run(context) {
    const [port, listenPort] = [freePort(), freePort()];
    const fixture = context.startEpochd({
      bootstrap: {
        xds: { kind: "ads", port, initialFetchTimeoutMs: 200 },
        change: (it) => it.static_resources.listeners = [],
      },
    });
    await fixture.waitForEvent("listeners_awaited", undefined, 0);
    const before = await fixture.fetchStatus();
    assert.deepEqual([before.ready, fixture.hasReadyMarker()], [false, false]);
    assert.match(before.note ?? "", /has not sent a listener yet/);
    const snapshot = { listenPorts: [listenPort], upstreamPort: fixture.base.upstreamPort ?? 0, generation: "xds" };
    const xds = context.use(await startXdsServer(port, snapshot));
    await fixture.waitForEvent("ready_changed", ({ ready }) => ready === true, 0);
    const traffic = context.startTraffic(listenPort, { path: "/" });
    await until("the listener serves requests", () => traffic.snapshot().requests > 50);
    await traffic.stop();
    // epochd reads the listening sockets at each refresh of the marker, and must have seen this one
    // (docs/design/hot-restart.md).
    const refreshes = new Set<number | undefined>();
    await until(
      "the ready marker was refreshed twice",
      () => refreshes.add(Deno.statSync(fixture.epochd.readyMarker).mtime?.getTime()).size > 2,
    );
    const since = fixture.getLogPosition();
    xds.serve({ ...snapshot, listenPorts: [] });
    const event = await fixture.waitForEvent("epoch_withdrawn", undefined, since);
    assert.equal(event.why, "listeners_removed");
    await until(
      "the service is not ready",
      async () => !(await fixture.fetchStatus()).ready && !fixture.hasReadyMarker(),
    );
    xds.serve(snapshot);
    await fixture.waitForEvent("epoch_restored", undefined, since);
    await until("the service is ready", async () => (await fixture.fetchStatus()).ready && fixture.hasReadyMarker());
    return "ready only while a listener exists";
  },
}];
