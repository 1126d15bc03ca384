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
import type { Scene } from "../../faults/support/scene.ts";
import type { SceneOptions, Stage } from "../../faults/support/stage.ts";

export interface Managed {
  readonly scene: Scene;
  readonly xds: XdsServer;
  readonly snapshot: Snapshot;
  /** Traffic through the listener and cluster that came from the control plane. */
  readonly dynamic: Traffic;
}

/**
 * Starts an ADS server and epochd, waits until Envoy has its resources, and sends traffic to the static and the dynamic
 * listener.
 */
export async function serveManaged(
  stage: Stage,
  options: SceneOptions & { readonly initialFetchTimeoutMs?: number; readonly routesTimeoutS?: number } = {},
): Promise<Managed> {
  const { initialFetchTimeoutMs, routesTimeoutS, ...rest } = options;
  const [port, listenPort] = [freePort(), freePort()];
  const snapshot = {
    listenPorts: [listenPort],
    upstreamPort: port,
    generation: "xds-1",
    extraClusters: 2,
    ...(routesTimeoutS === undefined ? {} : { routesTimeoutS }),
  };
  const xds = stage.use(await startXdsServer(port, snapshot));
  const timeout = initialFetchTimeoutMs === undefined ? {} : { initialFetchTimeoutMs };
  const scene = await stage.serve({
    ...rest,
    bootstrap: { xds: { kind: "ads", port, ...timeout }, ...rest.bootstrap },
  });
  const real = { ...snapshot, upstreamPort: scene.base.upstreamPort ?? 0 };
  xds.serve(real);
  await until("the dynamic route reaches the upstream", async () => {
    return (await fetchOnce({ port: listenPort }, { path: "/" })).status === 200;
  });
  const dynamic = stage.load(listenPort, { path: "/" });
  return { scene, xds, snapshot: real, dynamic };
}

/** Starts a handoff whose successor waits for xDS until `xds.pace` is changed. Resolves once it is initialising. */
export async function childHeldBack({ scene, xds }: Managed): Promise<void> {
  const since = scene.mark();
  xds.pace("silent");
  scene.epochd.signal("SIGHUP");
  await scene.event("epoch_progress", undefined, since);
}
