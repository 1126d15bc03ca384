// Owns: the control plane of main.go as a process: built where it is old, started, told what to serve. Must not: know a resource.
import { join } from "node:path";
import { clusterDir } from "../cluster/support/binaries.ts";
import { goSkipReason, runGo } from "../support/system/go.ts";
import type { Certificate } from "../support/certificates.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { freePort } from "../support/ports.ts";
import { until, within } from "../support/until.ts";

/** Beside the other programs that tests build of Go modules: it outlives the checkout, and Go builds it again where it is old. */
const program = join(clusterDir, "bin/control_plane");

/** Why there can be none; builds it where it is old. From nothing: 75 seconds of one core, and 150 MB of modules. */
export async function controlPlaneObstacle(): Promise<string | undefined> {
  return await goSkipReason(() => runGo(["build", "-mod=readonly", "-o", program, "."], { cwd: import.meta.dirname! }));
}

export interface Stream {
  readonly node: string;
  /** Of the header that the bootstrap adds. */
  readonly epoch: string;
  readonly requests: number;
  readonly nacks: readonly string[];
  readonly open: boolean;
}

export interface Behaviour {
  /** Before each answer, as Go writes it. */
  readonly delay?: string;
  /** Which stream of several with one node id. */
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

  /** It has forgotten everything. */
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
    await until("the control plane answers", async () => (await this.streams()).length >= 0);
    await this.serve(version, resources);
  }

  async serve(version: string, resources: readonly Json[]): Promise<void> {
    await this.#ask("PUT", `/snapshot?version=${version}`, JSON.stringify(resources));
  }

  async behave({ delay = "0", answers = "all" }: Behaviour): Promise<void> {
    await this.#ask("PUT", `/behaviour?delay=${delay}&answers=${answers}`);
  }

  async streams(): Promise<readonly Stream[]> {
    return JSON.parse(await this.#ask("GET", "/streams")) ?? [];
  }

  async kill(): Promise<void> {
    const process = this.#process;
    this.#process = undefined;
    process?.kill("SIGKILL");
    if (process !== undefined) await within("the end of the control plane", process.status);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }

  async #ask(method: string, path: string, body = ""): Promise<string> {
    const headers = { "content-length": String(new TextEncoder().encode(body).length) };
    const answer = await fetchOnce({ port: this.#control }, { method, path, headers, body, timeoutMs: 60_000 });
    if (answer.status !== 200) throw new Error(`${method} ${path}: ${answer.status} ${answer.body}`);
    return answer.body;
  }
}
