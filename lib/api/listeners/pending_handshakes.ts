import type { Socket } from "node:net";
import { findLargestClientGroup, getClientNetwork } from "../../http/client_network.ts";

interface PendingHandshake {
  readonly socket: Socket;
  readonly from: string;
  readonly timer: ReturnType<typeof setTimeout>;
  readonly generation: number;
}

/** Limits the number and duration of connections that have not completed their TLS handshake. */
export class PendingHandshakes {
  /**
   * The pending handshakes, keyed by the client's address and port, since clients on different addresses can use the
   * same port.
   */
  readonly #open = new Map<string, PendingHandshake>();

  constructor(readonly limit: number, readonly timeoutMs: number) {}

  /**
   * Tracks a new connection. At the limit, first closes the oldest connection from the address that has the most.
   * `caBundleVersion` is the version number of the current client CA bundle.
   */
  add(socket: Socket, caBundleVersion: number): void {
    if (this.#open.size >= this.limit) {
      const oldest = findLargestClientGroup(this.#open.values())[0];
      // Stop tracking the evicted connection now. Its `close` event comes later, and until then it would be picked as
      // the oldest again.
      if (oldest !== undefined) this.untrackAndGetCaBundleVersion(oldest.socket);
      oldest?.socket.destroy();
    }
    const key = connectionKey(socket);
    const end = () => {
      clearTimeout(timer);
      if (this.#open.get(key)?.socket === socket) this.#open.delete(key);
    };
    const timer = setTimeout(() => socket.destroy(), this.timeoutMs);
    this.#open.set(key, {
      socket,
      from: getClientNetwork(socket.remoteAddress ?? ""),
      timer,
      generation: caBundleVersion,
    });
    socket.once("close", end);
    if (socket.destroyed) end();
  }

  /**
   * Stops tracking a connection. Returns the version of the client CA bundle that it was added with, or undefined if it
   * is not tracked.
   */
  untrackAndGetCaBundleVersion(socket: Socket): number | undefined {
    const key = connectionKey(socket);
    const known = this.#open.get(key);
    this.#open.delete(key);
    clearTimeout(known?.timer);
    return known?.generation;
  }
}

function connectionKey({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}
