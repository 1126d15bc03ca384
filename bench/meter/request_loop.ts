/**
 * The protocol-independent request loop of the drop meter's long-lived clients: pacing, reconnecting and recording
 * losses. Lost requests are never retried.
 *
 * @module
 */
import { type FailureKind, HttpFailure, processPendingSocketEvents } from "../../tests/support/traffic/http_client.ts";
import type { Loss, LossKind, Tally } from "./results/tally.ts";

/** The address and ports of the Envoy listeners that the clients connect to. */
export interface Endpoints {
  readonly hostname: string;
  readonly http: number;
  readonly tls: number;
  readonly quic: number;
  readonly tcp: number;
  readonly udp: number;
  /** PEM certificate of the CA that signed the certificate of the `tls` and `quic` listeners. */
  readonly authority: string;
  readonly authorityPath: string;
}

/** State of the run, which the scenario sets and the clients read. */
export interface RunState {
  /** The server is stopping, so clients finish their open connections and open no new ones. */
  stopping: boolean;
  /** Aborted when the measurement is over and clients must stop immediately. */
  readonly signal: AbortSignal;
}

export interface ClientContext {
  readonly endpoints: Endpoints;
  readonly tally: Tally;
  readonly runState: RunState;
  readonly everyMs: number;
  /** How long a client keeps each stream or connection open. It is less than the time a draining Envoy stays up. */
  readonly sessionMs: number;
}

/** A client connection that sends one request at a time. */
export interface ClientConnection {
  /** Sends a request and resolves once the complete, correct response has arrived. */
  request(): Promise<void>;
  /**
   * Why the connection cannot be reused: the server announced the close ("announced") or closed it silently ("idle").
   */
  readonly closeReason: "announced" | "idle" | undefined;
  close(): void;
}

/**
 * The server refused a request without processing it, as after GOAWAY. It is resent on a new connection and is not a
 * loss.
 */
export class UnprocessedRequestError extends Error {}

export const TIMEOUT_MS = 5_000;
/** Backoff after a lost request, so that clients do not spin while the server is down. */
const AFTER_LOSS_MS = 20;

export interface RequestLoopOptions {
  /** How long the client keeps a connection before closing it. Default: indefinitely. */
  readonly sessionMs?: number;
  /** Keep opening new connections while the server stops, until one is refused. */
  readonly reconnectDuringStop?: boolean;
}

export async function runRequestLoop(
  context: ClientContext,
  open: () => Promise<ClientConnection>,
  options: RequestLoopOptions = {},
): Promise<void> {
  const { tally, runState } = context;
  const { sessionMs = Infinity, reconnectDuringStop = false } = options;
  let connection: ClientConnection | undefined;
  let openedAtMs = 0;
  let lastAtMs: number | undefined;
  const closeConnection = () => {
    connection?.close();
    connection = undefined;
    if (lastAtMs !== undefined) tally.recordConnectionLifetime({ openedAtMs, lastAtMs });
    lastAtMs = undefined;
  };
  let dueAtMs = now() + Math.random() * context.everyMs;
  while (true) {
    await sleep(dueAtMs - now(), runState.signal);
    if (connection !== undefined) await processPendingSocketEvents();
    if (runState.signal.aborted) break;
    // Do not catch up on missed requests, so that an outage is not followed by a burst.
    dueAtMs = Math.max(dueAtMs + context.everyMs, now());
    if (connection?.closeReason === "announced") tally.recordGracefulClose();
    if (connection?.closeReason === "idle") tally.recordIdleClose();
    if (connection?.closeReason !== undefined || now() - openedAtMs > sessionMs) closeConnection();
    if (connection === undefined && runState.stopping && !reconnectDuringStop) break;
    const sentAtMs = now();
    tally.recordSent();
    try {
      if (connection === undefined) {
        openedAtMs = sentAtMs;
        connection = await open();
      }
      await connection.request();
      lastAtMs = now();
      tally.recordResponse(lastAtMs - sentAtMs, lastAtMs);
      if (sessionMs === 0) closeConnection();
    } catch (error) {
      closeConnection();
      if (error instanceof UnprocessedRequestError) {
        tally.undoSent();
        tally.recordGracefulClose();
        dueAtMs = now();
        continue;
      }
      const loss = errorToLostRequest(error, sentAtMs);
      tally.recordLoss(loss);
      if (runState.stopping && loss.kind === "refused") break;
      dueAtMs = Math.max(dueAtMs, now() + AFTER_LOSS_MS);
    }
  }
  closeConnection();
}

const KINDS: Readonly<Record<FailureKind, LossKind>> = {
  refused: "refused",
  reset: "reset",
  closed_early: "reset",
  timeout: "unanswered",
  bad_status: "wrong",
  malformed: "wrong",
  local: "local",
};

export function errorToLostRequest(error: unknown, sentAtMs: number): Loss {
  const failure = HttpFailure.from(error, "exchange");
  return { kind: KINDS[failure.kind], sentAtMs, atMs: now(), detail: failure.message };
}

/**
 * Returns the Unix time in fractional milliseconds. It is monotonic in this process and comparable across processes.
 */
export function now(): number {
  return performance.timeOrigin + performance.now();
}

export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve();
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, Math.max(0, ms));
    signal.addEventListener("abort", wake);
  });
}

/** Awaits `promise` with a timeout. Calls `giveUp` and throws if it rejects or does not settle within `ms`. */
export async function withTimeout<T>(what: string, promise: Promise<T>, ms: number, giveUp: () => void): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new HttpFailure("timeout", `${what}: timed out after ${ms} ms`)), ms);
  });
  promise.catch(() => {});
  try {
    return await Promise.race([promise, late]);
  } catch (error) {
    giveUp();
    throw error;
  } finally {
    clearTimeout(timer);
  }
}
