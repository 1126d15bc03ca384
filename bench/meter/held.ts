/**
 * The protocol-independent request loop of the drop meter's long-lived clients: pacing, reconnecting and recording
 * losses. Lost requests are never retried.
 *
 * @module
 */
import { type FailureKind, HttpFailure, processPendingSocketEvents } from "../../tests/support/traffic/http_client.ts";
import type { Loss, LossKind, Tally } from "./results/tally.ts";

/** The address and ports of the Envoy listeners that the clients connect to. */
export interface Site {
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
export interface Phase {
  /** The server is stopping, so clients finish their open connections and open no new ones. */
  leaving: boolean;
  /** Aborted when the measurement is over and clients must stop immediately. */
  readonly over: AbortSignal;
}

export interface Desk {
  readonly site: Site;
  readonly tally: Tally;
  readonly phase: Phase;
  readonly everyMs: number;
  /** Duration of each stream or session. It is shorter than the lifetime of a draining Envoy. */
  readonly sessionMs: number;
}

/** A client connection that sends one request at a time. */
export interface Line {
  /** Sends a request and resolves once the complete, correct response has arrived. */
  ask(): Promise<void>;
  /**
   * Why the connection cannot be reused: the server announced the close ("announced") or closed it silently ("idle").
   */
  readonly gone: "announced" | "idle" | undefined;
  close(): void;
}

/**
 * The server refused a request without processing it, as after GOAWAY. It is resent on a new connection and is not a
 * loss.
 */
export class ToldToGo extends Error {}

export const TIMEOUT_MS = 5_000;
/** Backoff after a lost request, so that clients do not spin while the server is down. */
const AFTER_LOSS_MS = 20;

export interface Asking {
  /** How long the client keeps a connection before closing it. Default: indefinitely. */
  readonly sessionMs?: number;
  /** Keep opening new connections while the server stops, until one is refused. */
  readonly staysOn?: boolean;
}

export async function keepAsking(desk: Desk, open: () => Promise<Line>, asking: Asking = {}): Promise<void> {
  const { tally, phase } = desk;
  const { sessionMs = Infinity, staysOn = false } = asking;
  let line: Line | undefined;
  let openedAtMs = 0;
  let lastAtMs: number | undefined;
  const drop = () => {
    line?.close();
    line = undefined;
    if (lastAtMs !== undefined) tally.session({ openedAtMs, lastAtMs });
    lastAtMs = undefined;
  };
  let dueAtMs = now() + Math.random() * desk.everyMs;
  while (true) {
    await sleep(dueAtMs - now(), phase.over);
    if (line !== undefined) await processPendingSocketEvents();
    if (phase.over.aborted) break;
    // Do not catch up on missed requests, so that an outage is not followed by a burst.
    dueAtMs = Math.max(dueAtMs + desk.everyMs, now());
    if (line?.gone === "announced") tally.toldToGo();
    if (line?.gone === "idle") tally.idleClosed();
    if (line?.gone !== undefined || now() - openedAtMs > sessionMs) drop();
    if (line === undefined && phase.leaving && !staysOn) break;
    const sentAtMs = now();
    tally.sent();
    try {
      if (line === undefined) {
        openedAtMs = sentAtMs;
        line = await open();
      }
      await line.ask();
      lastAtMs = now();
      tally.answered(lastAtMs - sentAtMs, lastAtMs);
      if (sessionMs === 0) drop();
    } catch (error) {
      drop();
      if (error instanceof ToldToGo) {
        tally.unsent();
        tally.toldToGo();
        dueAtMs = now();
        continue;
      }
      const loss = lossOf(error, sentAtMs);
      tally.lost(loss);
      if (phase.leaving && loss.kind === "refused") break;
      dueAtMs = Math.max(dueAtMs, now() + AFTER_LOSS_MS);
    }
  }
  drop();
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

export function lossOf(error: unknown, sentAtMs: number): Loss {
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
export async function inTime<T>(what: string, promise: Promise<T>, ms: number, giveUp: () => void): Promise<T> {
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
