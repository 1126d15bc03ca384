/**
 * Runs clients.py, which sends requests to listeners that Deno cannot connect to.
 *
 * @module
 */
import { within } from "../../support/until.ts";

export interface Target {
  readonly name: string;
  /** An IP address or, if `port` is unset, the path or abstract `@name` of a unix socket. */
  readonly address: string;
  readonly port?: number;
  readonly tls?: boolean;
  readonly path?: string;
  /** Expected HTTP status. Default: 200. */
  readonly status?: number;
}

export type Report = Readonly<Record<string, { readonly requests: number; readonly failures: readonly string[] }>>;

export class Clients implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;
  readonly #report: Promise<string>;

  /** Starts the clients. With `inNetworkOf`, they run in the network namespace of that pid. */
  constructor(targets: readonly Target[], inNetworkOf?: number) {
    const python = ["python3", new URL("./clients.py", import.meta.url).pathname, JSON.stringify(targets)];
    const [command, ...args] = inNetworkOf === undefined
      ? python
      : ["nsenter", "-t", String(inNetworkOf), "-n", ...python];
    this.#child = new Deno.Command(command!, { args, stdin: "piped", stdout: "piped", stderr: "inherit" }).spawn();
    this.#report = new Response(this.#child.stdout).text();
  }

  async stop(): Promise<Report> {
    await this.#child.stdin.close();
    return JSON.parse(await within("the clients' report", this.#report));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#child.stdin.close().catch(() => {});
    await this.#child.status;
  }
}
