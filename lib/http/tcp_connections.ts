import { closeQuietly, type Connection, discardUntilClosed } from "./connection.ts";
import { getClientNetwork } from "./client_network.ts";
import type { PortLimits } from "./descriptors.ts";

/**
 * How long to discard input before closing. Closing with unread bytes sends a reset, which can destroy an early
 * response such as 413 (RFC 9112, 9.6).
 */
const LINGER_MS = 500;

/**
 * Closes the TCP connections of one listener gracefully, so that clients receive their response, and limits the
 * descriptors that closing connections hold.
 */
export class TcpConnections {
  /** A function to close each lingering connection, oldest first. */
  readonly #lingering = new Set<() => void>();
  /**
   * The sockets that were closed during a write, with their client network. On Deno 2.6.10 such a descriptor stays open
   * until the client reads or disconnects.
   */
  readonly #stuck = new Map<Deno.TcpConn, string>();

  constructor(private readonly limits: PortLimits) {}

  /**
   * Whether to accept a connection from this address. False while clients that do not read hold too many descriptors.
   */
  isUnderStuckSocketLimit(address: string): boolean {
    const own = [...this.#stuck.values()].filter((from) => from === getClientNetwork(address));
    return this.#stuck.size < this.limits.stuck && own.length < this.limits.stuckOfAddress;
  }

  /**
   * Wraps an accepted socket in a `Connection` that closes gracefully. It supports one pending read and one pending
   * write.
   */
  wrapWithGracefulClose(socket: Deno.TcpConn): Connection {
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
        if (lastWrite === "done") return this.#closeGracefully(socket);
        if (lastWrite === "pending") this.#stuck.set(socket, getClientNetwork(socket.remoteAddr.hostname));
        closeQuietly(socket);
      },
    };
  }

  #closeGracefully(socket: Deno.TcpConn): void {
    const end = () => {
      this.#lingering.delete(end);
      clearTimeout(timer);
      closeQuietly(socket);
    };
    const timer = setTimeout(end, LINGER_MS);
    const [oldest] = this.#lingering.add(end);
    if (this.#lingering.size > this.limits.lingering) oldest?.();
    socket.closeWrite().then(() => discardUntilClosed(socket)).then(end, end);
  }
}
