/**
 * A fake FleetLock server with fault injection. Like airlock, it refuses a lock with status 500 and a plain-text body.
 *
 * @module
 */

import { freePort } from "../ports.ts";

export type LockServerFault =
  /** The server processes the request and grants the lock, but the response is lost. */
  | "loses_answers"
  /** A proxy responds with 503 because the server behind it is down. */
  | "no_server"
  /** The server cannot reach its etcd. */
  | "no_etcd"
  /** A proxy rejects requests with 429. */
  | "rate_limited";

export interface LockRequest {
  readonly operation: string;
  readonly id: string;
  readonly group: string;
}

export class FleetLockServer implements AsyncDisposable {
  readonly port = freePort();
  readonly holders = new Set<string>();
  readonly requests: LockRequest[] = [];
  /** The largest number of nodes that have held a lock at the same time. */
  maxHolders = 0;
  fault: LockServerFault | undefined;
  #server: Deno.HttpServer | undefined;

  constructor(readonly capacity = 1) {
    this.start();
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}/base/`;
  }

  start(): void {
    this.#server = Deno.serve(
      { port: this.port, hostname: "127.0.0.1", onListen: () => {} },
      (request) => this.#handle(request),
    );
  }

  async stop(): Promise<void> {
    await this.#server?.shutdown();
    this.#server = undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  async #handle(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    const operation = /^\/base\/v1\/(pre-reboot|steady-state)$/.exec(pathname)?.[1];
    const body = await request.text();
    if (operation === undefined || request.method !== "POST") return new Response("not found", { status: 404 });
    if (request.headers.get("fleet-lock-protocol") !== "true") return new Response("wrong header", { status: 400 });
    if (this.fault === "rate_limited") return new Response("slow down", { status: 429 });
    if (this.fault === "no_server") return new Response("", { status: 503 });
    if (this.fault === "no_etcd") return new Response("context deadline exceeded\n", { status: 500 });
    const { client_params: { id, group } } = JSON.parse(body);
    this.requests.push({ operation, id, group });
    const refusal = operation === "pre-reboot" ? this.#acquireOrReturnError(id) : void this.holders.delete(id);
    if (this.fault === "loses_answers") return new Response("", { status: 504 });
    return refusal === undefined ? new Response(null, { status: 200 }) : new Response(`${refusal}\n`, { status: 500 });
  }

  #acquireOrReturnError(id: string): string | undefined {
    if (!this.holders.has(id) && this.holders.size >= this.capacity) {
      return `all ${this.capacity} semaphore slots currently locked`;
    }
    this.holders.add(id);
    this.maxHolders = Math.max(this.maxHolders, this.holders.size);
    return undefined;
  }
}
