import {
  closeQuietly,
  type Connection,
  type ConnectionLimits,
  type Handler,
  serveOneRequestAndClose,
} from "./connection.ts";
import { findLargestClientGroup, getClientNetwork } from "./client_network.ts";
import { problemResponse } from "./problem_json.ts";

/** The per-connection limits, and the number of connections that one listener serves concurrently. */
export interface ListenerLimits extends ConnectionLimits {
  readonly connections: number;
}

/** The read and write timeout for connections over the limit, which only receive a 503. */
const OVER_LIMIT_TIMEOUT_MS = 500;
const SHUTDOWN_GRACE_MS = 500;
/** A connection that has not sent its request within this time can be evicted to make room for a new one. */
const EVICT_AFTER_IDLE_MS = 250;

interface OpenConnection {
  readonly connection: Connection;
  readonly from: string;
  readonly sinceMs: number;
  isReceiving: boolean;
  done: Promise<void>;
}

/**
 * Limits the concurrent connections of one API listener. At the limit it evicts an idle connection if it can, and
 * otherwise responds with 503. At twice the limit it closes new connections without a response.
 */
export class ConnectionLimiter {
  readonly #open = new Set<OpenConnection>();
  readonly #closing = new AbortController();

  constructor(readonly limits: ListenerLimits) {}

  get isClosing(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Whether a new connection would be closed without a response. Lets a listener skip the TLS handshake. */
  get isFull(): boolean {
    return this.#open.size >= 2 * this.limits.connections && this.#findIdleConnection() === undefined;
  }

  /**
   * Serves a connection, subject to the limit. A client whose unfinished requests occupy half of the limit has its own
   * idle connections evicted first.
   *
   * @param address The client's IP address, or empty for a unix socket.
   */
  serve(connection: Connection, handler: Handler, address = ""): void {
    const from = getClientNetwork(address);
    const { connections } = this.limits;
    const own = [...this.#open].filter((entry) => entry.isReceiving && entry.from === from).length;
    const isOverClientLimit = from !== "" && own >= connections / 2;
    if (isOverClientLimit || this.#open.size >= connections) {
      this.#evictIdleConnection(isOverClientLimit ? from : undefined);
    }
    if (this.isFull || this.isClosing) return closeQuietly(connection);
    const isOver = this.#open.size >= connections;
    const limits = isOver
      ? { ...this.limits, requestMs: OVER_LIMIT_TIMEOUT_MS, writeMs: OVER_LIMIT_TIMEOUT_MS }
      : this.limits;
    const entry: OpenConnection = {
      connection,
      from,
      sinceMs: performance.now(),
      isReceiving: true,
      done: Promise.resolve(),
    };
    const received = () => entry.isReceiving = false;
    this.#open.add(entry);
    entry.done = serveOneRequestAndClose(
      connection,
      isOver ? createTooManyConnectionsResponse : handler,
      limits,
      this.#closing.signal,
      received,
    )
      .finally(() => this.#open.delete(entry));
  }

  /** Ends long polls and streams, waits up to 500 ms for their last responses, then closes all connections. */
  async close(): Promise<void> {
    this.#closing.abort();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise<void>((resolve) => timer = setTimeout(resolve, SHUTDOWN_GRACE_MS));
    await Promise.race([Promise.all([...this.#open].map(({ done }) => done)), late]);
    clearTimeout(timer);
    for (const { connection } of this.#open) closeQuietly(connection);
  }

  #evictIdleConnection(from?: string): void {
    const entry = this.#findIdleConnection(from);
    if (entry === undefined) return;
    this.#open.delete(entry);
    closeQuietly(entry.connection);
  }

  /**
   * Returns the oldest idle connection of the given client network, or by default of the network with the most idle
   * connections.
   */
  #findIdleConnection(from?: string): OpenConnection | undefined {
    const untilMs = performance.now() - EVICT_AFTER_IDLE_MS;
    const idle = [...this.#open].filter((entry) => entry.isReceiving && entry.sinceMs < untilMs);
    return from === undefined ? findLargestClientGroup(idle)[0] : idle.find((entry) => entry.from === from);
  }
}

function createTooManyConnectionsResponse(): Response {
  return problemResponse({ status: 503, name: "too_many_connections", detail: "too many connections, try again" });
}
