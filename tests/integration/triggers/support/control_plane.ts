/**
 * Fixture whose Envoy gets a listener, routes and clusters from a real ADS server.
 *
 * @module
 */

import { freePort } from "../../../support/ports.ts";
import { fetchOnce } from "../../../support/traffic/http_client.ts";
import { type Snapshot, startXdsServer, type XdsServer } from "../../../support/xds/server.ts";
import type { Traffic } from "../../../support/traffic/traffic.ts";
import { until } from "../../../support/until.ts";
import type { ScenarioFixture } from "../../faults/support/fixture.ts";
import type { FixtureOptions, ScenarioContext } from "../../faults/support/context.ts";

export interface XdsFixture {
  readonly fixture: ScenarioFixture;
  readonly xds: XdsServer;
  readonly snapshot: Snapshot;
  /** Traffic through the listener and cluster that came from the control plane. */
  readonly dynamicTraffic: Traffic;
}

export interface XdsOptions extends Pick<Snapshot, "routesTimeoutS" | "usesEdsAndEcds"> {
  readonly initialFetchTimeoutMs?: number;
  readonly isDelta?: boolean;
}

/**
 * Starts an ADS server and epochd, waits until Envoy has its resources, and sends traffic to the static and the dynamic
 * listener.
 */
export async function startServingWithXds(
  context: ScenarioContext,
  options: FixtureOptions & XdsOptions = {},
): Promise<XdsFixture> {
  const { initialFetchTimeoutMs, routesTimeoutS, usesEdsAndEcds, isDelta, ...rest } = options;
  const [port, listenPort] = [freePort(), freePort()];
  const snapshot = {
    listenPorts: [listenPort],
    upstreamPort: port,
    generation: "xds-1",
    extraClusters: 2,
    routesTimeoutS,
    usesEdsAndEcds,
  };
  const xds = context.use(await startXdsServer(port, snapshot));
  const fixture = await context.startServing({
    ...rest,
    bootstrap: { xds: { kind: "ads", port, initialFetchTimeoutMs, isDelta }, ...rest.bootstrap },
  });
  const real = { ...snapshot, upstreamPort: fixture.base.upstreamPort ?? 0 };
  xds.serve(real);
  await until("the dynamic route reaches the upstream", async () => {
    return (await fetchOnce({ port: listenPort }, { path: "/" })).status === 200;
  });
  const dynamicTraffic = context.startTraffic(listenPort, { path: "/" });
  return { fixture, xds, snapshot: real, dynamicTraffic };
}

/**
 * Starts a handoff whose successor waits for xDS until the test calls `xds.setResponseMode`. Resolves once the
 * successor is initialising.
 */
export async function startBlockedHandoff({ fixture, xds }: XdsFixture): Promise<void> {
  const since = fixture.getLogPosition();
  xds.setResponseMode("silent");
  fixture.epochd.signal("SIGHUP");
  await fixture.waitForEvent("epoch_progress", undefined, since);
}
