// Owns: closing the TCP connections of one listener: a client still gets its answer, and closed connections hold few descriptors.
// Must not: know HTTP, or limit open connections (connection_limit.ts).

import { closeQuietly, type Connection, readToTheEnd } from "./connection.ts";
import { networkOf } from "./crowd.ts";
import type { PortBounds } from "./descriptors.ts";

/** A close with unread bytes sends a reset, which can overtake an early answer such as 413 (RFC 9112, 9.6). */
const LINGER_MS = 500;

export class TcpConnections {
  /** What ends each of them, the oldest first. */
  readonly #lingering = new Set<() => void>();
  /** Closed during a write, with the client's network. On Deno 2.6.10 the descriptor stays until the client reads or leaves. */
  readonly #stuck = new Map<Deno.TcpConn, string>();

  constructor(private readonly most: PortBounds) {}

  /** False while clients that don't read hold too many descriptors. */
  hasRoomFor(address: string): boolean {
    const own = [...this.#stuck.values()].filter((from) => from === networkOf(address));
    return this.#stuck.size < this.most.stuck && own.length < this.most.stuckOfAddress;
  }

  /** The result takes one read and one write at a time. */
  open(socket: Deno.TcpConn): Connection {
    let lastWrite: "none" | "pending" | "done" = "none";
    let closed = false;
    let endRead = (_: null) => {};
    return {
      read(buffer) {
        if (closed) return Promise.resolve(null);
        return new Promise((resolve, reject) => {
          endRead = resolve;
          socket.read(buffer).then(resolve, reject);
        });
      },
      write: (bytes) => {
        if (closed) return Promise.reject(new Error("the connection is closed"));
        lastWrite = "pending";
        return socket.write(bytes).finally(() => {
          lastWrite = "done";
          this.#stuck.delete(socket);
        });
      },
      close: () => {
        if (closed) return;
        closed = true;
        endRead(null);
        if (lastWrite === "done") return this.#linger(socket);
        if (lastWrite === "pending") this.#stuck.set(socket, networkOf(socket.remoteAddr.hostname));
        closeQuietly(socket);
      },
    };
  }

  #linger(socket: Deno.TcpConn): void {
    const end = () => {
      this.#lingering.delete(end);
      clearTimeout(timer);
      closeQuietly(socket);
    };
    const timer = setTimeout(end, LINGER_MS);
    const [oldest] = this.#lingering.add(end);
    if (this.#lingering.size > this.most.lingering) oldest?.();
    socket.closeWrite().then(() => readToTheEnd(socket)).then(end, end);
  }
}
