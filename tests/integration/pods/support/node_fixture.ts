/**
 * Fixture that simulates a Kubernetes node: ports, an upstream and a state directory shared by its pods.
 *
 * @module
 */

import { freeBaseId } from "../../../support/envoy/base_ids.ts";
import { type BootstrapOptions, writeBootstrap } from "../../../support/envoy/bootstrap.ts";
import { freePorts } from "../../../support/ports.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { type HeldStream, holdStream } from "../../../support/traffic/held_stream.ts";
import { startTraffic, type Traffic, type TrafficOptions } from "../../../support/traffic/traffic.ts";
import { startUpstream } from "../../../support/traffic/upstream.ts";
import { cleanUpPods, Pod, type PodOptions } from "./pod.ts";

type StartPodOptions = Partial<PodOptions> & { readonly bootstrap?: Partial<BootstrapOptions> };

export interface NodeFixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly stateDir: string;
  readonly baseId: number;
  readonly listenPort: number;
  readonly adminPort: number;
  readonly pods: readonly Pod[];
  /** Writes `NAME.yaml` with the node's default bootstrap plus `changes`, and returns its path. */
  writeBootstrap(name: string, changes?: Partial<BootstrapOptions>): string;
  startPod(name: string, options?: StartPodOptions): Pod;
  startTraffic(options?: Partial<TrafficOptions>): Traffic;
  /** Opens a stream, which keeps the serving epoch running once that drains. */
  openStream(): Promise<HeldStream>;
}

export function createNodeFixture(base: Partial<BootstrapOptions> = {}, baseId = freeBaseId()): NodeFixture {
  const directory = tempDir();
  const stateDir = directory.at("state");
  const [listenPort, adminPort, upstreamPort] = freePorts(3) as [number, number, number];
  const upstream = startUpstream(upstreamPort);
  const common: BootstrapOptions = { listenPort, adminPort, upstreamPort, ...base };
  const pods: Pod[] = [];
  const traffics: Traffic[] = [];
  const streams: HeldStream[] = [];
  const bootstrap = (name: string, changes: Partial<BootstrapOptions> = {}) =>
    writeBootstrap(directory.at(`${name}.yaml`), { ...common, generation: name, ...changes });
  return {
    directory,
    stateDir,
    baseId,
    listenPort,
    adminPort,
    pods,
    writeBootstrap: bootstrap,
    startPod(name, { bootstrap: changes, ...options } = {}) {
      const bootstrapPath = options.bootstrapPath ?? bootstrap(name, changes);
      const pod = new Pod({ name, directory: directory.at(name), stateDir, baseId, bootstrapPath, ...options });
      pods.push(pod);
      return pod;
    },
    startTraffic(options = {}) {
      const traffic = startTraffic({ port: listenPort, ...options });
      traffics.push(traffic);
      return traffic;
    },
    async openStream() {
      const stream = holdStream({ target: { port: listenPort }, everyMs: 200 });
      streams.push(stream);
      await stream.opened;
      return stream;
    },
    async [Symbol.asyncDispose]() {
      for (const stream of streams) stream.abandon();
      for (const traffic of traffics) await traffic.stop();
      await cleanUpPods(pods, baseId);
      await upstream[Symbol.asyncDispose]();
      await directory[Symbol.asyncDispose]();
    },
  };
}
