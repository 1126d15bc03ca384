/**
 * Sends continuous HTTP traffic to one port while a test restarts the Envoy behind it. Failed requests are counted and
 * never retried.
 *
 * @module
 */
import { serverInfo } from "../envoy/admin.ts";
import { HttpConnection, HttpFailure, processPendingSocketEvents, type Target } from "./http_client.ts";
import { type HeldStream, type HeldStreamOptions, holdStream, type StreamOutcome } from "./held_stream.ts";
import { Meter, type TrafficFailure, type TrafficReport } from "./meter.ts";

export type { TrafficReport } from "./meter.ts";

export interface TrafficOptions {
  readonly port: number;
  readonly hostname?: string;
  readonly tls?: Deno.StartTlsOptions;
  /** Unix socket to connect to instead of `port`. */
  readonly socketPath?: string;
  /** Request path. The default, `/direct`, gets a direct response from Envoy and puts no load on the upstream. */
  readonly path?: string;
  /** Number of clients that open a new connection for each request. Default: 2. */
  readonly newConnectionClients?: number;
  /** Number of clients that reuse their connection until the server closes it. Default: 2. */
  readonly keepAliveClients?: number;
  /** Total request rate of all clients. Default: 400. Infinity disables the limit. */
  readonly requestsPerSecond?: number;
  /** Number of streaming responses to keep open. A completed stream is reopened; a broken one is not. Default: 0. */
  readonly heldStreams?: number;
  readonly stream?: { readonly chunks: number; readonly everyMs: number };
  readonly timeoutMs?: number;
  /** Envoy admin address, which is polled to collect the Envoy versions for the report. */
  readonly admin?: Target;
  readonly onFailure?: (failure: TrafficFailure) => void;
  /** Called for every successful response. */
  readonly onResponse?: (latencyMs: number) => void;
}

export interface Traffic extends AsyncDisposable {
  snapshot(): TrafficReport;
  /** Opens an additional streaming response, which is included in the report. */
  hold(stream?: Omit<HeldStreamOptions, "target">): HeldStream;
  /** Waits for requests in flight, abandons open streams and returns the report. Safe to call more than once. */
  stop(): Promise<TrafficReport>;
}

const ADMIN_EVERY_MS = 200;
/** Backoff after a failed request, so that clients do not spin while the server is down. */
const AFTER_FAILURE_MS = 5;

/** Clients send a request every few milliseconds, so a gap this long means that this process was starved of CPU. */
const STARVED_MS = 100;

export function startTraffic(options: TrafficOptions): Traffic {
  const { newConnectionClients = 2, keepAliveClients = 2, heldStreams = 0, requestsPerSecond = 400 } = options;
  const { hostname = "127.0.0.1", port, socketPath, tls } = options;
  const target = socketPath === undefined ? { hostname, port, tls } : { path: socketPath };
  const path = options.path ?? "/direct";
  const timeoutMs = options.timeoutMs ?? 10_000;
  const permanent = options.stream ?? { chunks: 100, everyMs: 50 };
  const meter = new Meter(options.onFailure);
  const stopping = new AbortController();
  const { signal } = stopping;
  const streams = new Set<HeldStream>();
  const outcomes = new Set<Promise<unknown>>();

  const sendRequest = async (connection: HttpConnection, headers: Record<string, string>, startMs: number) => {
    const response = await connection.request({ path, headers, timeoutMs });
    if (response.status !== 200) {
      throw new HttpFailure("bad_status", `${response.status} ${response.body.slice(0, 100)}`);
    }
    const latencyMs = performance.now() - startMs;
    meter.recordSuccess(latencyMs, response.headers);
    options.onResponse?.(latencyMs);
  };

  const newConnectionRequest = async () => {
    const startMs = performance.now();
    using connection = await HttpConnection.open(target, timeoutMs);
    await sendRequest(connection, { connection: "close" }, startMs);
  };

  const keepAliveRequest = () => {
    let connection: HttpConnection | undefined;
    let announced = false;
    let lastRequestMs = 0;
    const request = async () => {
      const startMs = performance.now();
      if (connection !== undefined && startMs - lastRequestMs > STARVED_MS) await processPendingSocketEvents();
      lastRequestMs = startMs;
      if (connection !== undefined && !connection.reusable) {
        meter.counts[announced ? "reconnects" : "idleCloses"]++;
        connection.close();
        connection = undefined;
      }
      try {
        connection ??= await HttpConnection.open(target, timeoutMs);
        await sendRequest(connection, {}, startMs);
        announced = !connection.reusable;
      } catch (error) {
        connection?.close();
        connection = undefined;
        throw error;
      }
    };
    return { request, end: () => connection?.close() };
  };

  const periodMs = 1000 * (newConnectionClients + keepAliveClients) / requestsPerSecond;
  const runClient = async (name: string, request: () => Promise<void>) => {
    let dueMs = performance.now() + Math.random() * periodMs;
    while (!signal.aborted) {
      const waitMs = dueMs - performance.now();
      if (waitMs > 0) await sleep(waitMs, signal);
      if (signal.aborted) break;
      // Catch up on at most 50 ms of missed requests, so that an outage is not followed by a burst.
      dueMs = Math.max(dueMs + periodMs, performance.now() - 50);
      try {
        await request();
      } catch (error) {
        meter.recordFailure(name, error);
        await sleep(AFTER_FAILURE_MS, signal);
      }
    }
  };

  const hold = (stream: Omit<HeldStreamOptions, "target"> = {}): HeldStream => {
    const held = holdStream({ target, ...stream });
    streams.add(held);
    const counted = held.outcome.then((outcome) => {
      streams.delete(held);
      outcomes.delete(counted);
      count(outcome);
    });
    outcomes.add(counted);
    return held;
  };
  const count = (outcome: StreamOutcome) => {
    if (outcome.kind === "broken") meter.recordBrokenStream("stream", outcome.detail);
    else meter.counts[outcome.kind === "complete" ? "streamsComplete" : "streamsAbandoned"]++;
  };
  const runStream = async () => {
    while (!signal.aborted) if ((await hold(permanent).outcome).kind !== "complete") return;
  };

  const watchVersions = async (admin: Target) => {
    while (!signal.aborted) {
      try {
        const info = await serverInfo(admin, 1_000);
        if (info.state === "LIVE") meter.recordEnvoyVersion(info.version);
      } catch { /* the admin interface is briefly down during a handoff */ }
      await sleep(ADMIN_EVERY_MS, signal);
    }
  };

  const running: Promise<void>[] = [];
  for (let i = 0; i < newConnectionClients; i++) running.push(runClient(`new-${i}`, newConnectionRequest));
  for (let i = 0; i < keepAliveClients; i++) {
    const { request, end } = keepAliveRequest();
    running.push(runClient(`keep-${i}`, request).finally(end));
  }
  for (let i = 0; i < heldStreams; i++) running.push(runStream());
  if (options.admin !== undefined) running.push(watchVersions(options.admin));

  let stopped: Promise<TrafficReport> | undefined;
  const stop = () =>
    stopped ??= (async () => {
      stopping.abort();
      for (const held of streams) held.abandon();
      meter.stopClock();
      await Promise.all(running);
      await Promise.all(outcomes);
      return meter.report();
    })();
  return { snapshot: () => meter.report(), hold, stop, [Symbol.asyncDispose]: async () => void await stop() };
}

function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, ms);
    signal.addEventListener("abort", wake);
  });
}
