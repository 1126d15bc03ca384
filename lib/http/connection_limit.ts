import { closeQuietly, type Connection, type ConnectionLimits, type Handler, serveConnection } from "./connection.ts";
import { crowdOf, networkOf } from "./crowd.ts";
import { problemResponse } from "./problem_json.ts";

/** The per-connection limits, and the number of connections that one listener serves concurrently. */
export interface GateLimits extends ConnectionLimits {
  readonly connections: number;
}

/** The read and write timeout for connections over the limit, which only receive a 503. */
const SHORT_MS = 500;
const LAST_ANSWERS_MS = 500;
/** A connection that has not sent its request within this time can be evicted to make room for a new one. */
const SILENT_MS = 250;

interface Seat {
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
export class Gate {
  readonly #seats = new Set<Seat>();
  readonly #closing = new AbortController();

  constructor(readonly limits: GateLimits) {}

  get isClosing(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Whether a new connection would be closed without a response. Lets a listener skip the TLS handshake. */
  get isFull(): boolean {
    return this.#seats.size >= 2 * this.limits.connections && this.#silent() === undefined;
  }

  /**
   * Serves a connection, subject to the limit. A client whose unfinished requests occupy half of the limit has its own
   * idle connections evicted first.
   *
   * @param address The client's IP address, or empty for a unix socket.
   */
  serve(connection: Connection, handler: Handler, address = ""): void {
    const from = networkOf(address);
    const { connections } = this.limits;
    const own = [...this.#seats].filter((seat) => seat.isReceiving && seat.from === from).length;
    const isCrowd = from !== "" && own >= connections / 2;
    if (isCrowd || this.#seats.size >= connections) this.#evict(isCrowd ? from : undefined);
    if (this.isFull || this.isClosing) return closeQuietly(connection);
    const isOver = this.#seats.size >= connections;
    const patience = isOver ? { ...this.limits, requestMs: SHORT_MS, writeMs: SHORT_MS } : this.limits;
    const seat: Seat = {
      connection,
      from,
      sinceMs: performance.now(),
      isReceiving: true,
      done: Promise.resolve(),
    };
    const received = () => seat.isReceiving = false;
    this.#seats.add(seat);
    seat.done = serveConnection(connection, isOver ? tooMany : handler, patience, this.#closing.signal, received)
      .finally(() => this.#seats.delete(seat));
  }

  /** Ends long polls and streams, waits up to 500 ms for their last responses, then closes all connections. */
  async close(): Promise<void> {
    this.#closing.abort();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise<void>((resolve) => timer = setTimeout(resolve, LAST_ANSWERS_MS));
    await Promise.race([Promise.all([...this.#seats].map(({ done }) => done)), late]);
    clearTimeout(timer);
    for (const { connection } of this.#seats) closeQuietly(connection);
  }

  #evict(from?: string): void {
    const seat = this.#silent(from);
    if (seat === undefined) return;
    this.#seats.delete(seat);
    closeQuietly(seat.connection);
  }

  /**
   * Returns the oldest idle connection of the given client network, or by default of the network with the most idle
   * connections.
   */
  #silent(from?: string): Seat | undefined {
    const untilMs = performance.now() - SILENT_MS;
    const silent = [...this.#seats].filter((seat) => seat.isReceiving && seat.sinceMs < untilMs);
    return from === undefined ? crowdOf(silent)[0] : silent.find((seat) => seat.from === from);
  }
}

function tooMany(): Response {
  return problemResponse({ status: 503, name: "too_many_connections", detail: "too many connections, try again" });
}
