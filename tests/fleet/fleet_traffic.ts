/**
 * Sends traffic to each node of a fleet from separate clients, so that failures can be attributed to a node.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { Cluster } from "../cluster/support/cluster.ts";
import type { PodView } from "../cluster/support/pods.ts";
import { LISTEN_PORT, UPSTREAM_PORT } from "../cluster/support/release.ts";
import { RemoteTraffic } from "../cluster/support/remote_traffic.ts";
import type { TrafficReport } from "../support/traffic/traffic.ts";
import { until } from "../support/until.ts";

export type ByNode<T> = ReadonlyMap<string, T>;

const WAIT_OPTIONS = { timeoutMs: 180_000, everyMs: 250 };

/** Asserts that no request failed and no stream broke on the given nodes. */
export function assertNoFailedRequests(reports: ByNode<TrafficReport>, nodes: readonly string[]): void {
  for (const node of nodes) {
    const { failed, streamsBroken, failures } = reports.get(node)!;
    assert.deepEqual([failed, streamsBroken], [0, 0], `${node}: ${JSON.stringify(failures)}`);
  }
}

export class FleetTraffic implements AsyncDisposable {
  private constructor(private readonly clients: ByNode<RemoteTraffic>) {}

  /** Starts 100 requests/s to each pod, plus back-to-back streams that are shorter than the parent shutdown time. */
  static async start(cluster: Cluster, pods: readonly PodView[]): Promise<FleetTraffic> {
    const start = async ({ ip, node }: PodView, index: number) => {
      const traffic = await RemoteTraffic.start(cluster, {
        hostname: ip,
        port: LISTEN_PORT,
        upstreamPort: UPSTREAM_PORT + index,
        requestsPerSecond: 100,
        heldStreams: 1,
        stream: { chunks: 15, everyMs: 100 },
      });
      return [node, traffic] as const;
    };
    // Each client starts an upstream server, but all bootstraps route to the first one, so start that first.
    const first = await start(pods[0]!, 0);
    const others = await Promise.all(pods.slice(1).map((pod, index) => start(pod, index + 1)));
    return new FleetTraffic(new Map([first, ...others]));
  }

  async snapshot(): Promise<ByNode<TrafficReport>> {
    const reports = this.clients.entries().map(async ([node, client]) => [node, await client.snapshot()] as const);
    return new Map(await Promise.all(reports));
  }

  /** Waits until node1's clients have sent this many more requests. */
  async waitForMoreRequestsSent(requests: number): Promise<void> {
    const sent = async () => (await this.snapshot()).get("node1")!.requests;
    const enough = await sent() + requests;
    await until(`${requests} more requests were sent`, async () => await sent() >= enough, WAIT_OPTIONS);
  }

  /** Waits until 300 more requests pass without a new failure on any node. */
  async waitUntilRequestsStopFailing(): Promise<void> {
    const failed = async () => (await this.snapshot()).values().map((report) => report.failed).toArray().join();
    await until("requests have stopped failing on all nodes", async () => {
      const before = await failed();
      await this.waitForMoreRequestsSent(300);
      return await failed() === before;
    }, WAIT_OPTIONS);
  }

  /** Waits until each of the nodes has served a response from this generation of the bootstrap. */
  async waitForGeneration(generation: string, nodes: readonly string[]): Promise<void> {
    await until(`${nodes.join(", ")} serve the bootstrap ${generation}`, async () => {
      const reports = await this.snapshot();
      return nodes.every((node) => reports.get(node)!.generations.includes(generation));
    }, WAIT_OPTIONS);
  }

  /** Stops all clients and returns their reports. The first client stops last, because it runs the shared upstream. */
  async stop(): Promise<ByNode<TrafficReport>> {
    const reports: [string, TrafficReport][] = [];
    for (const [node, client] of [...this.clients].reverse()) reports.unshift([node, await client.stop()]);
    return new Map(reports);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop().catch(() => {});
    await Promise.all(this.clients.values().map((client) => client[Symbol.asyncDispose]()));
  }
}
