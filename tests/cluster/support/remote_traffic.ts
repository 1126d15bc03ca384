/**
 * Controls a traffic generator (traffic_main.ts) that runs in the network namespace of the cluster's node1.
 *
 * @module
 */
import { join } from "node:path";
import type { TrafficOptions, TrafficReport } from "../../support/traffic/traffic.ts";
import { within } from "../../support/until.ts";
import type { Cluster } from "./cluster.ts";
import { readLines } from "./lines.ts";

export interface RemoteTrafficOptions extends Omit<TrafficOptions, "onFailure"> {
  readonly upstreamPort: number;
}

const MAIN = join(import.meta.dirname!, "traffic_main.ts");

export class RemoteTraffic implements AsyncDisposable {
  readonly #lines: ReadableStreamDefaultReader<string>;
  readonly #commands: WritableStreamDefaultWriter<Uint8Array>;
  #report: TrafficReport | undefined;

  private constructor(private readonly child: Deno.ChildProcess) {
    this.#lines = readLines(child.stdout).getReader();
    this.#commands = child.stdin.getWriter();
  }

  static async start(cluster: Cluster, options: RemoteTrafficOptions): Promise<RemoteTraffic> {
    const args = ["run", "--quiet", "--allow-all", MAIN, JSON.stringify(options)];
    const traffic = new RemoteTraffic(cluster.spawnInNodeNetwork(Deno.execPath(), args));
    await traffic.#readResponse();
    return traffic;
  }

  /** Opens a streaming response and resolves on its first chunk. Its outcome is included in the report. */
  async holdStream(stream: { readonly chunks: number; readonly everyMs: number }): Promise<void> {
    await this.#request({ hold: stream });
  }

  async snapshot(): Promise<TrafficReport> {
    return await this.#request({ snapshot: true }) as TrafficReport;
  }

  async stop(): Promise<TrafficReport> {
    if (this.#report === undefined) {
      this.#report = await this.#request({ stop: true }) as TrafficReport;
      await this.#commands.close();
      await this.child.status;
    }
    return this.#report;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop().catch(() => this.child.kill("SIGKILL"));
    await this.child.status;
    await this.#lines.cancel().catch(() => {});
  }

  async #request(command: unknown): Promise<unknown> {
    await this.#commands.write(new TextEncoder().encode(`${JSON.stringify(command)}\n`));
    return await this.#readResponse();
  }

  async #readResponse(): Promise<unknown> {
    const { value } = await within("a response from the traffic generator", this.#lines.read());
    if (value === undefined) throw new Error("the traffic generator exited unexpectedly");
    return JSON.parse(value);
  }
}
