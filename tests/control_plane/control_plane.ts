/**
 * Builds, starts and controls the go-control-plane xDS server in main.go.
 *
 * @module
 */
import { join } from "node:path";
import { clusterDir } from "../cluster/support/binaries.ts";
import { runGo, runGoBuildOrSkipReason } from "../support/system/go.ts";
import type { Certificate } from "../support/certificates.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePort } from "../support/ports.ts";
import { until, within } from "../support/until.ts";

/**
 * The binary is cached outside the checkout with the other Go test programs. `go build` rebuilds it if it is outdated.
 */
const program = join(clusterDir, "bin/control_plane");

/**
 * Builds the control plane, and returns the reason to skip the tests if that fails. A clean build takes 75 s of CPU and
 * downloads 150 MB of modules.
 */
export async function buildControlPlaneOrSkipReason(): Promise<string | undefined> {
  return await runGoBuildOrSkipReason(() =>
    runGo(["build", "-mod=readonly", "-o", program, "."], { cwd: import.meta.dirname! })
  );
}

export interface Stream {
  readonly node: string;
  /** The Envoy's restart epoch, from the `x-envoy-epoch` header that the bootstrap adds. */
  readonly epoch: string;
  readonly requests: number;
  readonly nacks: readonly string[];
  readonly open: boolean;
}

export interface Behaviour {
  /** Delay before each response, as a Go duration such as "200ms". */
  readonly delay?: string;
  /** Which streams get responses when several have the same node id. */
  readonly answers?: "all" | "oldest" | "newest";
}

export class ControlPlane implements AsyncDisposable {
  readonly #control = freePort();
  #process: Deno.ChildProcess | undefined;

  constructor(
    readonly port: number,
    private readonly own: Certificate,
    private readonly clientCa: Certificate,
  ) {}

  /** Starts a new control plane process, with no memory of earlier streams, and makes it serve `resources`. */
  async start(version: string, resources: readonly Json[]): Promise<void> {
    this.#process = new Deno.Command(program, {
      args: [
        ...["-listen", `127.0.0.1:${this.port}`, "-control", `127.0.0.1:${this.#control}`],
        ...["-cert", this.own.certPath, "-key", this.own.keyPath, "-ca", this.clientCa.certPath],
      ],
      stdin: "null",
      stdout: "null",
      stderr: "inherit",
    }).spawn();
    await until("the control plane responds", async () => (await this.listXdsStreams()).length >= 0);
    await this.serveSnapshot(version, resources);
  }

  async serveSnapshot(version: string, resources: readonly Json[]): Promise<void> {
    await this.#request("PUT", `/snapshot?version=${version}`, JSON.stringify(resources));
  }

  async setBehaviour({ delay = "0", answers = "all" }: Behaviour): Promise<void> {
    await this.#request("PUT", `/behaviour?delay=${delay}&answers=${answers}`);
  }

  async listXdsStreams(): Promise<readonly Stream[]> {
    return JSON.parse(await this.#request("GET", "/streams")) ?? [];
  }

  async kill(): Promise<void> {
    const process = this.#process;
    this.#process = undefined;
    process?.kill("SIGKILL");
    if (process !== undefined) await within("the control plane to exit", process.status);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }

  async #request(method: string, path: string, body = ""): Promise<string> {
    const headers = { "content-length": String(new TextEncoder().encode(body).length) };
    const response = await fetchOnce({ port: this.#control }, { method, path, headers, body, timeoutMs: 60_000 });
    if (response.status !== 200) throw new Error(`${method} ${path}: ${response.status} ${response.body}`);
    return response.body;
  }
}
