import { closeQuietly, type Connection, readToTheEnd } from "./connection.ts";
import { networkOf } from "./crowd.ts";
import type { PortBounds } from "./descriptors.ts";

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

  constructor(private readonly most: PortBounds) {}

  /**
   * Whether to accept a connection from this address. False while clients that do not read hold too many descriptors.
   */
  hasRoomFor(address: string): boolean {
    const own = [...this.#stuck.values()].filter((from) => from === networkOf(address));
    return this.#stuck.size < this.most.stuck && own.length < this.most.stuckOfAddress;
  }

  /**
   * Wraps an accepted socket in a `Connection` that closes gracefully. It supports one pending read and one pending
   * write.
   */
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
